//! Repair of a corrupt WAL segment or `.snap` file under a running member, whose state is still in memory: cut a new
//! segment, take a snapshot that needs no older one, and only then set the corrupt files aside.

use crate::event::Event;
use crate::member::durability::log::LogStage;
use crate::member::replica::Replica;
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use types::LogIndex;
use wal::snap::SnapshotName;
use wal::{SegmentName, snap};

/// The most snapshots that are taken to repair one finding. If all fail, as on a full disk, the scrub reports it again.
const ATTEMPTS_MAX: u32 = 3;

/// A corrupt file.
#[derive(Clone, Debug)]
pub(crate) struct Finding {
    path: PathBuf,
    /// The corrupt segment and offset; `None` for a `.snap` file.
    segment: Option<(SegmentName, u64)>,
    reason: String,
}

impl Finding {
    /// `None` for an error that says nothing about a segment's content.
    pub(crate) fn of_wal(error: &wal::Error) -> Option<Self> {
        let (path, offset, reason) = match error {
            wal::Error::Corrupt { path, offset, expected, found } => {
                (path, *offset, format!("expected {expected}, found {found}"))
            }
            wal::Error::Disk(error) if is_unreadable(error) => (&error.path, 0, error.detail.clone()),
            _ => return None,
        };
        let name = SegmentName::parse(path.file_name()?.to_str()?)?;
        Some(Self { path: path.clone(), segment: Some((name, offset)), reason })
    }

    /// The same for a `.snap` file that must exist.
    pub(crate) fn of_snap(error: &snap::Error) -> Option<Self> {
        let path = match error {
            snap::Error::Corrupt { path, .. } => path,
            snap::Error::Disk(error) if is_unreadable(error) || error.kind == vfs::ErrorKind::NotFound => {
                &error.path
            }
            snap::Error::Disk(_) => return None,
        };
        Some(Self { path: path.clone(), segment: None, reason: error.to_string() })
    }
}

/// Whether a file was opened but could not be read, as with a bad sector.
pub(crate) fn is_unreadable(error: &vfs::Error) -> bool {
    error.operation == "read"
}

/// What the WAL stage shares with the scrub's thread (contract C19).
pub(crate) struct LogFiles {
    pub wal_dir: PathBuf,
    pub snap_dir: PathBuf,
    pub synced: Mutex<wal::Synced>,
    /// The newest `.snap` file; `None` while one is being written.
    pub snapshot: Mutex<Option<SnapshotName>>,
    pub findings: Mutex<Vec<Finding>>,
}

/// The WAL of a running member, for a reader on another thread.
#[derive(Clone)]
pub struct LiveWal(pub(crate) Arc<LogFiles>);

impl LiveWal {
    /// Its directory.
    pub fn dir(&self) -> &Path {
        &self.0.wal_dir
    }

    /// How far it may be read.
    pub fn synced(&self) -> wal::Synced {
        *self.0.synced.lock()
    }
}

/// Decides when the repair's snapshot is taken.
#[derive(Default)]
pub(crate) struct WalRepair {
    /// Reported and not yet repaired.
    files: Vec<PathBuf>,
    /// The last index when the corrupt segment was left, while a snapshot is still to be requested.
    waits_beyond: Option<LogIndex>,
    attempts: u32,
}

impl WalRepair {
    /// Takes new findings and requests the snapshot when it is due; returns whether it did.
    pub fn advance(&mut self, replica: &mut Replica, stage: &mut LogStage) -> bool {
        let findings = std::mem::take(&mut *stage.files.findings.lock());
        for Finding { path, segment, reason } in findings {
            if !self.files.contains(&path) {
                self.files.push(path.clone());
                replica.events.push(match segment {
                    Some((_, offset)) => Event::WalCorrupt { path, offset, reason },
                    None => Event::SnapFileCorrupt { path, reason },
                });
            } else if self.attempts < ATTEMPTS_MAX {
                continue;
            }
            if let Some((name, _)) = segment {
                stage.leave(name);
            }
            (self.waits_beyond, self.attempts) = (Some(replica.raft.status().last), 0);
        }
        let is_due = |beyond: &mut LogIndex| {
            let applied = replica.applied();
            applied > *beyond || applied == replica.raft.status().last && applied > LogIndex(0)
        };
        let is_requested = self.waits_beyond.take_if(is_due).is_some();
        replica.apply.is_snapshot_requested |= is_requested;
        is_requested
    }

    /// Called after each local snapshot: ends the repair, or schedules another attempt.
    pub fn snapshot_saved(&mut self, replica: &mut Replica, stage: &LogStage) {
        if self.files.is_empty() {
            return;
        }
        if stage.has_corrupt_segment() {
            self.attempts = self.attempts.saturating_add(1);
            self.waits_beyond = (self.attempts < ATTEMPTS_MAX).then(|| replica.raft.status().last);
        } else {
            replica.events.push(Event::WalRepaired { files: std::mem::take(self).files });
        }
    }
}
