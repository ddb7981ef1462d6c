//! Deleting the keys of a range or of a lease, in steps.

use crate::answer::{put_bytes, put_inner_header, put_int};
use crate::response::Gap;
use crate::steps::Step;
use bytes::Bytes;
use mvcc::{KeyRange, Scan};
use proto::etcdserverpb::DeleteRangeRequest;
use std::collections::btree_set;
use types::LeaseId;

/// A DeleteRange in progress.
pub(crate) struct RangeDeletion {
    request: DeleteRangeRequest,
    is_in_txn: bool,
    /// From the first step on. The gap is for the count, which precedes the deleted key-values.
    progress: Option<(Scan, Gap)>,
    deleted: i64,
}

impl RangeDeletion {
    pub fn new(request: DeleteRangeRequest) -> Self {
        Self { request, is_in_txn: false, progress: None, deleted: 0 }
    }

    /// One whose response is part of a `TxnResponse`.
    pub fn in_txn(request: DeleteRangeRequest) -> Self {
        Self { is_in_txn: true, ..Self::new(request) }
    }

    /// Returns whether it is done.
    pub fn advance(&mut self, step: &mut Step<'_>) -> mvcc::Result<bool> {
        let wants_previous = self.request.prev_kv && step.wants_kvs();
        let (scan, gap) = self.progress.get_or_insert_with(|| {
            let range = KeyRange::new(&self.request.key, &self.request.range_end);
            (step.txn.begin_delete(range, wants_previous), step.response.gap())
        });
        while !scan.is_done() {
            if step.budget.is_spent() {
                return Ok(false);
            }
            for (key, previous) in step.txn.delete_within(scan, &mut step.budget, wants_previous)? {
                step.leases.detach(&key);
                self.deleted += 1;
                previous.iter().for_each(|previous| put_bytes(3, previous, step.response.tail()));
            }
        }
        let mut head = Vec::new();
        if self.is_in_txn {
            put_inner_header(step.txn.revision(), &mut head);
            put_int(2, self.deleted, &mut head);
            step.response.close_operation(*gap, 3, &head);
        } else {
            put_int(2, self.deleted, &mut head);
            step.response.fill(*gap, head);
        }
        Ok(true)
    }
}

/// The keys of a revoked lease that are left to delete.
pub(crate) struct LeaseDeletion {
    pub lease: LeaseId,
    /// In ascending order, which is visible in the hash.
    pub keys: btree_set::IntoIter<Bytes>,
}

impl LeaseDeletion {
    /// Returns whether it is done.
    pub fn advance(&mut self, step: &mut Step<'_>) -> mvcc::Result<bool> {
        while !step.budget.is_spent()
            && let Some(key) = self.keys.next()
        {
            step.budget.spend(1, key.len());
            step.leases.forget(&key);
            step.txn.delete_range(&KeyRange::Single(key), false)?;
        }
        Ok(self.keys.len() == 0)
    }
}
