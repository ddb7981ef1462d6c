//! The WAL stage: appends one batch at a time, saves local snapshots (contract C2), and purges old files.

use crate::error::WalError;
use crate::member::durability::reclaiming_disk::{Expendable, ReclaimingDisk};
use crate::member::durability::small_file::SmallFile;
use crate::member::durability::wal_repair::{Finding, LogFiles};
use crate::member::durability::wal_turn::WalTurn;
use crate::member::integrity::history::task::{self, Compared};
use parking_lot::Mutex;
use proto::raftpb::{self, Entry, HardState, SnapshotMetadata};
use proto::walpb;
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use types::{LogIndex, Term};
use vfs::{Cx, Disk, Job};
use wal::snap::SnapshotName;
use wal::{SegmentName, Wal, snap};

/// How many old files stay (`--max-wals`, `--max-snapshots`); 0 keeps all.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// WAL segments.
    pub wals: usize,
    /// `.snap` files.
    pub snapshots: usize,
}

/// A task for the WAL, done in order.
#[derive(Debug)]
pub(crate) enum LogTask {
    /// Make a batch durable.
    Persist(Box<raft::Persist>),
    /// Read entries back that are not in memory any more.
    Read(raft::DiskRead),
    /// Stop appending to this corrupt segment.
    Leave(SegmentName),
    /// Durably remove this file, which marks the Raft log as lost.
    EndRecovery(PathBuf),
    /// Overwrite a file that the member can do without.
    Overwrite(SmallFile),
    History(Box<task::Task>),
    /// Before a graceful shutdown: write the last hard state and make everything durable.
    Close(HardState),
    /// Write a local snapshot whose state the backend already holds durably.
    Snapshot {
        /// For the STATE record after the SNAPSHOT record: commits at least the snapshot's index.
        hard_state: HardState,
        /// Index, term, configuration, and the v2 store as the payload.
        snapshot: Box<raftpb::Snapshot>,
        /// Entries up to here need not be kept.
        until: LogIndex,
    },
}

/// What the WAL has finished.
#[derive(Debug)]
pub(crate) enum LogEvent {
    /// The batch is durable.
    Persisted(raft::Completion),
    /// Entries that were read back; none if they are gone.
    Read(Vec<Entry>),
    /// A task is done whose result nothing waits for.
    Unawaited,
    /// A received snapshot was compared with the backend.
    Compared(Compared),
    /// [`LogTask::EndRecovery`] is done.
    Recovered,
    /// Everything is durable, and the WAL can be dropped.
    Closed,
    /// The snapshot is recorded, and the segments that it made unnecessary are released.
    SnapshotSaved {
        /// The snapshot's index, term and configuration.
        metadata: SnapshotMetadata,
        /// Entries up to here are not kept.
        until: LogIndex,
        /// The corrupt segment that it made unnecessary.
        set_aside: Option<SegmentName>,
    },
}

/// The end of a job. After an error the WAL's state on disk is unknown, and the member must stop.
pub(super) type Done = (Box<Wal>, Result<LogEvent, WalError>);

/// Runs WAL tasks one at a time. Invariant: `wal` is `None` exactly while a job owns it.
pub(crate) struct LogStage {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) expendable: Arc<Expendable>,
    pub(crate) files: Arc<LogFiles>,
    /// The newest corrupt segment that is still part of the WAL.
    corrupt: Option<SegmentName>,
    retention: Retention,
    wal: Option<Box<Wal>>,
    queue: VecDeque<LogTask>,
}

impl LogStage {
    /// The stage that writes to `wal`, which was opened `at` a snapshot, and to `.snap` files in `snap_dir`.
    pub fn new(
        expendable: Arc<Expendable>,
        snap_dir: PathBuf,
        retention: Retention,
        wal: Wal,
        at: &walpb::Snapshot,
    ) -> Self {
        let files = Arc::new(LogFiles {
            wal_dir: wal.dir().to_owned(),
            snap_dir,
            synced: Mutex::new(wal.synced()),
            snapshot: Mutex::new((at.index > 0).then(|| name_of(at))),
            findings: Mutex::default(),
        });
        Self {
            disk: Arc::new(ReclaimingDisk(expendable.clone())),
            expendable,
            files,
            corrupt: None,
            retention,
            wal: Some(Box::new(wal)),
            queue: VecDeque::new(),
        }
    }

    /// Queues a task.
    pub(crate) fn submit(&mut self, task: LogTask) {
        self.queue.push_back(task);
    }

    /// Stops appending to a corrupt segment. The first snapshot that can do without it sets it aside.
    pub fn leave(&mut self, corrupt: SegmentName) {
        self.corrupt = self.corrupt.max(Some(corrupt));
        self.submit(LogTask::Leave(corrupt));
    }

    pub fn has_corrupt_segment(&self) -> bool {
        self.corrupt.is_some()
    }

    /// The number of queued tasks.
    pub fn queued(&self) -> usize {
        self.queue.len()
    }

    /// Whether a local snapshot waits for its turn.
    pub fn has_queued_snapshot(&self) -> bool {
        self.queue.iter().any(|task| matches!(task, LogTask::Snapshot { .. }))
    }

    /// Whether nothing runs and nothing waits.
    pub fn is_idle(&self) -> bool {
        self.wal.is_some() && self.queue.is_empty()
    }

    /// Makes a job of the next task, and returns its first turn. The last job must have been finished.
    pub(super) fn start(&mut self) -> Option<WalTurn> {
        let task = self.queue.pop_front()?;
        Some(WalTurn::new(self.job_of(task)))
    }

    /// Takes the WAL back from a job that has ended.
    pub(super) fn finish(&mut self, (wal, result): Done) -> Result<LogEvent, WalError> {
        *self.files.synced.lock() = wal.synced();
        self.wal = Some(wal);
        if let Ok(LogEvent::SnapshotSaved { metadata, set_aside, .. }) = &result {
            self.expendable.snapshot_saved(LogIndex(metadata.index));
            self.corrupt.take_if(|corrupt| Some(*corrupt) == *set_aside);
        }
        result
    }

    fn job_of(&mut self, task: LogTask) -> Job<Done> {
        let mut wal = self.wal.take().expect("the log is here while no job runs");
        let (disk, files, retention, corrupt) =
            (self.disk.clone(), self.files.clone(), self.retention, self.corrupt);
        match task {
            LogTask::Persist(persist) => Job::new(move |cx| async move {
                let saved = save_batch(&cx, &*disk, &files.snap_dir, &mut wal, *persist).await;
                (wal, saved)
            }),
            LogTask::Read(read) => Job::new(move |cx| async move {
                let raft::DiskRead { from, until, bytes_max, terms } = read;
                let entries = match wal.read_back(&cx, &wal::Wanted { from, until, bytes_max, terms }).await {
                    // Purged, after a snapshot.
                    Err(wal::Error::NoSegment { .. }) => Ok(Vec::new()),
                    // Removed just now, because the disk is full.
                    Err(wal::Error::Disk(error)) if error.kind == vfs::ErrorKind::NotFound => Ok(Vec::new()),
                    // A follower gets a snapshot instead.
                    Err(error) => Finding::of_wal(&error).ok_or(error).map(|finding| {
                        files.findings.lock().push(finding);
                        Vec::new()
                    }),
                    entries => entries,
                };
                (wal, entries.map(LogEvent::Read).map_err(WalError::from))
            }),
            LogTask::Leave(corrupt) => Job::new(move |cx| async move {
                let left = wal.leave(&cx, corrupt).await;
                (wal, left.map(|()| LogEvent::Unawaited).map_err(WalError::from))
            }),
            LogTask::EndRecovery(path) => Job::new(move |cx| async move {
                let mut removed = disk.remove_file(&path).or_else(|error| match error.kind {
                    vfs::ErrorKind::NotFound => Ok(()),
                    _ => Err(error),
                });
                if let (Ok(()), Some(dir)) = (&removed, path.parent()) {
                    removed = cx.sync_dir(dir).await;
                }
                (wal, removed.map(|()| LogEvent::Recovered).map_err(WalError::from))
            }),
            LogTask::Overwrite(file) => Job::new(move |_| async move {
                let _ = file.write();
                (wal, Ok(LogEvent::Unawaited))
            }),
            LogTask::History(task) => Job::new(move |cx| async move {
                let compared = task.run(&cx, &*disk, &files.snap_dir).await;
                (wal, Ok(compared.map_or(LogEvent::Unawaited, LogEvent::Compared)))
            }),
            LogTask::Close(hard_state) => Job::new(move |cx| async move {
                let mut closed = wal.save(&cx, Some(&hard_state), &[]).await;
                if closed.is_ok() {
                    closed = wal.sync(&cx).await;
                }
                (wal, closed.map(|()| LogEvent::Closed).map_err(WalError::from))
            }),
            LogTask::Snapshot { hard_state, snapshot, until } => Job::new(move |cx| async move {
                let dir = SnapDir { disk: &*disk, files: &files, retention };
                let saved = save_snapshot(&cx, &dir, &mut wal, &hard_state, &snapshot, until, corrupt).await;
                (wal, saved)
            }),
        }
    }
}

/// Makes a batch durable. A snapshot from the leader is saved first, and supersedes the earlier entries.
async fn save_batch(
    cx: &Cx,
    disk: &dyn Disk,
    snap_dir: &Path,
    wal: &mut Wal,
    persist: raft::Persist,
) -> Result<LogEvent, WalError> {
    let raft::Persist { hard_state, snapshot, entries, completion, .. } = persist;
    if let Some(snapshot) = &snapshot {
        // The received database is on disk already. The WAL record is the commit point: boot installs the database only if it finds that
        // record.
        snap::save(cx, disk, snap_dir, snapshot).await?;
    }
    let record = snapshot.as_ref().map(record_of);
    append(cx, wal, record.as_ref(), &entries, hard_state).await?;
    Ok(LogEvent::Persisted(completion))
}

/// Appends in an order in which no prefix has a commit index beyond its end, which would stop the next boot.
async fn append(
    cx: &Cx,
    wal: &mut Wal,
    snapshot: Option<&walpb::Snapshot>,
    entries: &[Entry],
    mut hard_state: Option<HardState>,
) -> wal::Result<()> {
    if let Some(snapshot) = snapshot {
        // The leader may have committed some of `entries` too, but they are not in the WAL yet.
        let at_snapshot = hard_state.map(|state| HardState { commit: snapshot.index, ..state });
        wal.save_snapshot(cx, at_snapshot.as_ref(), snapshot).await?;
        hard_state.take_if(|state| Some(*state) == at_snapshot);
    }
    wal.save(cx, hard_state.as_ref(), entries).await
}

pub(crate) fn record_of(snapshot: &raftpb::Snapshot) -> walpb::Snapshot {
    let SnapshotMetadata { conf_state, index, term } = &snapshot.metadata;
    walpb::Snapshot { index: *index, term: *term, conf_state: Some(conf_state.clone()) }
}

fn name_of(record: &walpb::Snapshot) -> SnapshotName {
    SnapshotName { term: Term(record.term), index: LogIndex(record.index) }
}

/// Where `.snap` files go.
struct SnapDir<'a> {
    disk: &'a dyn Disk,
    files: &'a LogFiles,
    retention: Retention,
}

/// Saves a local snapshot that the backend has committed: writes the `.snap` file, appends the SNAPSHOT and STATE records, and purges old
/// segments. Each step is durable before the next, so a crash never leaves a record without its data (contract C2).
async fn save_snapshot(
    cx: &Cx,
    dir: &SnapDir<'_>,
    wal: &mut Wal,
    hard_state: &HardState,
    snapshot: &raftpb::Snapshot,
    until: LogIndex,
    corrupt: Option<SegmentName>,
) -> Result<LogEvent, WalError> {
    let SnapDir { disk, files, retention } = *dir;
    let (path, record) = (&files.snap_dir, record_of(snapshot));
    let (name, previous) = (name_of(&record), files.snapshot.lock().take());
    // A failed purge is harmless, and the next snapshot retries it. The new file is in addition to `--max-snapshots`, as in etcd until its
    // next purge.
    let _ = snap::purge(disk, path, retention.snapshots);
    // A repair may repeat the last snapshot, whose file a crash must not find half rewritten.
    if previous != Some(name) || snap::verify(disk, path, name).is_err() {
        if previous == Some(name) {
            // The member has the file's content in memory, so a failure must not stop the repair.
            let member = path.parent().unwrap_or(path);
            let _ = vfs::Aside::new(member).keep(cx, disk, &path.join(name.to_string())).await;
        }
        snap::save(cx, disk, path, snapshot).await?;
    }
    *files.snapshot.lock() = Some(name);
    let saved = wal.save_snapshot(cx, Some(hard_state), &record).await;
    saved?;
    let mut set_aside = None;
    if let Some(corrupt) = corrupt
        && wal.release_corrupt(cx, corrupt, &record).await?
    {
        set_aside = wal.set_aside(cx, corrupt, retention.wals == 0).await.is_ok().then_some(corrupt);
    }
    wal.release_to(until);
    wal.close_before(LogIndex(snapshot.metadata.index));
    let _ = wal.purge(cx, retention.wals).await;
    let unneeded = snap::remove_databases_below(disk, path, LogIndex(snapshot.metadata.index));
    if unneeded.is_ok_and(|removed| !removed.is_empty()) {
        super::received_index::discard(disk, path);
    }
    Ok(LogEvent::SnapshotSaved { metadata: snapshot.metadata.clone(), until, set_aside })
}

#[cfg(test)]
mod tests {
    use super::*;
    use vfs::OpenMode;
    use vfs::mem::MemDisk;

    #[test]
    fn no_prefix_of_a_snapshot_and_later_entries_commits_beyond_its_end() {
        let (disk, dir) = (MemDisk::new(), Path::new("/member/wal"));
        disk.create_dir_all(Path::new("/member"), 0o700).unwrap();
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let write = async move |cx: Cx| {
            let options = wal::Options { segment_size_bytes: 1024 };
            let mut wal = Wal::create(&cx, &shared, dir, Default::default(), None, &[], options).await?;
            let snapshot = walpb::Snapshot { index: 10, term: 2, conf_state: Some(Default::default()) };
            let entries = [11, 12].map(|index| Entry { index, term: 2, ..Entry::default() });
            let state = HardState { term: 2, vote: 0, commit: 12 };
            append(&cx, &mut wal, Some(&snapshot), &entries, Some(state)).await
        };
        vfs::drive(&disk, Job::new(write)).unwrap();
        let path = dir.join("0000000000000000-0000000000000000.wal");
        let (file, mut commits) = (disk.open(&path, OpenMode::ReadWrite).unwrap(), Vec::new());
        for len in (0..=1024 / 8).rev().map(|words| 8 * words) {
            file.set_len(len).unwrap();
            let snapshot = wal::valid_snapshots(&disk, dir).unwrap().pop().unwrap();
            if snapshot.index == 0 {
                break;
            }
            let replay = wal::read_only(&disk, dir, &snapshot).unwrap();
            let end = replay.entries.last().map_or(snapshot.index, |entry| entry.index);
            assert!(replay.hard_state.commit <= end, "{len} bytes end at {end}: {:?}", replay.hard_state);
            commits.push(replay.hard_state.commit);
        }
        commits.dedup();
        assert_eq!(commits, [12, 10]);
    }
}
