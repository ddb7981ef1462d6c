//! The memory budget, and the share of it that one client gets.

use crate::Rejection;
use crate::queue::Queue;
use std::sync::OnceLock;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::task::Waker;

/// The smallest budget in which a request of etcd's default maximum size fits.
pub const BUDGET_BYTES_MIN: u64 = 32 << 20;

/// `--memory-budget-bytes`, and how much of it clients hold.
///
/// Work in progress gets three quarters; the rest is for the Raft log, the write buffer and the allocator. A client may hold
/// a multiple of what is still free (a dynamic threshold, as in shared-buffer switches): alone it gets a good half of the
/// budget, and however much it wants, some is left for the next one. The intake may take as much as the budget again, by the
/// same rule. Both shrink when the process runs short of memory ([`MemoryBudget::fit_into`]).
#[derive(Debug)]
pub struct MemoryBudget {
    is_limited: bool,
    bytes: AtomicU64,
    has_larger_intake: bool,
    pub(crate) work: Pool,
    pub(crate) intake: Pool,
    /// The part of `work` that is [`crate::SharedMemory`].
    pub(crate) shared: AtomicU64,
    /// The part of `work` that is [`crate::BlockedOutput`].
    pub(crate) blocked: AtomicU64,
    /// The part of `intake` that is [`crate::SocketCharge`].
    pub(crate) sockets: AtomicU64,
    pub(crate) queue: Queue,
    peak: AtomicU64,
    is_memory_full: AtomicBool,
    growth_waker: OnceLock<Waker>,
}

/// One allowance.
#[derive(Debug)]
pub(crate) struct Pool {
    /// The capacity while the process has room for it.
    full: AtomicU64,
    capacity: AtomicU64,
    used: AtomicU64,
}

/// How many thirds of the free memory a client may hold. A client that has filled one tier can still use the next.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Tier {
    /// Buffers that only save time.
    Ahead = 1,
    Large = 9,
    Small = 21,
    /// Watch events, which lists must not starve; in the intake, RPCs and their requests.
    Urgent = 45,
}

impl Pool {
    fn new(full: u64) -> Self {
        Self { full: AtomicU64::new(full), capacity: AtomicU64::new(full), used: AtomicU64::new(0) }
    }

    fn full(&self) -> u64 {
        self.full.load(SeqCst)
    }

    /// A restriction for lack of memory stays.
    fn set_full(&self, full: u64) {
        let is_short = self.capacity() < self.full.swap(full, SeqCst);
        self.capacity.store(if is_short { self.capacity().min(full) } else { full }, SeqCst);
    }

    pub fn capacity(&self) -> u64 {
        self.capacity.load(SeqCst)
    }

    /// Sequentially consistent, so that either a new waiter sees a release or the release sees the waiter.
    pub fn used(&self) -> u64 {
        self.used.load(SeqCst)
    }

    /// Whether a client may hold `held` bytes when all hold `used`.
    pub fn allows(&self, held: u64, used: u64, tier: Tier) -> bool {
        held.saturating_mul(3) <= self.capacity().saturating_sub(used).saturating_mul(tier as u64)
    }

    /// Returns whether it is below its full capacity.
    fn resize(&self, room: u64, floor: u64) -> bool {
        let capacity = self.used().saturating_add(room).max(floor).min(self.full());
        self.capacity.store(capacity, SeqCst);
        capacity < self.full()
    }

    pub fn subtract(&self, bytes: u64) {
        assert!(self.used.fetch_sub(bytes, SeqCst) >= bytes, "only memory in use is returned");
    }
}

impl MemoryBudget {
    pub(crate) fn new(bytes: Option<u64>) -> Self {
        Self {
            is_limited: bytes.is_some(),
            bytes: AtomicU64::new(bytes.unwrap_or(0)),
            has_larger_intake: false,
            work: Pool::new(bytes.map_or(UNLIMITED, |bytes| bytes / 4 * 3)),
            intake: Pool::new(bytes.unwrap_or(UNLIMITED)),
            shared: AtomicU64::new(0),
            blocked: AtomicU64::new(0),
            sockets: AtomicU64::new(0),
            queue: Queue::default(),
            peak: AtomicU64::new(0),
            is_memory_full: AtomicBool::new(false),
            growth_waker: OnceLock::new(),
        }
    }

    pub(crate) fn with_larger_intake(self) -> Self {
        Self { intake: Pool::new(larger_intake(self.intake.full())), has_larger_intake: true, ..self }
    }

    /// Changes the whole budget, if there is one. Clients keep what they hold.
    pub fn resize(&self, bytes: u64) {
        if self.is_limited {
            self.bytes.store(bytes, Relaxed);
            self.work.set_full(bytes / 4 * 3);
            self.intake.set_full(if self.has_larger_intake { larger_intake(bytes) } else { bytes });
            self.queue.serve();
        }
    }

    /// The budget of a process that may use `memory_bytes`: half of it.
    pub fn default_bytes(memory_bytes: u64) -> u64 {
        (memory_bytes / 2).max(2 * BUDGET_BYTES_MIN)
    }

    /// The whole budget; `None` if there is none.
    pub fn bytes(&self) -> Option<u64> {
        self.is_limited.then(|| self.bytes.load(Relaxed))
    }

    /// What all clients hold, the intake included.
    pub fn used_bytes(&self) -> u64 {
        self.work.used() + self.intake.used()
    }

    /// What connections, RPCs, received requests and watchers hold.
    pub fn intake_bytes(&self) -> u64 {
        self.intake.used()
    }

    /// The part of the intake that is in the kernel's socket buffers, and so not in the process's anonymous memory.
    pub fn socket_bytes(&self) -> u64 {
        self.sockets.load(Relaxed)
    }

    /// Whether socket buffers take an eighth of the budget, so that no further output may queue up in them.
    pub fn are_sockets_full(&self) -> bool {
        self.socket_bytes() >= self.work.capacity() / 6
    }

    /// What requests and responses may hold at present; less than usual if the process is short of memory.
    pub fn capacity_bytes(&self) -> u64 {
        self.work.capacity()
    }

    /// The requests and watch streams that wait for memory.
    pub fn waiting(&self) -> u64 {
        self.queue.len()
    }

    /// The most that clients have held.
    pub fn peak_bytes(&self) -> u64 {
        self.peak.load(Relaxed)
    }

    /// Wakes `waker` whenever what clients hold has grown by about a sixty-fourth of the budget. Only the first one counts.
    pub fn wake_on_growth(&self, waker: Waker) {
        let _second_is_ignored = self.growth_waker.set(waker);
    }

    /// Limits further growth to what a process has left that uses `used_bytes` of `memory_bytes`. That covers what nobody is
    /// charged for, such as a large key index. Returns whether it is a restriction, which only a later call lifts.
    pub fn fit_into(&self, memory_bytes: u64, used_bytes: u64) -> bool {
        if !self.is_limited {
            return false;
        }
        // The last eighth is for the kernel's other memory and the pages of the database that are being read.
        let used_bytes = used_bytes.saturating_add(self.socket_bytes());
        let room = (memory_bytes - memory_bytes / 8).saturating_sub(used_bytes);
        let is_short = self.work.resize(room / 4 * 3, WORK_BYTES_MIN)
            | self.intake.resize(room.saturating_sub(WORK_BYTES_MIN / 2), INTAKE_BYTES_MIN);
        self.queue.serve();
        is_short
    }

    /// Decides [`MemoryBudget::is_memory_full`] for a process that uses `used_bytes` of `memory_bytes`, and returns it.
    pub fn check_stored(&self, memory_bytes: u64, used_bytes: u64) -> bool {
        let stored = used_bytes.saturating_sub(self.used_bytes().saturating_sub(self.socket_bytes()));
        let is_full = self.is_limited && stored > memory_bytes / 4 * 3;
        self.is_memory_full.store(is_full, Relaxed);
        is_full
    }

    /// Whether what no client holds, above all the key index, takes so much memory that more data would kill the member.
    pub fn is_memory_full(&self) -> bool {
        self.is_memory_full.load(Relaxed)
    }

    /// The most that one request can reserve: half of the budget.
    pub fn share_bytes(&self) -> u64 {
        self.work.full() / 3 * 2
    }

    /// The same at present.
    pub(crate) fn present_share_bytes(&self) -> u64 {
        self.work.capacity() / 3 * 2
    }

    /// The most that one client can hold in received requests.
    pub(crate) fn incoming_bytes_max(&self) -> u64 {
        self.share_bytes() / 4 * 3
    }

    /// The size of the largest request. A leader holds a write up to eight times, and the allocator keeps some of that.
    pub fn request_bytes_max(&self) -> u64 {
        self.incoming_bytes_max() / 2
    }

    pub(crate) fn too_large(&self, share: u64) -> Rejection {
        Rejection::TooLarge { share, budget: self.bytes.load(Relaxed) }
    }

    /// Adds `bytes` to one of its pools, if a client that then holds `held` may have them.
    pub(crate) fn try_add(&self, pool: &Pool, bytes: u64, held: u64, tier: Tier) -> bool {
        let add = |used: u64| Some(used.saturating_add(bytes)).filter(|used| pool.allows(held, *used, tier));
        pool.used.try_update(SeqCst, SeqCst, add).map(|before| self.has_grown(before, bytes)).is_ok()
    }

    pub(crate) fn add(&self, pool: &Pool, bytes: u64) {
        self.has_grown(pool.used.fetch_add(bytes, SeqCst), bytes);
    }

    fn has_grown(&self, before: u64, bytes: u64) {
        self.peak.fetch_max(self.used_bytes(), Relaxed);
        let step = (self.work.capacity() / 48).max(1);
        if before / step != (before + bytes) / step {
            self.growth_waker.get().into_iter().for_each(Waker::wake_by_ref);
        }
    }
}

fn larger_intake(bytes: u64) -> u64 {
    bytes.saturating_add(bytes / 2)
}

const UNLIMITED: u64 = u64::MAX / 64;
/// What stays however short the process is, so that requests make progress.
const WORK_BYTES_MIN: u64 = BUDGET_BYTES_MIN / 4 * 3;
const INTAKE_BYTES_MIN: u64 = BUDGET_BYTES_MIN / 2;
