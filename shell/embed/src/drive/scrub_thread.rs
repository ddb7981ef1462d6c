//! The low-priority thread that drives the background scrub.

use node::{Completion, ScrubPace, ScrubProgress};
use os::clock::{monotonic_ns, wall_ms};
use shared::Member;
use shared::stats::ScrubStats;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;
use vfs::Disk;

/// Keeps a tiny `--scrub-interval` from spinning.
const PAUSE_MIN: Duration = Duration::from_millis(1);

/// Stops the thread when dropped, before the next boot changes the files.
pub(crate) struct ScrubThread(Option<(Sender<()>, JoinHandle<()>)>);

impl ScrubThread {
    pub fn spawn(
        pace: Option<ScrubPace>,
        node: &node::Member,
        member: Arc<Member>,
        disk: Arc<dyn Disk>,
    ) -> io::Result<Self> {
        let Some(pace) = pace else { return Ok(Self(None)) };
        let mut scrubber = node.scrubber(pace, monotonic_ns());
        let (stop, stopped) = channel();
        let thread = unwind::spawn_thread("scrub", move || {
            os::process::give_way();
            let until = |at: u64| Duration::from_nanos(at.saturating_sub(monotonic_ns())).max(PAUSE_MIN);
            while stopped.recv_timeout(until(scrubber.wake_at())) == Err(RecvTimeoutError::Timeout) {
                let now = monotonic_ns();
                report(scrubber.step_wal(&*disk, now), &member.stats.wal_scrub, &member);
                let root = member.view().map(|view| view.state.store.data().file().root.clone());
                report(scrubber.step_database(root.as_ref(), now), &member.stats.database_scrub, &member);
            }
        })?;
        Ok(Self(Some((stop, thread))))
    }
}

impl Drop for ScrubThread {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            // Its own panic was reported to the scope.
            drop(thread.join());
        }
    }
}

fn report(progress: Option<ScrubProgress>, stats: &ScrubStats, member: &Member) {
    let Some(progress) = progress else { return };
    stats.bytes.add(progress.bytes);
    stats.percent.set(progress.percent);
    if progress.has_completed_pass {
        stats.passes.add(1);
        stats.completed_at.set(wall_ms() / 1000);
    }
    if progress.has_found_corruption {
        member.proposer.complete(Completion::CorruptionFound);
    }
    if let Some(error) = progress.error {
        tracing::warn!(error, "failed to scrub; retrying at the next pass");
    }
}
