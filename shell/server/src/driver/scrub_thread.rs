//! The low-priority thread that drives the background scrub.

use crate::driver::timed_thread::TimedThread;
use crate::shared::LocalMember;
use crate::shared::stats::ScrubStats;
use node::{Input, ScrubProgress, Scrubber};
use os::clock::{monotonic, wall_ms};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use vfs::Disk;

pub(crate) fn spawn(
    mut scrubber: Scrubber,
    member: Arc<LocalMember>,
    disk: Arc<dyn Disk>,
) -> io::Result<TimedThread> {
    TimedThread::spawn("scrub", move |pause| {
        os::process::give_way();
        let (mut pacer, mut paced) = (os::pacing::Pacer::begin(), Duration::ZERO);
        while pause(paced.max(scrubber.wake_at() - monotonic())) {
            let now = monotonic();
            report(scrubber.step_wal(&*disk, now), &member.stats.wal_scrub, &member);
            let root = member.view().map(|view| view.state.store.data().file().root.clone());
            report(scrubber.step_database(root.as_ref(), now), &member.stats.database_scrub, &member);
            paced = pacer.pause_after(monotonic() - now);
        }
    })
}

fn report(progress: Option<ScrubProgress>, stats: &ScrubStats, member: &LocalMember) {
    let Some(progress) = progress else { return };
    stats.bytes.add(progress.bytes);
    stats.percent.set(progress.percent);
    if progress.has_completed_pass {
        stats.passes.add(1);
        stats.completed_at.set(wall_ms() / 1000);
    }
    if progress.has_found_corruption {
        member.proposer.push(Input::Wake);
    }
    if let Some(error) = progress.error {
        tracing::warn!(error, "failed to scrub; retrying at the next pass");
    }
}
