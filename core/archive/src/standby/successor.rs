//! A cluster that began while the primary was down. Clients have probably moved to it, so while it runs, the standby does not
//! follow a primary that comes back.

use super::course::describe;
use super::{Follower, Halt, SECOND_NS};
use crate::format::name::{Link, TimelineName};
use crate::format::note::Heartbeat;
use crate::timelines::catalog;
use crate::timelines::history::History;
use node::standby::Position;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use vfs::{Disk, OpenMode};

/// How long it must write nothing to count as a drill that has ended, unless its heartbeats are rarer.
const QUIET_NS_MIN: u64 = 300 * SECOND_NS;

/// The other clusters that the standby has watched since it last got entries from its primary.
#[derive(Default)]
pub(super) struct Successor {
    /// The one that began while the primary was down.
    name: Option<TimelineName>,
    watched: BTreeMap<TimelineName, Activity>,
}

/// When another cluster wrote, on the standby's monotonic clock. The times in its objects are only compared for equality,
/// because its clock may be wrong or be set back.
pub(super) struct Activity {
    /// The end of its log, and its heartbeats.
    shown: (Link, Vec<Heartbeat>),
    listed_at: u64,
    /// When the standby first saw what it shows now.
    changed_at: u64,
    /// It is known to have written after this time.
    pub wrote_after: Option<u64>,
}

fn path(snap_dir: &Path) -> PathBuf {
    snap_dir.with_file_name("standby-successor")
}

impl Successor {
    /// The one that an earlier process has noted.
    pub fn load(disk: &dyn Disk, snap_dir: &Path) -> Option<Self> {
        let mut stored = [0; 64];
        let length = disk.open(&path(snap_dir), OpenMode::Read).ok()?.read_at(0, &mut stored).ok()?;
        let name = TimelineName::parse(str::from_utf8(&stored[..length]).ok()?)?;
        Some(Self { name: Some(name), ..Self::default() })
    }
}

impl Follower {
    /// Takes note of what `other` has written since it was last listed.
    pub(super) fn watch(&mut self, other: &History, now: u64) -> &Activity {
        let shown = (other.end().link, other.notes.heartbeats().collect());
        let first = || Activity { shown: shown.clone(), listed_at: now, changed_at: now, wrote_after: None };
        let activity =
            self.successor.get_or_insert_default().watched.entry(other.name()).or_insert_with(first);
        if activity.shown != shown {
            (activity.shown, activity.changed_at, activity.wrote_after) =
                (shown, now, Some(activity.listed_at));
        }
        activity.listed_at = now;
        activity
    }

    pub(super) fn note_successor(&mut self, name: TimelineName) {
        if self.successor.get_or_insert_default().name.replace(name) == Some(name) {
            return;
        }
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
        if self.successor.take().is_some_and(|it| it.name.is_some()) {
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
        let Some(name) = self.successor.as_ref().and_then(|it| it.name) else { return Ok(()) };
        let mut others = Vec::new();
        for other in catalog::names(&*self.store)? {
            if other == name || other > name && other.cluster != own.cluster {
                others.extend(Some(History::outline(&*self.store, other)?).filter(|it| !it.is_empty()));
            }
        }
        // The primary's own next timeline looks like a rollback until its log has caught up with the standby.
        if let [only] = &others[..]
            && only.name().cluster == own.cluster
            && self.passes_through(only, at)?
        {
            self.forget_successor();
            return Ok(());
        }
        let revision = others.iter().map(|other| other.end().revision).max().unwrap_or(0);
        self.standby.report(|source| source.other_revision = source.other_revision.max(revision));
        let mut running = None;
        for other in &others {
            let interval_us = other.notes.heartbeats().map(|beat| beat.interval_us).max().unwrap_or(0);
            if now - self.watch(other, now).changed_at <= QUIET_NS_MIN.max(interval_us.saturating_mul(3000)) {
                running = Some(other);
            }
        }
        running.map_or(Ok(()), |other| Err(Halt::Forked(describe(other, at))))
    }
}
