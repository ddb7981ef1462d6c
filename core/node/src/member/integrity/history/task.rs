//! The file I/O of the comparisons, which the WAL stage runs in order with its own.

use super::file::{Checkpoint, HistoryFile};
use super::snapshot::{Continuity, compare_databases};
use bolt::Root;
use std::path::Path;
use types::LogIndex;
use vfs::{Cx, Disk};

pub(crate) enum Task {
    Save(HistoryFile, Checkpoint),
    /// Compare this member's database with that of the received snapshot at this index.
    Compare(Root, LogIndex),
}

/// The index of a snapshot, and what it is to this member's history; `None` if its database cannot be opened.
pub(crate) type Compared = (LogIndex, Option<Continuity>);

impl std::fmt::Debug for Task {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("history::Task")
    }
}

impl Task {
    pub async fn run(self, cx: &Cx, disk: &dyn Disk, snap_dir: &Path) -> Option<Compared> {
        match self {
            Self::Save(file, checkpoint) => {
                // Without it, the next boot begins a new lineage, and keeps the database that a snapshot replaces.
                let _ = file.save(cx, disk, checkpoint).await;
                None
            }
            Self::Compare(own, index) => {
                let received =
                    Root::open_read_only(disk, &snap_dir.join(wal::snap::database_name(index))).ok();
                Some((index, received.map(|it| compare_databases(&own, &it).unwrap_or(Continuity::Unknown))))
            }
        }
    }
}
