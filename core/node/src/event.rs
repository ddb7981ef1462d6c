//! What a member reports for the server log and metrics. No decision depends on an event, and a successful put or get
//! records none by default.

use crate::error::BootError;
use crate::io::Failure;
use crate::member::integrity::history::HistoryEvent;
use crate::recovery::repair::RepairEvent;
use apply::{AuthEvent, Refusal};
use backend::CompactionHash;
use membership::Change;
use proto::raftpb::{ConfChangeType, Entry};
use std::collections::VecDeque;
use std::path::PathBuf;
use std::time::Duration;
use types::{LogIndex, MemberId, RequestId, Term, Version};

/// Events that wait in a queue; beyond that the oldest are dropped.
const EVENTS_MAX: usize = 1024;
/// Failed requests are not recorded while this many events wait, so that they cannot displace a state change.
const FAILURES_MAX: usize = 100;

/// See [`crate::Runtime::poll_event`].
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub enum Event {
    /// An election, a vote, or another state change of Raft.
    Raft(raft::Event),
    /// Boot wrote the backend's checksum file from scratch.
    ChecksumsRebuilt { path: PathBuf, reason: bolt::Rebuild },
    /// Boot could not write the checksum file; each commit retries.
    ChecksumsNotSaved(vfs::Error),
    /// Boot took leaves of the backend from the index file.
    IndexFileUsed(bolt::IndexUse),
    /// There is an index file that does not fit, so boot read the whole backend.
    IndexFileUnused,
    /// The Raft log after this index is kept for a member that lags.
    LogKept { member: MemberId, after: LogIndex },
    /// The Raft log is no longer kept for this member.
    LogReleased { member: MemberId, reason: crate::ReleaseReason },
    /// The comparison with the peers' histories has found something.
    History(HistoryEvent),
    /// A change of the auth store.
    Auth(AuthEvent),
    /// Apply rejected a committed request, given as by [`apply::summarize`].
    ApplyFailed { request: String, refusal: Refusal },
    /// A write exceeded the backend quota, and this member proposes a NOSPACE alarm.
    QuotaExceeded,
    /// The backend has reached 80% of its quota. Sizes are in bytes.
    QuotaNearlyFull { size: u64, in_use: u64 },
    /// An automatic defragmentation begins.
    AutoDefragStarted { size: u64, in_use: u64 },
    /// One is postponed, because the disk has too few free bytes.
    AutoDefragLacksRoom { needed: u64, free: u64, retry: Duration },
    /// This member has space again, and proposes to disarm its NOSPACE alarm.
    DisarmingOwnAlarm { size: u64 },
    /// It proposes to disarm the NOSPACE alarm of a member that no longer exists.
    DisarmingOrphanedAlarm(MemberId),
    /// A membership change was rejected before it was proposed. The voters in `abstaining` have not started, or recover their Raft log.
    ConfChangeRejected { change: Change, failure: Failure, active_peers: usize, abstaining: Vec<MemberId> },
    /// A promotion was rejected, because the learner's match index is too far behind the leader's.
    LearnerNotReady { matched: LogIndex, leader: LogIndex },
    /// Apply rejected a committed membership change.
    ConfChangeInvalid(Refusal),
    /// A membership change that this member proposed was applied.
    ConfChangeApplied { kind: ConfChangeType, member: MemberId },
    /// The leader proposed a cluster version.
    ClusterVersionProposed { from: Option<Version>, to: Version },
    /// This member's name and client URLs were not committed in time, and are proposed again.
    PublishTimedOut(Duration),
    /// A ReadIndex request had no response, and is sent again.
    ReadIndexRetried { id: RequestId, after: Duration },
    /// The retries had no response within the request timeout.
    ReadIndexTimedOut(Duration),
    /// A ReadIndex response came after its round had ended.
    ReadIndexOutdated(RequestId),
    /// A local snapshot begins; if forced, before `--snapshot-count` is reached.
    SnapshotTriggered { applied: LogIndex, previous: LogIndex, is_forced: bool },
    /// The leader's snapshot is in the WAL, and replaces the state at the next boot.
    SnapshotReceived(SnapshotInstall),
    /// The boot replaced the backend with that of a received snapshot.
    SnapshotBackendRecovered { consistent: LogIndex, snapshot: LogIndex },
    /// Nothing shows that this snapshot contains the history of the database that it has replaced, which is now at `path`.
    DatabaseKept { path: PathBuf, consistent: LogIndex },
    /// A WAL segment is corrupt or unreadable at or after this offset; its repair begins.
    WalCorrupt { path: PathBuf, offset: u64, reason: String },
    /// The same for the newest `.snap` file.
    SnapFileCorrupt { path: PathBuf, reason: String },
    /// A new snapshot has made these corrupt files unnecessary.
    WalRepaired { files: Vec<PathBuf> },
    /// The key index is compacted at this revision; if resumed, a restart had interrupted that.
    CompactionStarted { revision: i64, is_resumed: bool },
    /// One step of that was done, during which no entry was applied.
    IndexCompactionStep,
    /// A member that shuts down has no leadership to transfer, or no other voter.
    TransferSkipped { leader: Option<MemberId> },
    /// A leader that shuts down transfers its leadership to this member.
    TransferStarted(MemberId),
    /// The leader transfers its leadership, because an entry needed `lag` to reach its WAL, far longer than to commit.
    SlowDiskTransfer { to: MemberId, lag: Duration },
    /// The leader transfers its leadership, because an entry has waited for `lag`, and `to` reaches a quorum that may commit it.
    StalledTransfer { to: MemberId, lag: Duration },
    /// This member, `to`, takes the leadership back: the member that it chose by priority does not reach every voter.
    PriorityTransferUndone { to: MemberId },
    /// A member without its Raft log has received nothing for a while. `has_quorum` says that there is a leader, and that enough
    /// other voters are connected to recover from.
    RecoveryWaits { has_quorum: bool },
    /// It asks a Go leader to hand over to `to`, because only a new leader sends it the entries that it has lost.
    RecoveryTransfer { to: MemberId },
    /// This member has asked for a transfer to `to`, which may be itself, because of that member's priority.
    PriorityTransfer { to: MemberId, priority: i64 },
    /// Such a transfer waits for up to this long, because the last one went against the priorities.
    PriorityTransferPostponed(Duration),
    /// Another member leads.
    TransferFinished { leader: MemberId, took: Duration },
    /// No voter is connected, or none took over in time.
    TransferFailed { has_timed_out: bool },
    /// An entry was applied; only with [`crate::BootConfig::reports_applied`].
    Applied(Box<Entry>),
    /// A snapshot of the state at this entry is in the WAL.
    SnapshotSaved(LogIndex),
    /// The backend has finished the compaction at this revision.
    Compacted(i64, Option<CompactionHash>),
    /// An auto-compaction at this revision has started.
    AutoCompactionStarted(i64),
    /// An auto-compaction has finished. If it has failed, it is tried again.
    AutoCompactionEnded { revision: i64, took: Duration, failure: Option<Failure> },
    /// The backend is corrupt or missing; its repair begins.
    BackendUnusable(BootError),
    /// An event of the backend's repair.
    Repair(RepairEvent),
    /// The member has booted on the repaired backend.
    Repaired { source: RepairSource, took: Duration },
    /// The v2 store starts empty, because no `.snap` file has it.
    V2StoreEmptied,
    /// The directory is fenced; the member asks its peers whether that finding still holds.
    ReviewsFence,
    /// The fence was lifted: its finding no longer holds, or the member can recover its Raft log.
    FenceLifted,
    /// The member was bootstrapped on an empty directory, but its cluster has run without it, so it recovers from its peers. Any
    /// files with more than the bootstrap were set aside here.
    FounderReset(Option<PathBuf>),
    /// The member's WAL is missing, short or corrupt, and its files were set aside here.
    FilesSetAside(PathBuf),
    /// The Raft log does not tell how this entry was applied, so the member takes the state of a peer that has applied it.
    TakesPeersState(LogIndex),
    /// Writing the fence failed. The member must not be started on this directory again, but nothing prevents that.
    FenceNotWritten(vfs::Error),
}

/// Where a repaired backend came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairSource {
    /// This peer's snapshot.
    Peer(MemberId),
    /// The member's own WAL.
    Wal,
    /// The backend itself, with changes outside its data undone.
    Checksums,
}

impl std::fmt::Display for RepairSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Peer(peer) => write!(f, "member {peer}"),
            Self::Wal => f.write_str("WAL"),
            Self::Checksums => f.write_str("checksums"),
        }
    }
}

/// A snapshot from the leader, and the state that it replaces.
#[derive(Clone, Copy, Debug, Default)]
pub struct SnapshotInstall {
    /// Its last entry.
    pub index: LogIndex,
    /// The term of that entry.
    pub term: Term,
    /// The index of the last local snapshot.
    pub previous: LogIndex,
    /// The applied index so far.
    pub applied: LogIndex,
}

/// A bounded queue.
#[derive(Debug, Default)]
pub(crate) struct Events(VecDeque<Event>);

impl Events {
    #[cold]
    pub fn push(&mut self, event: Event) {
        if self.0.len() == EVENTS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(event);
    }

    pub fn takes_failures(&self) -> bool {
        self.0.len() < FAILURES_MAX
    }

    pub fn pop(&mut self) -> Option<Event> {
        self.0.pop_front()
    }
}
