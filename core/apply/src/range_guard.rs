//! Makes members of etcd 3.5 and 3.6 check the ranges of a transaction.
//!
//! Up to 3.6, a member that no client waits on removes the ranges from the outermost branches before it checks anything.
//! So it applies the writes even if such a range is denied or its revision is unreadable, and at those cluster versions
//! oxetcd must too. Nested ranges are checked by every member. oxetcd therefore proposes a transaction whose ranges may
//! fail with a *guard* at the end of the branch: a nested transaction that repeats them and changes nothing.
//!
//! A guard is recognized by an empty operation, which no etcd release accepts from a client.

use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{RangeRequest, RequestOp, TxnRequest};

/// The guards for the branches of `txn`, to be merged into it; `None` if no range `may_fail`.
pub(crate) fn guards(txn: &TxnRequest, may_fail: impl Fn(&RangeRequest) -> bool) -> Option<TxnRequest> {
    ranges(&txn.success).chain(ranges(&txn.failure)).any(may_fail).then(|| TxnRequest {
        compare: Vec::new(),
        success: vec![guard(&txn.success)],
        failure: vec![guard(&txn.failure)],
    })
}

fn guard(branch: &[RequestOp]) -> RequestOp {
    let mut guard = TxnRequest { failure: vec![RequestOp::default()], ..TxnRequest::default() };
    for range in ranges(branch) {
        let RangeRequest { key, range_end, revision, .. } = range.clone();
        let count = RangeRequest { key, range_end, revision, count_only: true, ..RangeRequest::default() };
        // Permissions are checked in both branches, revisions only in the one that is executed.
        let branch = if revision == 0 { &mut guard.failure } else { &mut guard.success };
        branch.push(RequestOp { request: Some(Request::RequestRange(count)) });
    }
    RequestOp { request: Some(Request::RequestTxn(guard)) }
}

fn ranges(branch: &[RequestOp]) -> impl Iterator<Item = &RangeRequest> {
    branch.iter().filter_map(|operation| match &operation.request {
        Some(Request::RequestRange(range)) => Some(range),
        _ => None,
    })
}

/// Removes the guards, so that the client gets no response for them. Returns whether there were any: the caller must then
/// check the ranges themselves.
pub(crate) fn remove(txn: &mut TxnRequest) -> bool {
    let is_guarded = [&txn.success, &txn.failure].iter().all(|branch| match branch.last() {
        Some(RequestOp { request: Some(Request::RequestTxn(last)) }) => {
            last.failure.first().is_some_and(|operation| operation.request.is_none())
        }
        _ => false,
    });
    if is_guarded {
        txn.success.pop();
        txn.failure.pop();
    }
    is_guarded
}
