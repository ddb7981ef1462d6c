//! The inputs, outputs and settings of a member.

use crate::member::internal::auto_compaction::HistoryKept;
use apply::{Answer, Refusal};
use backend::{CompactionHash, Defragmentation, Event, FileState, Limits, Task};
use bytes::Bytes;
use membership::{Change, StrictRefusal};
use proto::raftpb::Message;
use std::sync::Arc;
use types::{LeaseId, LogIndex, MemberId, RequestId, Term, Version};
use vfs::Effect;

/// An input to a member.
///
/// Time is not an input: [`crate::Member::poll_output`] takes it, and makes at most one Raft tick per poll (contract C13). The driver must
/// therefore pass all received messages before it polls.
#[derive(Debug)]
pub enum Input {
    /// The time of an [`Output::WakeAt`] has come.
    Wake,
    /// Propose a request.
    Propose {
        /// Its ID, drawn from [`crate::Member::request_ids`] or an equal source.
        id: RequestId,
        /// The encoded `InternalRaftRequest`.
        data: Bytes,
    },
    /// Change the membership.
    ProposeChange {
        /// The request ID.
        id: RequestId,
        /// The change. Most of its validation happens at apply.
        change: Box<Change>,
    },
    /// Request a read index. `Output::ReadsReady` reports when the linearizable read may use the newest view.
    ReadIndex(RequestId),
    /// List the keys attached to a lease, in the locally applied state. The reply's body is an encoded `LeaseTimeToLiveResponse`.
    LeaseKeys {
        /// The request ID.
        id: RequestId,
        /// The lease.
        lease: LeaseId,
    },
    /// Commit everything applied so far to the backend, and reply once the newest view has that commit.
    Flush(RequestId),
    /// Defragment the backend, after the compactions that were accepted before.
    Defragment(RequestId),
    /// A message from another member.
    Message(Box<Message>),
    /// A snapshot from the leader. Its database must already be durable in the `snap` directory, named by [`snap::database_name`].
    Snapshot(Box<Message>),
    /// How the delivery of an [`Output::SendSnapshot`] ended.
    SnapshotSent {
        /// The receiver.
        to: MemberId,
        /// Whether the receiver got the whole snapshot.
        is_delivered: bool,
    },
    /// Forwarded proposals that have certainly not reached the leader, and can be retried safely.
    Undelivered(Box<Message>),
    /// Messages to a member are being lost.
    Unreachable(MemberId),
    /// This peer's process has exited: its connections are closed, and nothing listens on its address. Repeated while that holds.
    Gone(MemberId),
    /// The connected peers and when each connected, in nanoseconds of the clock of [`crate::Member::poll_output`].
    Connections(Vec<(MemberId, u64)>),
    /// Another member rejects this one because it was removed from the cluster.
    Removed,
    /// Transfer the leadership to this member.
    TransferLeader(MemberId),
    /// The lowest version that the peers report.
    Releases {
        /// The lowest minor version among the peers that respond.
        lowest: Version,
        /// Whether all peers have responded. Only then is the cluster version raised.
        is_complete: bool,
    },
    /// The result of [`Output::PerformLog`].
    LogPerformed(vfs::Result<()>),
    /// An event of the backend writer.
    Backend(BackendEvent),
    /// Finish what is in progress, make it durable, and stop.
    Stop,
}

/// An event of the writer, without a `Debug` of its pages.
pub struct BackendEvent(pub Event);

impl std::fmt::Debug for BackendEvent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self.0 {
            Event::Committed { .. } => "Committed",
            Event::CompactionBatch { .. } => "CompactionBatch",
            Event::Compacted { .. } => "Compacted",
            Event::Defragmented { .. } => "Defragmented",
            Event::NotDefragmented { .. } => "NotDefragmented",
        })
    }
}

/// An action for the driver, which must perform outputs in order.
#[derive(Debug)]
pub enum Output {
    /// Perform this disk operation for the WAL, and report [`Input::LogPerformed`].
    PerformLog(Effect),
    /// Submit this task to the backend writer.
    Backend(Task),
    /// Send these to the members they are addressed to, in this order. They may be lost.
    Send(Vec<Message>),
    /// Send this snapshot, and report [`Input::SnapshotSent`].
    SendSnapshot(Box<OutgoingSnapshot>),
    /// Publish this view to readers before sending any later reply (contract C5).
    Publish(Box<View>),
    /// Respond to these requests.
    Replies(Vec<Reply>),
    /// These reads may use the newest view.
    ReadsReady(Vec<RequestId>),
    /// Something for the server log.
    Note(Note),
    /// The member may open its client URLs. Returned at most once per boot.
    Ready,
    /// Send [`Input::Wake`] at this time, in nanoseconds of the caller's clock.
    WakeAt(u64),
    /// The member has yielded with work left: send [`Input::Wake`] soon.
    Continue,
    /// A snapshot, a standby's base or a repair must replace the backend: drop the member and its writer, and boot again (decision 7).
    /// Requests in flight get no response. This is the last output.
    Restart,
    /// A fatal error, with a one-line reason. Nothing more may be sent or written.
    Halt(String),
    /// Everything is durable; the member has ended.
    Stopped,
    /// The member was removed from its cluster for good; it has ended.
    Removed,
}

/// What a member did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Note {
    /// A snapshot of the state at this entry is in the WAL.
    SnapshotSaved(LogIndex),
    /// The backend has finished the compaction at this revision.
    Compacted(i64, Option<CompactionHash>),
    /// An auto-compaction at this revision has started.
    CompactionBegins(i64),
    /// An auto-compaction has finished or failed.
    CompactionEnded {
        /// At which revision.
        revision: i64,
        /// How long it took, in nanoseconds.
        took_ns: u64,
        /// Why it failed, if it did; it is tried again.
        failure: Option<Failure>,
    },
}

/// A snapshot for another member.
pub struct OutgoingSnapshot {
    /// The `MsgSnap`, with index, term, configuration and the v2 store.
    pub message: Message,
    /// The state of the database at that index; its image goes with the message (contract C8).
    pub file: FileState,
}

impl std::fmt::Debug for OutgoingSnapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let index = self.message.snapshot.as_ref().map(|snapshot| snapshot.metadata.index);
        write!(f, "OutgoingSnapshot(to {:x}, index {index:?})", self.message.to)
    }
}

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The state machine rejected the request, as it does on every member.
    Refused(Refusal),
    /// There is no leader.
    NoLeader,
    /// The leader changed or a snapshot was installed. The outcome is unknown: a read may be repeated, a write must not.
    LeaderChanged,
    /// The backlog of proposals is too long.
    TooManyRequests,
    /// The member is stopping.
    Stopped,
    /// The defragmentation failed for this reason, and left the file unchanged.
    NotDefragmented(Arc<str>),
    /// Only the leader can serve the request.
    NotLeader,
    /// The learner to promote lacks too much of the Raft log.
    LearnerNotReady,
    /// The change of the membership could leave the cluster without a quorum.
    Unsafe(StrictRefusal),
}

impl From<&raft::Error> for Failure {
    fn from(error: &raft::Error) -> Self {
        match error {
            raft::Error::TooMuchUncommitted => Self::TooManyRequests,
            _ => Self::NoLeader,
        }
    }
}

/// The outcome of one request.
#[derive(Clone, Debug)]
pub struct Reply {
    /// Which request.
    pub id: RequestId,
    /// Its outcome.
    pub result: Result<Answer, Failure>,
}

/// What readers see: the state machine's view and Raft's status. Immutable (contract C5).
#[derive(Clone)]
pub struct View {
    /// The state.
    pub state: apply::View,
    /// The term.
    pub term: Term,
    /// The leader, if known.
    pub leader: Option<MemberId>,
    /// Last committed entry.
    pub commit: LogIndex,
    /// This member receives the Raft log but does not vote.
    pub is_learner: bool,
    /// Whether a linearizable read may use this view without ReadIndex: this member has no peer, leads, and has applied an entry of
    /// its term and all that a former peer may have. That is safe because it publishes every write before it acknowledges it (contract C5).
    pub serves_linearizable: bool,
    /// The hashes of the last compactions since the start, oldest first.
    pub compaction_hashes: Arc<[CompactionHash]>,
}

impl std::fmt::Debug for View {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let revision = self.state.store.revision();
        write!(f, "View(revision {revision}, applied {}, term {})", self.state.applied, self.term)
    }
}

/// Settings of a member that do not change while it runs.
#[derive(Clone, Debug)]
pub struct Settings {
    /// This member.
    pub own: MemberId,
    /// Its name (`--name`).
    pub name: String,
    /// The URLs it tells clients (`--advertise-client-urls`).
    pub client_urls: Vec<String>,
    /// The version to hold the cluster at (`--hold-cluster-version`); otherwise it is raised to this release's minor version.
    pub hold: Option<Version>,
    /// When to send heartbeats and to stand for election.
    pub timing: Timing,
    /// Entries between two snapshots (`--snapshot-count`).
    pub snapshot_count: u64,
    /// How many entries before a snapshot stay in the Raft log, so that slow followers can catch up without a snapshot.
    pub catch_up_entries: u64,
    /// When the write buffer is frozen and committed.
    pub limits: Limits,
    /// Records examined in one compaction transaction.
    pub compaction_batch_limit: usize,
    /// How the backend is defragmented.
    pub defragmentation: Defragmentation,
    /// Settings of the member's automatic work.
    pub policy: Policy,
}

/// Settings of a member's automatic checks and maintenance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    /// Reject changes of the membership that could cost the quorum (`--strict-reconfig-check`).
    pub checks_reconfiguration: bool,
    /// What auto-compaction keeps; `None`: it is off.
    pub auto_compaction: Option<HistoryKept>,
    /// Whether long leases keep their remaining TTL across a leader change (feature gate `LeaseCheckpoint`).
    pub checkpoints_leases: bool,
    /// Nanoseconds after which an unused simple token expires (`--auth-token-ttl`).
    pub token_life_ns: u64,
}

impl Default for Policy {
    /// etcd's defaults.
    fn default() -> Self {
        Self {
            checks_reconfiguration: true,
            auto_compaction: None,
            checkpoints_leases: false,
            token_life_ns: TOKEN_LIFE_NS,
        }
    }
}

/// Source: etcd's server, `simpleTokenTTLDefault`.
const TOKEN_LIFE_NS: u64 = 300_000_000_000;

impl Settings {
    /// The cluster version to bring the cluster to.
    pub(crate) fn target_version(&self) -> Version {
        self.hold.unwrap_or(types::ETCD_VERSION.level())
    }
}

/// Raft's heartbeat and election settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Nanoseconds of one tick, which is the time between two heartbeats (`--heartbeat-interval`).
    pub tick_ns: u64,
    /// The election timeout in ticks (`--election-timeout`). Raft randomizes it up to twice this value.
    pub election_ticks: u64,
    /// Whether a pre-vote precedes each election (`--pre-vote`).
    pub has_pre_vote: bool,
    /// Whether most of the first wait for an election is skipped (`--initial-election-tick-advance`).
    pub skips_first_wait: bool,
}

impl Timing {
    /// Nanoseconds without a leader before an election.
    pub(crate) fn election_ns(&self) -> u64 {
        self.tick_ns.saturating_mul(self.election_ticks)
    }

    /// Nanoseconds that a request may wait for a leader: a second more than etcd's `ReqTimeout`, so that its handler times out first.
    pub(crate) fn leader_wait_ns(&self) -> u64 {
        self.election_ns().saturating_mul(2).saturating_add(6_000_000_000)
    }
}

impl Default for Timing {
    /// etcd's defaults: a heartbeat interval of 100 ms and an election timeout of one second.
    fn default() -> Self {
        Self { tick_ns: 100_000_000, election_ticks: 10, has_pre_vote: true, skips_first_wait: true }
    }
}
