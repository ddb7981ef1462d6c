//! Opens the WAL for writing after it was read, which makes what was read durable (contract C3).

use crate::config::BootConfig;
use crate::error::BootError;
use crate::recovery::boot::log_content::LogContent;
use crate::recovery::paths::Paths;
use proto::raftpb::HardState;
use proto::walpb;
use std::sync::Arc;
use types::LogIndex;
use vfs::{Cx, Disk, ErrorKind};
use wal::{Replay, Wal};

/// Where a reading of the WAL began, and what it ended with.
#[derive(PartialEq)]
pub(super) struct Reading {
    at: walpb::Snapshot,
    has_snapshot: bool,
    hard_state: HardState,
    last_index: LogIndex,
    last_term: Option<u64>,
}

impl Reading {
    pub(super) fn of(at: &walpb::Snapshot, replay: &Replay) -> Self {
        Self {
            at: at.clone(),
            has_snapshot: replay.snapshot_found,
            hard_state: replay.hard_state,
            last_index: replay.last_index,
            last_term: replay.entries.last().map(|entry| entry.term),
        }
    }
}

impl LogContent {
    /// Opens the WAL that this was read from. Call it before any change that relies on the WAL's last records.
    ///
    /// It fails if those are gone: the kernel can evict the pages of a failed fsync at any time, as when boot reads a large backend.
    pub async fn reopen_wal(
        &mut self,
        cx: &Cx,
        disk: &Arc<dyn Disk>,
        config: &BootConfig,
        paths: &Paths,
    ) -> Result<Wal, BootError> {
        let options = wal::Options { segment_size_bytes: config.segment_size_bytes };
        let (wal, replay) =
            Wal::reopen(cx, disk, &paths.member, &paths.wal, &self.reading.at, options).await?;
        if Reading::of(&self.reading.at, &replay) != self.reading {
            let detail = "the WAL's last records have changed since they were read, as can happen after a failed fsync; check \
                          the disk and restart the member";
            return Err(vfs::Error::new("verify", &paths.wal, ErrorKind::Other, detail).into());
        }
        if let Some(torn) = replay.torn {
            self.repaired =
                Some(format!("{} at offset {}: {}", torn.path.display(), torn.offset, torn.reason));
        }
        // An earlier process may have created or removed a marker file without a successful fsync. The WAL fsyncs only its own parent.
        if paths.above_wal() != paths.member && disk.exists(&paths.member)? {
            cx.sync_dir(&paths.member).await?;
        }
        Ok(wal)
    }
}
