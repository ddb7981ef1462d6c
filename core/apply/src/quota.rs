//! The space quota and what requests cost. Source: `docs/internals/formats/backend.md 8`, `docs/internals/formats/grpc.md 8`.

use admission::prefix::KUBERNETES_COMPACTION_KEY;
use proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest, request_op::Request};

/// The limit on the size of the backend, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quota {
    limit: Option<u64>,
    reported: i64,
}

impl Quota {
    /// `--quota-backend-bytes`: 0 is the default of 2 GiB, a negative number no limit.
    pub fn from_flag(bytes: i64) -> Self {
        const DEFAULT: i64 = 2 << 30;
        let reported = if bytes == 0 { DEFAULT } else { bytes };
        Self { limit: u64::try_from(reported).ok(), reported }
    }

    /// What Status says: the limit, or the negative number that turned it off.
    pub fn reported(&self) -> i64 {
        self.reported
    }

    /// Whether `used` bytes are at least 80% of the limit.
    pub fn is_nearly_full(&self, used: u64) -> bool {
        self.limit.is_some_and(|limit| used >= limit - limit / 5)
    }

    /// Whether a request of `cost` fits while `used` bytes are taken; one that costs nothing always does.
    pub fn allows(&self, used: u64, cost: u64) -> bool {
        cost == 0 || self.limit.is_none_or(|limit| used.saturating_add(cost) < limit)
    }
}

/// The bytes that a put counts against the quota.
pub fn put_cost(put: &PutRequest) -> u64 {
    256 + put.key.len() as u64 + put.value.len() as u64
}

/// The bytes that a transaction counts against the quota: those of its larger branch.
pub fn txn_cost(txn: &TxnRequest) -> u64 {
    branch_cost(&txn.success).max(branch_cost(&txn.failure))
}

/// Whether a transaction has puts, and all of them are in nested transactions. Older releases count it with 0 bytes.
pub fn has_only_nested_puts(txn: &TxnRequest) -> bool {
    let is_put = |operation: &RequestOp| matches!(operation.request, Some(Request::RequestPut(_)));
    !txn.success.iter().chain(&txn.failure).any(is_put) && txn_cost(txn) > 0
}

/// Whether `put` is the one by which kube-apiserver announces a compaction: a revision in decimal, under a fixed key.
pub fn announces_compaction(put: &PutRequest) -> bool {
    put.key == KUBERNETES_COMPACTION_KEY && put.value.len() <= "9223372036854775807".len()
}

fn branch_cost(operations: &[RequestOp]) -> u64 {
    let cost = |operation: &RequestOp| match &operation.request {
        Some(Request::RequestPut(put)) => put_cost(put),
        Some(Request::RequestTxn(txn)) => txn_cost(txn),
        _ => 0,
    };
    operations.iter().map(cost).sum()
}

/// The bytes that a lease grant counts against the quota.
pub const LEASE_GRANT_COST: u64 = 64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flag_values() {
        assert_eq!(Quota::from_flag(0).reported(), 2 << 30);
        assert!(!Quota::from_flag(100).allows(90, 10));
        assert!(Quota::from_flag(100).allows(90, 9));
        assert!(Quota::from_flag(100).allows(1000, 0));
        assert_eq!([79, 80].map(|used| Quota::from_flag(100).is_nearly_full(used)), [false, true]);
        assert!(!Quota::from_flag(-1).is_nearly_full(u64::MAX));
        assert!(Quota::from_flag(-1).allows(u64::MAX, 1));
    }
}
