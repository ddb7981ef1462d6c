//! Deleting the keys of a range or of a lease, in steps.

use crate::answer::{put_bytes, put_inner_header, put_int};
use crate::response::{Gap, Shape};
use crate::steps::Step;
use bytes::Bytes;
use mvcc::{KeyRange, Scan};
use proto::etcdserverpb::{DeleteRangeRequest, RangeRequest};
use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;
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

    pub fn range(&self) -> KeyRange {
        KeyRange::new(&self.request.key, &self.request.range_end)
    }

    fn begin(&mut self, step: &mut Step<'_>) -> (Scan, Gap) {
        let gap = step.response.gap();
        if self.request.prev_kv && step.defers(&self.request.range_end) {
            self.request.prev_kv = false;
            let DeleteRangeRequest { key, range_end, .. } = self.request.clone();
            let read =
                step.deferred_read(RangeRequest { key, range_end, ..Default::default() }, Shape::Deleted);
            step.response.defer(read);
        }
        (step.txn.begin_delete(self.range(), self.request.prev_kv && step.wants_kvs()), gap)
    }

    /// Returns whether it is done.
    pub fn advance(&mut self, step: &mut Step<'_>) -> mvcc::Result<bool> {
        let progress = self.progress.take().unwrap_or_else(|| self.begin(step));
        let (scan, gap) = self.progress.insert(progress);
        let wants_previous = self.request.prev_kv && step.wants_kvs();
        while !scan.is_done() {
            if step.budget.is_spent() {
                return Ok(false);
            }
            for (key, previous) in step.txn.delete_within(scan, &mut step.budget, wants_previous)? {
                step.leases.detach(&key);
                step.receipt.iter_mut().for_each(|receipt| receipt.deleted.push(&key));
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

/// The keys of a revoked lease.
pub(crate) struct LeaseDeletion {
    pub lease: LeaseId,
    /// In ascending order, which is visible in the hash.
    pub keys: Arc<BTreeSet<Bytes>>,
    /// The last one that is deleted.
    pub last: Option<Bytes>,
}

impl LeaseDeletion {
    /// Returns whether it is done.
    pub fn advance(&mut self, step: &mut Step<'_>) -> mvcc::Result<bool> {
        let after = self.last.take().map_or(Bound::Unbounded, Bound::Excluded);
        for key in self.keys.range((after, Bound::Unbounded)) {
            step.budget.spend(LEASED_KEY_COST, key.len());
            step.leases.forget(key);
            step.receipt.iter_mut().for_each(|receipt| receipt.deleted.push(key));
            step.txn.delete_range(&KeyRange::Single(key.clone()), false)?;
            if step.budget.is_spent() {
                self.last = Some(key.clone());
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Deleting a leased key takes as long as looking at this many.
const LEASED_KEY_COST: usize = 4;
