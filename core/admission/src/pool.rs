//! The memory budget, and the share of it that one client gets.

use crate::Rejection;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::Waker;

/// The smallest budget in which a request of etcd's default maximum size fits.
pub const BUDGET_BYTES_MIN: u64 = 32 << 20;

/// `--memory-budget-bytes`, and how much of it clients hold.
///
/// Clients get three quarters; the rest is for the Raft log, the write buffer and the allocator. A client may hold a
/// multiple of what is still free (a dynamic threshold, as in shared-buffer switches): alone it gets a good half of the budget, and
/// however much it wants, some is left for the next one.
#[derive(Debug)]
pub struct MemoryBudget {
    bytes: Option<u64>,
    for_clients: u64,
    used: AtomicU64,
    peak: AtomicU64,
    growth_waker: OnceLock<Waker>,
}

/// The multiple of the free memory that a client may hold.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Tier {
    Large = 3,
    /// A client that has filled its share with large requests can still make small ones.
    Small = 7,
}

impl MemoryBudget {
    pub(crate) fn new(bytes: Option<u64>) -> Self {
        let for_clients = bytes.map_or(u64::MAX / 8, |bytes| bytes / 4 * 3);
        Self {
            bytes,
            for_clients,
            used: AtomicU64::new(0),
            peak: AtomicU64::new(0),
            growth_waker: OnceLock::new(),
        }
    }

    /// The budget of a process that may use `memory_bytes`: half of it.
    pub fn default_bytes(memory_bytes: u64) -> u64 {
        (memory_bytes / 2).max(2 * BUDGET_BYTES_MIN)
    }

    /// The whole budget; `None` if there is none.
    pub fn bytes(&self) -> Option<u64> {
        self.bytes
    }

    /// What all clients hold.
    pub fn used_bytes(&self) -> u64 {
        self.used.load(Relaxed)
    }

    /// The most that they have held.
    pub fn peak_bytes(&self) -> u64 {
        self.peak.load(Relaxed)
    }

    /// Wakes `waker` whenever what clients hold has grown by about a sixty-fourth of the budget. Only the first one counts.
    pub fn wake_on_growth(&self, waker: Waker) {
        let _second_is_ignored = self.growth_waker.set(waker);
    }

    /// The most that one request can reserve: half of the budget.
    pub fn share_bytes(&self) -> u64 {
        self.for_clients / 3 * 2
    }

    /// The most that one client can hold in requests that are not admitted yet. They must not crowd out those that are.
    pub(crate) fn incoming_bytes_max(&self) -> u64 {
        self.share_bytes() / 4 * 3
    }

    pub(crate) fn too_large(&self, share: u64) -> Rejection {
        Rejection::TooLarge { share, budget: self.bytes.unwrap_or_default() }
    }

    /// Whether a client may hold `held` bytes when all hold `used`.
    pub(crate) fn allows(&self, held: u64, used: u64, tier: Tier) -> bool {
        held <= self.for_clients.saturating_sub(used).saturating_mul(tier as u64)
    }

    /// Adds `bytes` if a client that then holds `held` may have them.
    pub(crate) fn try_add(&self, bytes: u64, held: u64, tier: Tier) -> bool {
        let add = |used: u64| Some(used.saturating_add(bytes)).filter(|used| self.allows(held, *used, tier));
        self.used
            .fetch_update(Relaxed, Relaxed, add)
            .map(|before| self.has_grown(before, before + bytes))
            .is_ok()
    }

    pub(crate) fn add(&self, bytes: u64) {
        let before = self.used.fetch_add(bytes, Relaxed);
        self.has_grown(before, before + bytes);
    }

    fn has_grown(&self, before: u64, after: u64) {
        self.peak.fetch_max(after, Relaxed);
        let step = (self.for_clients / 48).max(1);
        if before / step != after / step {
            self.growth_waker.get().into_iter().for_each(Waker::wake_by_ref);
        }
    }

    pub(crate) fn subtract(&self, bytes: u64) {
        assert!(self.used.fetch_sub(bytes, Relaxed) >= bytes, "only memory in use is returned");
    }
}
