//! The low-priority thread that drives the background scrub.

use crate::driver::timed_thread::TimedThread;
use crate::shared::LocalMember;
use crate::shared::stats::ScrubStats;
use node::{Input, ScrubProgress, Scrubber};
use os::clock::{monotonic, wall_ms};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use stdx::Instant;
use vfs::Disk;

pub(crate) fn spawn(
    mut scrubber: Scrubber,
    mut bookmark: Bookmark,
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
            bookmark.save(&scrubber, &member, now);
            paced = pacer.pause_after(monotonic() - now);
        }
    })
}

fn report(progress: Option<ScrubProgress>, stats: &ScrubStats, member: &LocalMember) {
    let Some(progress) = progress else { return };
    stats.bytes.add(progress.bytes);
    if let Some(percent) = progress.percent {
        stats.percent.set(percent);
    }
    if progress.has_completed_pass {
        stats.passes.add(1);
        stats.completed_at.set(wall_ms() / 1000);
    }
    if progress.has_found_corruption {
        member.proposer.push(Input::Wake);
    }
    if let Some(error) = progress.error {
        tracing::warn!(error, "failed to scrub; retrying");
    }
}

/// `member/scrub`: the next page of the database's pass, and when the last pass ended, in Unix seconds. It is only a hint, and is
/// not fsynced: without it, the whole database is read once.
pub(crate) struct Bookmark {
    path: PathBuf,
    saved: String,
    next_save_at: Instant,
}

impl Bookmark {
    pub fn of(data_dir: &Path) -> Self {
        Self {
            path: vfs::PrivateFile::Scrub.path(data_dir),
            saved: String::new(),
            next_save_at: Instant::ZERO,
        }
    }

    pub fn restore(&self, scrubber: &mut Scrubber, root: &bolt::Root, member: &LocalMember) {
        let text = std::fs::read_to_string(&self.path).unwrap_or_default();
        if let Some((page, completed_at)) = text.trim_end().split_once(' ')
            && let (Ok(page), Ok(completed_at)) = (page.parse::<u64>(), completed_at.parse())
        {
            scrubber.resume(bolt::PageId(page), root);
            member.stats.database_scrub.completed_at.set(completed_at);
            member
                .stats
                .database_scrub
                .percent
                .set(page.min(root.high_water().0) * 100 / root.high_water().0);
        }
    }

    fn save(&mut self, scrubber: &Scrubber, member: &LocalMember, now: Instant) {
        let Some(position) = scrubber.position().filter(|_| now >= self.next_save_at) else { return };
        let text = format!("{} {}\n", position.0, member.stats.database_scrub.completed_at.get());
        if text == self.saved {
            return;
        }
        self.next_save_at = now + SAVE_INTERVAL_MIN;
        let file =
            std::fs::File::options().create(true).write(true).truncate(true).mode(0o600).open(&self.path);
        match file.and_then(|mut file| file.write_all(text.as_bytes())) {
            Ok(()) => self.saved = text,
            Err(error) => tracing::debug!(%error, "failed to save the position of the scrub"),
        }
    }
}

const SAVE_INTERVAL_MIN: Duration = Duration::from_secs(1);
