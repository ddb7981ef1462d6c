//! Put and DeleteRange.

use crate::access::Access;
use crate::answer::{Answer, Refusal, put_bytes};
use crate::applier::Applier;
use crate::counts::RequestKind;
use crate::deletion::RangeDeletion;
use crate::quota::put_cost;
use crate::steps::{BYTES_PER_KEY, Work};
use auth::Identity;
use bytes::Bytes;
use mvcc::Put;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest};
use types::RequestId;

pub(crate) type Outcome = crate::Result<Result<Answer, Refusal>>;

/// Converts a request into a put of the MVCC store.
pub(crate) fn to_put(request: PutRequest) -> Put {
    Put {
        key: request.key,
        value: request.value,
        lease: request.lease,
        keeps_value: request.ignore_value,
        keeps_lease: request.ignore_lease,
        wants_previous: request.prev_kv,
    }
}

/// The fields of a `PutResponse` after the header.
pub(crate) fn put_body(previous: Option<&Bytes>, out: &mut Vec<u8>) {
    if let Some(previous) = previous {
        put_bytes(2, previous, out);
    }
}

impl Applier {
    pub(crate) fn put(&mut self, id: RequestId, identity: &Identity, request: PutRequest) -> Outcome {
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
    pub(crate) fn delete_range(
        &mut self,
        id: RequestId,
        identity: &Identity,
        request: DeleteRangeRequest,
    ) -> Result<(), Refusal> {
        self.check_write(identity, Access::Delete(&request), 0)?;
        self.begin(id, RequestKind::DeleteRange, 0, Work::DeleteRange(RangeDeletion::new(request)));
        Ok(())
    }
}
