//! Follows the memory limit, keeps the budget within what the process has left, and returns freed memory to the kernel while
//! its memory grows.
//!
//! The allocator keeps freed pages for ten seconds, separately for each thread. Under a load of large requests, those pages can
//! add up to the size of the memory budget.

use crate::shared::LocalMember;
use os::unwind;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::task::Wake;
use std::time::{Duration, Instant};

/// Wakes the heap threads of all members in the process, because they share one heap.
static SIGNALS: Mutex<Vec<Weak<Signal>>> = Mutex::new(Vec::new());
static RECEIVED_BYTES: AtomicU64 = AtomicU64::new(0);
static OWNS_PROCESS: AtomicBool = AtomicBool::new(false);

/// Declares that all memory of the process is the member's. An embedded member rejects no write for its application's memory.
pub fn own_process() {
    OWNS_PROCESS.store(true, Relaxed);
}

/// Applies a new memory limit, in bytes, to the member.
pub(crate) type Resize = Box<dyn FnMut(u64, &LocalMember) + Send>;

/// Starts the thread, which exits with the member. It wakes when memory use grows, and periodically to poll the limit.
pub fn spawn(member: &Arc<LocalMember>, mut memory_bytes: u64, mut resize: Resize) -> std::io::Result<()> {
    let (clients, member) = (&member.overload.clients, Arc::downgrade(member));
    if clients.budget().bytes().is_none() {
        return Ok(());
    }
    let (sender, growth) = sync_channel(1);
    let signal = Arc::new(Signal(sender));
    let mut signals = SIGNALS.lock().unwrap_or_else(PoisonError::into_inner);
    signals.retain(|signal| signal.strong_count() > 0);
    signals.push(Arc::downgrade(&signal));
    // A member may start with its memory full.
    signal.clone().wake();
    clients.budget().wake_on_growth(signal.into());
    let budget = clients.weak_budget();
    let follow = move || {
        let (mut floor, mut pause) = (os::memory::anonymous_bytes(), IDLE_PAUSE);
        let (mut limit, mut polled_at) = (os::memory::Limit::default(), None);
        let (mut is_critical, mut warned_at) = (false, None);
        // Socket buffers that no client is charged for, such as those of peers.
        let mut other_sockets = 0;
        while growth.recv_timeout(pause) != Err(RecvTimeoutError::Disconnected) {
            let Some(budget) = budget.upgrade() else { return };
            if polled_at.is_none_or(|at: Instant| at.elapsed() >= IDLE_PAUSE) {
                polled_at = Some(Instant::now());
                let changed = limit.bytes().filter(|bytes| *bytes != memory_bytes);
                if let Some((bytes, member)) = changed.and_then(|bytes| Some((bytes, member.upgrade()?))) {
                    memory_bytes = bytes;
                    resize(bytes, &member);
                }
                other_sockets = limit.socket_bytes().saturating_sub(budget.socket_bytes());
            }
            let memory = memory_bytes;
            let mut anonymous = purge_above(&mut floor, budget.bytes().unwrap_or(0) / 16);
            let reserved = OWNS_PROCESS.load(Relaxed).then(|| compaction_bytes(&member));
            let mut allocated = anonymous;
            let held = budget.used_bytes().saturating_sub(budget.socket_bytes());
            if reserved.is_some_and(|more| (anonymous + more).saturating_sub(held) > memory / 4 * 3) {
                os::purge_heap();
                anonymous = os::memory::anonymous_bytes();
                // What is allocated but was never touched takes no memory.
                allocated = os::memory::allocated_bytes().map_or(anonymous, |bytes| bytes.min(anonymous));
            }
            budget.fit_into(memory, anonymous + other_sockets);
            let is_full = reserved.is_some_and(|more| budget.check_stored(memory, allocated + more));
            let was_critical = std::mem::replace(&mut is_critical, anonymous > memory / 4 * 3);
            if is_critical
                && !was_critical
                && warned_at.is_none_or(|at: Instant| at.elapsed() > WARNING_PAUSE)
            {
                warned_at = Some(Instant::now());
                tracing::warn!(
                    "used-bytes" = anonymous,
                    "memory-bytes" = memory,
                    "the member is short of memory; give it more, or delete keys and compact"
                );
            }
            pause = if is_full { IDLE_PAUSE / 10 } else { IDLE_PAUSE };
            std::thread::sleep(PAUSE);
        }
    };
    unwind::spawn_thread("heap", follow).map(drop)
}

/// The memory that a compaction or a hash needs. A member whose memory is full must still be able to run them.
fn compaction_bytes(member: &Weak<LocalMember>) -> u64 {
    let view = member.upgrade().and_then(|member| member.view());
    view.map_or(0, |view| (view.state.store.index().len() * size_of::<types::Revision>()) as u64)
}

/// Counts the bytes of proposals and of entries from peers, and wakes the heap threads. They take memory that no client has reserved.
pub(crate) fn note_received(input: &node::Input) {
    let bytes = match input {
        node::Input::Request(_, node::Submission::Propose(data)) => data.len(),
        node::Input::Message(message) => {
            message.entries.iter().flat_map(|entry| &entry.data).map(|data| data.len()).sum()
        }
        _ => return,
    } as u64;
    if bytes > 0 && RECEIVED_BYTES.fetch_add(bytes, Relaxed) % SIGNAL_BYTES + bytes >= SIGNAL_BYTES {
        let signals = SIGNALS.lock().unwrap_or_else(PoisonError::into_inner);
        signals.iter().filter_map(Weak::upgrade).for_each(Wake::wake);
    }
}

/// Runs `work` while another thread purges the heap. A boot or a snapshot install frees several times the memory that it keeps.
pub(crate) fn while_purging<T>(work: impl FnOnce() -> T) -> T {
    let (_running, ended) = sync_channel::<()>(0);
    let purge = move || {
        let (slack_bytes, mut floor) = (os::memory::limit_bytes() / 32, 0);
        while ended.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) {
            purge_above(&mut floor, slack_bytes);
        }
    };
    // Without the thread the work merely takes more memory.
    let _detached = unwind::spawn_thread("heap", purge);
    work()
}

/// Purges the heap if anonymous memory exceeds `floor` by more than `slack_bytes`. Returns the anonymous memory afterwards.
fn purge_above(floor: &mut u64, slack_bytes: u64) -> u64 {
    let anonymous = os::memory::anonymous_bytes();
    *floor = anonymous.min(*floor);
    if anonymous - *floor <= slack_bytes {
        return anonymous;
    }
    os::purge_heap();
    *floor = os::memory::anonymous_bytes();
    *floor
}

struct Signal(SyncSender<()>);

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        let _already_pending = self.0.try_send(());
    }
}

const SIGNAL_BYTES: u64 = 256 << 10;
/// The minimum interval between two checks.
const PAUSE: Duration = Duration::from_millis(5);
/// The interval between checks while memory does not grow, and between polls of the limit. A write to a member whose memory is
/// full waits longer than this.
const IDLE_PAUSE: Duration = Duration::from_secs(1);
const WARNING_PAUSE: Duration = Duration::from_secs(60);
