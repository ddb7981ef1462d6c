//! The fail points of the thread that changes the database file.

use super::{ARE_BUILT, reach, value_at};
use backend::{Event, Task};
use std::path::Path;
use vfs::{Effect, Error, ErrorKind};

/// What the thread is doing, as far as its tasks, effects and events tell.
#[derive(Default)]
pub(crate) struct WriterPoints {
    /// Commits that wait or are in progress; they go before everything else.
    commits: usize,
    /// A commit, or a batch of a compaction, has asked for its first fsync.
    is_committing: bool,
    /// A compaction was submitted, and has not reached its first fsync.
    compaction_begins: bool,
    /// A defragmentation was submitted, and has not performed an effect on its temporary file.
    copy_begins: bool,
}

impl WriterPoints {
    /// Records that `task` is submitted to the writer.
    pub fn taken(&mut self, task: &Task) {
        match task {
            Task::Commit(_) => self.commits += 1,
            Task::Compact(_) => self.compaction_begins = true,
            Task::Defragment(_) => self.copy_begins = true,
        }
    }

    /// Triggers the fail points that precede `effect`.
    ///
    /// # Errors
    /// The error that a fail point injects.
    pub fn before(&mut self, effect: &Effect) -> vfs::Result<()> {
        if !ARE_BUILT {
            return Ok(());
        }
        let name = effect.path().file_name().and_then(|name| name.to_str());
        match (name, effect) {
            (Some("db"), Effect::SyncData(_)) if !self.is_committing => {
                self.is_committing = true;
                self.commit_begins();
                Ok(())
            }
            (Some("db.tmp.defragment"), Effect::Rename { from, .. }) => {
                reach("defragBeforeRename");
                fail("defragdbFail", from)
            }
            (Some("db.tmp.defragment"), _) if std::mem::take(&mut self.copy_begins) => {
                reach("defragBeforeCopy");
                fail("defragOpenFileError", effect.path())
            }
            _ => Ok(()),
        }
    }

    fn commit_begins(&mut self) {
        if self.commits > 0 {
            return reach("beforeCommit");
        }
        if std::mem::take(&mut self.compaction_begins) {
            reach("compactAfterCommitScheduledCompact");
        }
        reach("compactAfterAcquiredBatchTxLock");
        reach("compactBeforeCommitBatch");
        reach("compactBeforeSetFinishedCompact");
    }

    /// Triggers the fail points that follow `event`.
    pub fn ended(&mut self, event: &Event) {
        match event {
            Event::Committed { .. } => {
                self.commits -= 1;
                reach("afterCommit");
            }
            Event::CompactionBatch { .. } => reach("compactAfterCommitBatch"),
            Event::Compacted { .. } => {
                reach("compactAfterCommitBatch");
                reach("compactAfterSetFinishedCompact");
            }
            Event::Defragmented { .. } | Event::NotDefragmented { .. } => return,
        }
        self.is_committing = false;
    }
}

/// Fails with the value of `point`, if it has one.
fn fail(point: &'static str, path: &Path) -> vfs::Result<()> {
    value_at(point).map_or(Ok(()), |text| Err(Error::new("defragment", path, ErrorKind::Other, text)))
}
