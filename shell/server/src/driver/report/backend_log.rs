//! etcd's log lines for compaction and defragmentation.

use backend::{CompactionHash, Event, FileState};
use std::path::PathBuf;
use std::time::Duration;
use stdx::text::size_text;
use tracing::{info, warn};

/// Follows the backend's writer.
pub(crate) struct BackendLog {
    path: PathBuf,
    /// The size of the file, and the part in use, after the last event.
    bytes: (u64, u64),
    /// Revisions that the compaction in progress has deleted.
    deleted: usize,
}

impl BackendLog {
    /// Logs that `file` was opened.
    pub fn new(path: PathBuf, file: &FileState) -> Self {
        let (size, in_use) = sizes(file);
        info!(
            "backend-size-bytes" = size,
            "backend-size" = size_text(size),
            "backend-size-in-use-bytes" = in_use,
            "backend-size-in-use" = size_text(in_use),
            "recovered v3 backend"
        );
        Self { path, bytes: (size, in_use), deleted: 0 }
    }

    pub fn defragmentation_begins(&self) {
        let (size, in_use) = self.bytes;
        info!("starting defragment");
        info!(
            path = %self.path.display(),
            "current-db-size-bytes" = size,
            "current-db-size" = size_text(size),
            "current-db-size-in-use-bytes" = in_use,
            "current-db-size-in-use" = size_text(in_use),
            "defragmenting"
        );
    }

    /// `took` is the duration of the compaction or defragmentation that `event` ends.
    pub fn write(&mut self, event: &Event, took: Duration) {
        match event {
            Event::Committed { file, .. } => self.bytes = sizes(file),
            Event::CompactionBatch { deleted, .. } => self.deleted += deleted,
            Event::Compacted { file, revision, deleted, hash } => {
                self.bytes = sizes(file);
                let ((size, in_use), deleted) = (self.bytes, std::mem::take(&mut self.deleted) + deleted);
                info!(
                    "compact-revision" = revision,
                    ?took,
                    "number-of-keys-compacted" = deleted,
                    hash = hash.map(|hash| hash.hash),
                    "current-db-size-bytes" = size,
                    "current-db-size" = size_text(size),
                    "current-db-size-in-use-bytes" = in_use,
                    "current-db-size-in-use" = size_text(in_use),
                    "finished scheduled compaction"
                );
                if let Some(CompactionHash { revision, compact_revision, hash }) = hash {
                    info!(hash, revision, "compact-revision" = compact_revision, "storing new hash");
                }
            }
            Event::Defragmented { file } => {
                let before = std::mem::replace(&mut self.bytes, sizes(file));
                let (size, in_use) = self.bytes;
                info!(
                    path = %self.path.display(),
                    "current-db-size-bytes-diff" = i128::from(size) - i128::from(before.0),
                    "current-db-size-in-use-bytes-diff" = i128::from(in_use) - i128::from(before.1),
                    "current-db-size-bytes" = size,
                    "current-db-size" = size_text(size),
                    "current-db-size-in-use-bytes" = in_use,
                    "current-db-size-in-use" = size_text(in_use),
                    ?took,
                    "finished defragmenting directory"
                );
                info!("current-db-size-bytes" = size, "finished defragment");
            }
            Event::NotDefragmented { error } => warn!(%error, "failed to defragment"),
        }
    }
}

fn sizes(file: &FileState) -> (u64, u64) {
    (file.size_bytes(), file.in_use_bytes)
}
