//! Bugs of a single member that the loop puts in.

use super::{Due, Machine};
use crate::shape::DATA_DIR;
use backend::{Compaction, Event, FileState, Task};
use std::path::{Path, PathBuf};
use types::Revision;
use vfs::{Disk, OpenMode};

/// A bug that the loop puts in, and that the checks must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    /// The log tells that it is durable when its sync begins.
    ReplyBeforeSync,
    /// The small buckets, the consistent index among them, are committed in a transaction of their own, before the
    /// records of the keys.
    IndexApartFromData,
    /// The same, but only while the file is made anew (issue 14685).
    IndexApartInUpkeep,
    /// A defragmentation puts its copy in the place of the backend file while the writer goes on in the old one: two
    /// that each believe to own the file, as in etcd's issue 20271.
    ReplacedUnderWriter,
    /// A compaction at the revision of a deletion removes its record, so that watchers from there miss it and the newest
    /// revision may be forgotten (issues 18089 and 17780).
    DeletionCompacted,
    /// A watcher from a compacted revision is told what is left instead of being refused (issue 19179).
    CompactedSkipped,
    /// A watcher is told how far it is before the events up to there (issue 15220).
    ProgressOvertakes,
    /// Events for a client that reads slowly are lost (issue 17529).
    EventsDropped,
    /// A client that reads slowly is told the last events twice (issue 17247).
    EventsRepeated,
    /// A watcher from a future revision is told of what comes before (issue 20221).
    FutureIgnored,
}

impl Planted {
    /// All of them.
    pub const ALL: [Self; 10] = [
        Self::ReplyBeforeSync,
        Self::IndexApartFromData,
        Self::IndexApartInUpkeep,
        Self::ReplacedUnderWriter,
        Self::DeletionCompacted,
        Self::CompactedSkipped,
        Self::ProgressOvertakes,
        Self::EventsDropped,
        Self::EventsRepeated,
        Self::FutureIgnored,
    ];

    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::ReplyBeforeSync => "reply-before-sync",
            Self::IndexApartFromData => "index-apart",
            Self::IndexApartInUpkeep => "index-apart-in-upkeep",
            Self::ReplacedUnderWriter => "file-replaced",
            Self::DeletionCompacted => "deletion-compacted",
            Self::CompactedSkipped => "compacted-skipped",
            Self::ProgressOvertakes => "progress-overtakes",
            Self::EventsDropped => "events-dropped",
            Self::EventsRepeated => "events-repeated",
            Self::FutureIgnored => "future-ignored",
        }
    }

    /// The first seed to try.
    #[deprecated(since = "0.4.0", note = "every bug is found from seed 1 on")]
    pub fn seed(self) -> u64 {
        1
    }
}

impl Machine {
    /// What becomes of a task on its way to the writer.
    pub(super) fn spoil_task(&mut self, task: Task) -> Option<Task> {
        let planted = self.driving.planted;
        match (task, planted) {
            (Task::Commit(frozen), Some(Planted::IndexApartFromData | Planted::IndexApartInUpkeep)) => {
                let is_apart = self.defragments || planted == Some(Planted::IndexApartFromData);
                self.commits.push_back(is_apart);
                if !is_apart {
                    return Some(Task::Commit(frozen));
                }
                let [index, data] = frozen.apart();
                self.writer.submit(Task::Commit(index));
                self.commits.push_back(false);
                Some(Task::Commit(data))
            }
            (Task::Defragment(how), Some(Planted::IndexApartInUpkeep)) => {
                self.defragments = true;
                Some(Task::Defragment(how))
            }
            (Task::Defragment(how), Some(Planted::ReplacedUnderWriter)) => {
                if self.file.is_none() || self.copy_file().is_err() {
                    return Some(Task::Defragment(how));
                }
                let at = self.now + 5 * self.draw_sync(|pace| pace.backend_sync);
                self.push(at, Due::FileReplaced);
                None
            }
            (Task::Commit(frozen), Some(Planted::DeletionCompacted)) => {
                let mut next = Revision::default();
                while let Some(record) = frozen.segment().at_or_after(next) {
                    next = Revision::new(record.revision.main, record.revision.sub + 1);
                    if record.is_tombstone {
                        self.deletions.insert(record.revision);
                    }
                }
                Some(Task::Commit(frozen))
            }
            (Task::Compact(task), Some(Planted::DeletionCompacted)) => {
                let keep = task.keep.iter().filter(|revision| !self.deletions.contains(revision));
                Some(Task::Compact(Compaction { keep: keep.copied().collect(), ..task }))
            }
            (task, _) => Some(task),
        }
    }

    /// Whether the member does not hear of what the writer has done.
    pub(super) fn is_kept_back(&mut self, event: &Event) -> bool {
        match event {
            // The member asked for one commit where two were made: the first one's news are kept from it.
            Event::Committed { .. } => self.commits.pop_front().unwrap_or(false),
            Event::Defragmented { .. } | Event::NotDefragmented { .. } => {
                self.defragments = false;
                false
            }
            _ => false,
        }
    }

    /// Remembers the state of the file, if a bug needs it: it pins pages.
    pub(super) fn note_file(&mut self, event: &Event) {
        if self.driving.planted == Some(Planted::ReplacedUnderWriter) {
            self.file = state_in(event).or(self.file.take());
        }
    }

    /// Copies the backend file as it is.
    fn copy_file(&self) -> vfs::Result<()> {
        let (copy, db) = copy_and_file();
        let content = self.disk.content(&db)?;
        let file = self.disk.open(&copy, OpenMode::Truncate { mode: 0o600 })?;
        file.write_at(0, &content)?;
        file.sync_data()
    }

    /// Puts the copy in the place of the file, and tells the member of the state that the writer goes on from.
    pub(super) fn replace_file(&mut self) {
        let (copy, db) = copy_and_file();
        let dir = db.parent().expect("it lies in a directory");
        // A disk that fails here has its own effect.
        let _unimportant = self.disk.rename(&copy, &db).and_then(|()| self.disk.sync_dir(dir));
        let file = self.file.clone().expect("it was there when the file was copied");
        self.hear(Event::Defragmented { file });
    }
}

fn state_in(event: &Event) -> Option<FileState> {
    match event {
        Event::Committed { file, .. }
        | Event::CompactionBatch { file, .. }
        | Event::Compacted { file, .. }
        | Event::Defragmented { file } => Some(file.clone()),
        Event::NotDefragmented { .. } => None,
    }
}

/// The backend file's copy of [`Planted::ReplacedUnderWriter`], and the file itself.
fn copy_and_file() -> (PathBuf, PathBuf) {
    let db = Path::new(DATA_DIR).join("member/snap/db");
    (db.with_file_name("db.tmp.planted"), db)
}
