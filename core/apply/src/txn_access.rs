//! The permission checks of a transaction in the Raft log, of which older releases make only a part.

use crate::access::{Access, authorise};
use crate::auth::{Auth, Identity, Kind};
use crate::flat_txn::Op;
use crate::lease_store::Leases;
use crate::steps::Outcome;

/// Checks the operations of one transaction, in order.
pub(crate) struct TxnAccess {
    pub who: Identity,
    /// See [`crate::rules::Rule::CHECKS_NESTED_TXNS`].
    pub checks_nested: bool,
    /// See [`crate::rules::Rule::CHECKS_PUT_OPTIONS_IN_TXNS`].
    pub checks_put_options: bool,
    /// The transactions that have begun and not ended.
    pub depth: usize,
}

impl TxnAccess {
    /// Checks the next operation.
    pub fn check(&mut self, op: &Op, auth: &Auth, leases: &Leases) -> Outcome {
        self.depth = op.depth_after(self.depth);
        let who = &self.who;
        match op {
            _ if self.depth > 1 && !self.checks_nested => Ok(()),
            Op::If { compares, .. } => {
                let mut compares = compares.as_slice().iter();
                Ok(compares.try_for_each(|it| auth.permit(who, Kind::Read, &it.key, &it.range_end))?)
            }
            Op::Range { request, .. } => authorise(auth, who, Access::Range(request)),
            Op::Put(put) if self.checks_put_options => authorise(auth, who, Access::Put(put, leases)),
            Op::Put(put) => Ok(auth.permit(who, Kind::Write, &put.key, &[])?),
            Op::Delete(delete) => authorise(auth, who, Access::Delete(delete)),
            Op::Else { .. } | Op::End | Op::Empty => Ok(()),
        }
    }

    /// Whether an operation fails a check that only newer releases make.
    pub fn fails_newer_check(ops: &[Op], who: &Identity, auth: &Auth, leases: &Leases) -> bool {
        let new = |is_newer| Self {
            who: who.clone(),
            checks_nested: is_newer,
            checks_put_options: is_newer,
            depth: 0,
        };
        let (mut older, mut newer) = (new(false), new(true));
        ops.iter().any(|op| older.check(op, auth, leases).is_ok() & newer.check(op, auth, leases).is_err())
    }
}
