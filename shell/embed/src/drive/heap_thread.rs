//! Returns freed memory to the kernel while clients' memory grows.
//!
//! The allocator keeps freed pages for ten seconds, and for each thread. Under a load of large requests that is as much again
//! as the memory budget.

use admission::MemoryBudget;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::task::Wake;
use std::time::Duration;

/// Starts the thread, which sleeps while little is reserved and ends with `budget`.
pub(crate) fn spawn(budget: &MemoryBudget) -> std::io::Result<()> {
    let Some(slack_bytes) = budget.bytes().map(|bytes| bytes / 16) else { return Ok(()) };
    let (sender, growth) = sync_channel(1);
    budget.wake_on_growth(Arc::new(Signal(sender)).into());
    let purge = move || {
        let mut floor = os::memory::anonymous_bytes();
        for () in growth {
            let anonymous = os::memory::anonymous_bytes();
            floor = floor.min(anonymous);
            if anonymous - floor > slack_bytes {
                os::purge_heap();
                floor = os::memory::anonymous_bytes();
            }
            std::thread::sleep(PAUSE);
        }
    };
    unwind::spawn_thread("heap", purge).map(drop)
}

struct Signal(SyncSender<()>);

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        let _already_pending = self.0.try_send(());
    }
}

/// Between two checks.
const PAUSE: Duration = Duration::from_millis(5);
