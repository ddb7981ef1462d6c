//! A cluster that began while the primary was down. Clients have probably moved to it, so while it runs, the standby does not
//! follow a primary that comes back.

use super::course::describe;
use super::{Follower, Halt, SECOND_NS};
use crate::catalog;
use crate::dating::last_seen;
use crate::history::History;
use crate::name::TimelineName;
use node::standby::Position;
use std::path::{Path, PathBuf};
use vfs::{Disk, OpenMode};

/// How long it must write nothing to count as a drill that has ended, unless its heartbeats are rarer.
const QUIET_NS_MIN: u64 = 300 * SECOND_NS;

pub(super) struct Successor {
    name: TimelineName,
    /// When it last wrote, on its own clock, and when the standby saw that.
    seen: Option<(u64, u64)>,
}

fn path(snap_dir: &Path) -> PathBuf {
    snap_dir.with_file_name("standby-successor")
}

impl Successor {
    /// The one that an earlier process has noted.
    pub fn load(disk: &dyn Disk, snap_dir: &Path) -> Option<Self> {
        let mut stored = [0; 64];
        let length = disk.open(&path(snap_dir), OpenMode::Read).ok()?.read_at(0, &mut stored).ok()?;
        Some(Self { name: TimelineName::parse(str::from_utf8(&stored[..length]).ok()?)?, seen: None })
    }
}

impl Follower {
    pub(super) fn note_successor(&mut self, name: TimelineName) {
        if self.successor.as_ref().is_some_and(|known| known.name == name) {
            return;
        }
        self.successor = Some(Successor { name, seen: None });
        let (path, text) = (path(&self.settings.snap_dir), name.to_string());
        // Without the file, a restart leaves only the warning of another timeline.
        let _ = self.disk.open(&path, OpenMode::Create { mode: 0o600 }).and_then(|file| {
            file.write_at(0, text.as_bytes())?;
            file.set_len(text.len() as u64)?;
            file.sync_data()?;
            path.parent().map_or(Ok(()), |directory| self.disk.sync_dir(directory))
        });
    }

    pub(super) fn forget_successor(&mut self) {
        if self.successor.take().is_some() {
            // If it stays, the next start waits for that cluster's silence again.
            let _ = self.disk.remove_file(&path(&self.settings.snap_dir));
        }
    }

    /// Stops a standby of timeline `own` for as long as the successor, or a cluster after it, writes to the archive.
    pub(super) fn yield_to_successor(
        &mut self,
        own: TimelineName,
        at: &Position,
        now: u64,
    ) -> Result<(), Halt> {
        let Some(Successor { name, seen }) = &mut self.successor else { return Ok(()) };
        let mut others = Vec::new();
        for other in catalog::names(&*self.store)? {
            if other == *name || other > *name && other.cluster != own.cluster {
                others.extend(Some(History::outline(&*self.store, other)?).filter(|it| !it.is_empty()));
            }
        }
        let revision = others.iter().map(|other| other.end().revision).max().unwrap_or(0);
        self.standby.report(|source| source.other_revision = source.other_revision.max(revision));
        let Some(newest) = others.iter().max_by_key(|other| last_seen(other)) else { return Ok(()) };
        seen.take_if(|(time_us, _)| *time_us != last_seen(newest));
        let (_, active_at) = *seen.get_or_insert((last_seen(newest), now));
        let interval_us = newest.notes.heartbeats().max().map_or(0, |beat| beat.interval_us);
        if now - active_at > QUIET_NS_MIN.max(interval_us.saturating_mul(3000)) {
            return Ok(());
        }
        Err(Halt::Forked(describe(newest, at)))
    }
}
