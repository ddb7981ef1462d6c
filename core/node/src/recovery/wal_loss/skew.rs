//! A backend and a WAL of one history but of different ages, as a file-level backup of a running member has them.
//!
//! * If `snap/` was copied first, the WAL may record a snapshot that the backend has not reached. The member replays from an
//!   older one.
//! * If `wal/` was copied first, the backend is ahead of it. The lost end of the WAL may hold votes, and writes that the backend
//!   lacks, so only `--force-new-cluster` continues. The WAL then gets a snapshot at the consistent index, as if a leader had sent one.

use crate::error::BootError;
use crate::recovery::boot::log_content::{LogContent, read_log_at};
use crate::recovery::boot::v2_recovery::V2Replay;
use crate::recovery::boot::{load_cluster, membership_repair};
use crate::recovery::database::restore::Scan;
use crate::recovery::paths::Paths;
use crate::recovery::wal_loss::lost_wal::{self, Fence, REMEDY};
use membership::Cluster;
use proto::raftpb::{HardState, Snapshot, SnapshotMetadata};
use proto::walpb;
use types::{LogIndex, Term};
use v2api::v2store::Store;
use vfs::{Cx, Disk};
use wal::snap::SnapshotName;
use wal::{Wal, snap};

const SOLE_REMEDY: &str = "or start once with --force-new-cluster to continue from the backend, without any later writes and any \
    v2 writes in between";

/// The inputs for reconciling a backend with its WAL.
pub(crate) struct Skew<'a> {
    pub disk: &'a dyn Disk,
    pub paths: &'a Paths,
    pub scan: &'a Scan,
    /// `--force-new-cluster`.
    pub is_forced: bool,
    /// Unix nanoseconds.
    pub now: i64,
}

/// The result of [`Skew::resolve`].
pub(crate) struct Resolved {
    /// The members at the consistent index.
    pub cluster: Cluster,
    /// See [`membership_repair::correct`].
    pub corrections: Vec<membership::Write>,
    pub gap: Option<Gap>,
}

/// The entries that the backend has applied and the WAL lacks.
pub(crate) struct Gap {
    /// The v2 store, as far as it is known; `None` if it is unreadable.
    pub v2: Option<Store>,
    after: u64,
    snapshot: Snapshot,
    hard_state: HardState,
    has_other_voters: bool,
}

impl Skew<'_> {
    /// Changes `log`, in memory, so that it covers the consistent index where that is safe.
    pub fn resolve(&self, log: &mut LogContent) -> Result<Resolved, BootError> {
        if let Some(older) = self.read_from_older_snapshot(log)? {
            *log = older;
        }
        let records = load_cluster(self.paths, self.scan)?;
        let mut cluster = records.clone();
        let mut corrections = membership_repair::correct(&mut cluster, self.disk, self.paths, self.scan, log);
        let Some(after) = self.last_shared_index(log) else {
            return Ok(Resolved { cluster, corrections, gap: None });
        };
        // The corrections come from the WAL, and may predate a membership change. Both sources must show no other voter.
        let is_other = |voter: &membership::Member| voter.id != log.own() && !records.is_removed(voter.id);
        let has_other_voters = records.voters().chain(cluster.voters()).any(is_other);
        if !cluster.members().map(|member| member.id).eq(records.members().map(|member| member.id)) {
            (cluster, corrections) = (records, Vec::new());
        }
        let is_member = cluster.member(log.own()).is_some() || cluster.is_removed(log.own());
        if !is_member || !self.is_forced {
            let is_sole = is_member && !has_other_voters;
            let remedy = match is_member {
                _ if is_sole => SOLE_REMEDY.to_owned(),
                true => format!("use --force-new-cluster if this is the last member, or {REMEDY}"),
                false => format!("or {REMEDY}"),
            };
            let index = self.scan.consistent();
            let reason = format!(
                "backend consistent index {index} is ahead of the last WAL index {after}; check --wal-dir, {remedy}"
            );
            return Err(if is_sole { self.paths.inconsistent(reason) } else { self.paths.short_wal(reason) });
        }
        let gap = self.skip_to_backend(log, &cluster, after, has_other_voters)?;
        Ok(Resolved { cluster, corrections, gap: Some(gap) })
    }

    /// If the backend is older than the newest snapshot, rereads the WAL from a snapshot that the backend has reached.
    ///
    /// If the newest snapshot has its `.snap` file, this needs `--force-new-cluster`: only the backend was replaced then, and the operator
    /// may have meant to roll back to it.
    fn read_from_older_snapshot(&self, log: &LogContent) -> Result<Option<LogContent>, BootError> {
        let (newest, consistent) = (&log.snapshot, self.scan.consistent().0);
        let name = SnapshotName { term: Term(newest.term), index: LogIndex(newest.index) };
        // A backend that has applied nothing may stand in for a lost one, whose data is not all in the WAL.
        if !(1..newest.index).contains(&consistent) {
            return Ok(None);
        }
        let files = self.paths.snapshots(self.disk)?;
        if files.contains(&name) && !self.is_forced {
            return Ok(None);
        }
        // As in etcd, a snapshot counts only with its file. That also shows that the two directories belong together.
        let reached = || files.iter().filter(|file| file.index.0 <= consistent);
        let has_file = |record: &walpb::Snapshot| match record.index {
            0 => reached().next().is_none(),
            index => reached().any(|file| (file.term.0, file.index.0) == (record.term, index)),
        };
        let records = wal::valid_snapshots(self.disk, &self.paths.wal)?;
        let older = records.into_iter().filter(has_file).max_by_key(|older| older.index);
        match older.map(|older| read_log_at(self.disk, self.paths, older)) {
            Some(Ok(older)) if older.term(name.index) == Some(name.term) => Ok(Some(older)),
            Some(Err(error @ BootError::Log(wal::Error::Disk(_)))) => Err(error),
            // Purged segments, or the gap that a received snapshot leaves.
            _ => Ok(None),
        }
    }

    /// If the backend has applied entries that `log` lacks, returns the last index that both are known to share.
    fn last_shared_index(&self, log: &LogContent) -> Option<u64> {
        let (consistent, commit) = (self.scan.consistent(), log.hard_state.commit);
        // A later leader replaced the uncommitted end. Etcd 3.4 leaves the term stale, and has no storage version.
        let was_replaced = consistent.0 > commit
            && self.scan.meta.contains_key(backend::META_STORAGE_VERSION)
            && log.term(consistent).is_some_and(|term| Some(term.0) < self.scan.term());
        if was_replaced {
            return Some(commit);
        }
        Some(log.last_index()).filter(|last| *last < consistent.0)
    }

    fn skip_to_backend(
        &self,
        log: &mut LogContent,
        cluster: &Cluster,
        after: u64,
        has_other_voters: bool,
    ) -> Result<Gap, BootError> {
        log.entries.retain(|entry| entry.index <= after);
        let last_term = log.entries.last().map_or(log.snapshot.term, |entry| entry.term);
        let (index, term) = (self.scan.consistent().0, self.scan.term().unwrap_or(0).max(last_term));
        let (mut v2, mut empty) = (self.newest_v2_store(log, cluster, after)?, Store::new());
        let saved = v2.as_mut().unwrap_or(&mut empty);
        apply::v2::reconcile(saved, cluster);
        let metadata = SnapshotMetadata { conf_state: cluster.conf_state(), index, term };
        let snapshot = Snapshot { data: Some(saved.to_json().into()), metadata };
        let state = log.hard_state;
        let vote = if term > state.term { 0 } else { state.vote };
        log.hard_state = HardState { term: term.max(state.term), vote, commit: index };
        log.entries.clear();
        log.snapshot = crate::member::durability::log::record_of(&snapshot);
        Ok(Gap { v2, after, snapshot, hard_state: log.hard_state, has_other_voters })
    }

    /// The v2 store is not in the backend, but a `.snap` file may be newer than the WAL.
    fn newest_v2_store(
        &self,
        log: &LogContent,
        records: &Cluster,
        after: u64,
    ) -> Result<Option<Store>, BootError> {
        let Self { disk, paths, now, .. } = *self;
        let consistent = self.scan.consistent();
        let names = paths.snapshots(disk)?;
        for name in names.iter().rev().filter(|name| name.index.0 > after && name.index <= consistent) {
            match snap::load(disk, &paths.snap.join(name.to_string())) {
                Ok(Snapshot { data, .. }) => {
                    if let Ok(replay) = apply::v2::Replay::new(&data.unwrap_or_default(), now) {
                        return Ok(Some(replay.finish()));
                    }
                }
                Err(snap::Error::Disk(error)) => return Err(error.into()),
                Err(snap::Error::Corrupt { .. }) => {}
            }
        }
        V2Replay { disk, paths, log, records, consistent, now }.for_boot()
    }
}

impl Gap {
    /// Records the snapshot, in the order of contract C2. With other voters the directory is fenced first, and stays so until
    /// the caller has removed them.
    pub async fn close(
        &self,
        cx: &Cx,
        disk: &dyn Disk,
        paths: &Paths,
        wal: &mut Wal,
    ) -> Result<(), BootError> {
        if self.has_other_voters {
            lost_wal::fence(cx, disk, &paths.data, &Fence::default()).await?;
        }
        let record = crate::member::durability::log::record_of(&self.snapshot);
        let name = SnapshotName { term: Term(record.term), index: LogIndex(record.index) };
        let path = paths.snap.join(name.to_string());
        // A sound file of that name may be the only copy of the v2 store, so it is not truncated. Its fsync may have failed.
        if snap::verify(disk, &paths.snap, name).is_ok() {
            let file = disk.open(&path, vfs::OpenMode::ReadWrite)?;
            vfs::rewrite(&*file, 0..file.len()?)?;
            cx.sync_data(&file).await?;
            cx.sync_dir(&paths.snap).await?;
        } else {
            snap::save(cx, disk, &paths.snap, &self.snapshot).await?;
        }
        Ok(wal.save_snapshot(cx, Some(&self.hard_state), &record).await?)
    }
}

impl std::fmt::Display for Gap {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "the WAL ends at index {}, before the backend's consistent index {}, as in a copy of a running member; the \
             member continues from the backend, and lacks later writes and any v2 writes in between",
            self.after, self.snapshot.metadata.index
        )
    }
}
