//! Rebuilds the v2 store from a `.snap` file and the WAL after it (contract C27).

use crate::error::BootError;
use crate::recovery::boot::log_content::LogContent;
use crate::recovery::boot::v2_keys;
use crate::recovery::paths::Paths;
use apply::v2::Replay;
use membership::Cluster;
use proto::raftpb::Entry;
use proto::walpb;
use types::{LogIndex, Term};
use v2api::v2store::Store;
use vfs::Disk;
use wal::snap;
use wal::snap::SnapshotName;

/// The sources of a v2 store.
pub(crate) struct V2Replay<'a> {
    pub disk: &'a dyn Disk,
    pub paths: &'a Paths,
    pub log: &'a LogContent,
    /// The backend's membership, which shows which learners were accepted up to `consistent`.
    pub records: &'a Cluster,
    pub consistent: LogIndex,
    /// Unix nanoseconds.
    pub now: i64,
}

impl V2Replay<'_> {
    /// The store at the consistent index. `None` if it is unreadable and nothing shows that v2 was used: v3 needs no
    /// `.snap` file.
    pub fn for_boot(&self) -> Result<Option<Store>, BootError> {
        match self.store_at(self.consistent.0) {
            Ok(store) => Ok(Some(store)),
            Err(error @ BootError::Inconsistent { .. }) => {
                let was_used =
                    v2_keys::are_in_wal(self.log) || v2_keys::are_in_snapshot(self.disk, self.paths)?;
                if was_used { Err(error) } else { Ok(None) }
            }
            Err(error) => Err(error),
        }
    }

    /// The store after entry `last`. As in etcd, an older snapshot replaces a corrupt one if the WAL reaches back to it.
    pub fn store_at(&self, last: u64) -> Result<Store, BootError> {
        let newest = &self.log.snapshot;
        let reason = match self.open(newest)? {
            Ok(replay) => return Ok(self.replay(replay, &self.log.entries, last)),
            Err(reason) => reason,
        };
        let records = wal::valid_snapshots(self.disk, &self.paths.wal)?;
        for older in records.iter().rev().filter(|older| older.index < newest.index) {
            if let Ok(replay) = self.open(older)?
                && let Ok(wal::Replay { entries, .. }) = wal::read_only(self.disk, &self.paths.wal, older)
                && entries.first().is_some_and(|entry| entry.index == older.index + 1)
                && entries.iter().any(|entry| (entry.index, entry.term) == (newest.index, newest.term))
            {
                return Ok(self.replay(replay, &entries, last));
            }
        }
        Err(self.paths.inconsistent(format!(
            "the v2 store of snapshot {} is unreadable: {reason}; move the data directory away and keep it, since \
             member/snap/db still has the v3 keys. Then replace the member if its peers have the data, or restore a backup",
            newest.index
        )))
    }

    /// The inner error is a missing or corrupt file, the outer one a disk that may work at the next start.
    fn open(&self, at: &walpb::Snapshot) -> Result<Result<Replay, String>, BootError> {
        if at.index == 0 {
            return Ok(Replay::new(&[], self.now));
        }
        let name = SnapshotName { term: Term(at.term), index: LogIndex(at.index) };
        match snap::load(self.disk, &self.paths.snap.join(name.to_string())) {
            Ok(snapshot) => Ok(Replay::new(&snapshot.data.unwrap_or_default(), self.now)),
            Err(snap::Error::Disk(error)) if error.kind != vfs::ErrorKind::NotFound => Err(error.into()),
            Err(error) => Ok(Err(error.to_string())),
        }
    }

    fn replay(&self, mut replay: Replay, entries: &[Entry], last: u64) -> Store {
        for entry in entries.iter().take_while(|entry| entry.index <= last) {
            let is_recorded = |id| self.records.member(id).is_some() || self.records.is_removed(id);
            // Beyond the backend, only a backup replays: it assumes etcd's default of one learner.
            let otherwise = usize::from(entry.index > self.consistent.0);
            replay.take(entry, |id| if is_recorded(id) { usize::MAX } else { otherwise });
        }
        replay.finish()
    }
}
