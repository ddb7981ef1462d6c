//! Put, DeleteRange and Txn.

use super::Applier;
use crate::access::Access;
use crate::answer::{Outcome, Refusal};
use crate::auth::Identity;
use crate::counts::RequestKind;
use crate::deletion::RangeDeletion;
use crate::flat_txn::{FlatTxn, Op};
use crate::in_progress::Work;
use crate::put::{put_body, to_put};
use crate::quota::{announces_compaction, put_cost};
use crate::rules::Rule;
use crate::steps::BYTES_PER_KEY;
use crate::txn::{OuterRanges, Txn};
use crate::txn_access::TxnAccess;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest};
use types::RequestId;

impl Applier {
    pub(super) fn put(&mut self, id: RequestId, identity: &Identity, request: PutRequest) -> Outcome {
        let cost = put_cost(&request);
        if let Err(refusal) = self.check_write(identity, Access::Put(&request, &self.leases), cost) {
            return Ok(Err(refusal));
        }
        if request.lease != 0 && !self.leases.contains(request.lease) {
            return Ok(Err(Refusal::LeaseNotFound));
        }
        let fits = self.fits(cost);
        let key = request.key.clone();
        let mut txn = self.store.write(&mut self.buffer, &self.data);
        let done = match txn.put(to_put(request)) {
            Ok(done) => done,
            Err(mvcc::Error::KeyNotFound) => return Ok(Err(Refusal::KeyNotFound)),
            Err(error) => return Err(error.into()),
        };
        txn.finish();
        self.report_put(id, &identity.user, &key);
        self.leases.attach(&key, done.lease);
        let mut body = Vec::new();
        put_body(done.previous.as_ref(), &mut body);
        self.effort += body.len() / BYTES_PER_KEY;
        Ok(self.answer_if_fits(fits, body))
    }

    /// Checks and starts a range deletion; [`Applier::go_on`] performs it and returns the response.
    pub(super) fn delete_range(
        &mut self,
        id: RequestId,
        identity: &Identity,
        request: DeleteRangeRequest,
    ) -> Result<(), Refusal> {
        self.check_write(identity, Access::Delete(&request), 0)?;
        self.begin(id, RequestKind::DeleteRange, 0, Work::DeleteRange(RangeDeletion::new(request)));
        Ok(())
    }

    /// Starts a transaction; [`Applier::go_on`] performs it and returns the response. For `is_guarded`, see [`crate::range_guard`].
    pub(super) fn txn(
        &mut self,
        id: RequestId,
        identity: Identity,
        txn: FlatTxn,
        is_guarded: bool,
    ) -> Result<(), Refusal> {
        let gate = self.alarm_gate();
        let is_free = !self.follows(Rule::COUNTS_NESTED_PUTS) && txn.has_only_nested_puts();
        gate.admit(if is_free { 0 } else { txn.cost })?;
        let checks_auth = gate.checks_auth && self.auth.is_enabled();
        let access = checks_auth.then(|| TxnAccess {
            who: identity,
            checks_nested: self.follows(Rule::CHECKS_NESTED_TXNS),
            checks_put_options: self.follows(Rule::CHECKS_PUT_OPTIONS_IN_TXNS),
            depth: 0,
        });
        let ranges = OuterRanges { are_ignored: !self.follows(Rule::OUTER_RANGES_REJECT), is_guarded };
        // kube-apiserver compacts only after a success, and a full file needs that compaction.
        let needs_space = |op: &Op| matches!(op, Op::Put(put) if !announces_compaction(put));
        let cost = if txn.ops.iter().any(needs_space) { txn.cost } else { 0 };
        self.begin(id, RequestKind::Txn, cost, Work::Txn(Txn::new(txn.ops, access, ranges)));
        Ok(())
    }
}
