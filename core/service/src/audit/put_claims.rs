//! The claims of Put RPCs. A put needs only its revision from apply, so one atomic word replaces a lock and a receipt.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use types::RequestId;

const SLOTS: u64 = 1 << 14;
/// No revision has this bit.
const WAITING: u64 = 1 << 63;

/// A slot has 0, the ID of a put with [`WAITING`], or its revision. Only the request that has claimed a slot frees it.
pub(crate) struct PutClaims(Box<[AtomicU64]>);

impl PutClaims {
    pub fn new() -> Self {
        Self((0..SLOTS).map(|_| AtomicU64::new(0)).collect())
    }

    fn slot(&self, id: RequestId) -> &AtomicU64 {
        &self.0[(id.0 % SLOTS) as usize]
    }

    /// Fails if an older put still has the slot.
    pub fn claim(&self, id: RequestId) -> bool {
        self.slot(id).compare_exchange(0, id.0 | WAITING, Relaxed, Relaxed).is_ok()
    }

    /// Fails unless `id` has claimed its slot and not released it.
    pub fn confirm(&self, id: RequestId, revision: i64) -> bool {
        self.slot(id).compare_exchange(id.0 | WAITING, revision.cast_unsigned(), Relaxed, Relaxed).is_ok()
    }

    /// Ends a successful claim, and returns the revision if the put is applied.
    pub fn release(&self, id: RequestId) -> Option<i64> {
        self.slot(id).swap(0, Relaxed).try_into().ok()
    }
}
