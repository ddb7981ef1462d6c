//! Keeps the memory budget within what the process has left, and returns freed memory to the kernel while clients' memory grows.
//!
//! The allocator keeps freed pages for ten seconds, and for each thread. Under a load of large requests that is as much again
//! as the memory budget.

use admission::Clients;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::task::Wake;
use std::time::{Duration, Instant};

/// Starts the thread, which sleeps while little is reserved and ends with `clients`.
pub(crate) fn spawn(clients: &Clients) -> std::io::Result<()> {
    let Some(slack_bytes) = clients.budget().bytes().map(|bytes| bytes / 16) else { return Ok(()) };
    let (sender, growth) = sync_channel(1);
    clients.budget().wake_on_growth(Arc::new(Signal(sender)).into());
    let budget = clients.weak_budget();
    let follow = move || {
        let (memory, mut floor, mut pause) =
            (os::memory::limit_bytes(), os::memory::anonymous_bytes(), Duration::MAX);
        let (mut is_critical, mut warned_at) = (false, None);
        while growth.recv_timeout(pause) != Err(RecvTimeoutError::Disconnected) {
            let mut anonymous = os::memory::anonymous_bytes();
            floor = floor.min(anonymous);
            if anonymous - floor > slack_bytes {
                os::purge_heap();
                anonymous = os::memory::anonymous_bytes();
                floor = anonymous;
            }
            let is_short = budget.upgrade().is_some_and(|budget| budget.fit_into(memory, anonymous));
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
            pause = if is_short { SHORT_PAUSE } else { Duration::MAX };
            std::thread::sleep(PAUSE);
        }
    };
    unwind::spawn_thread("heap", follow).map(drop)
}

struct Signal(SyncSender<()>);

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        let _already_pending = self.0.try_send(());
    }
}

/// Between two checks.
const PAUSE: Duration = Duration::from_millis(5);
/// Between two checks without growth, while the process is short of memory.
const SHORT_PAUSE: Duration = Duration::from_secs(1);
const WARNING_PAUSE: Duration = Duration::from_secs(60);
