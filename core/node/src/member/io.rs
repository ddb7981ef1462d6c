//! What goes into a member and what comes out of it.

use crate::member::internal::auto_compaction::HistoryKept;
use apply::{Answer, Refusal};
use backend::{CompactionHash, Defragmentation, Event, FileState, Limits, Task};
use bytes::Bytes;
use membership::{Change, StrictRefusal};
use proto::raftpb::Message;
use std::sync::Arc;
use types::{LeaseId, LogIndex, MemberId, RequestId, Term, Version};
use vfs::Effect;

/// What a member is told. Time is not among it: it comes with [`crate::Member::poll_output`], and the ticks of
/// Raft are made from it, at most one per poll (contract C13). So the driver passes all messages
/// that have arrived before it polls.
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
        /// Its ID, as of any proposal.
        id: RequestId,
        /// The change; what is wrong with it shows when it is applied.
        change: Box<Change>,
    },
    /// Tell when a linearizable read may use the newest view.
    ReadIndex(RequestId),
    /// Which keys are attached to a lease, as of what is applied here. The body of the response holds them as
    /// `LeaseTimeToLiveResponse` does.
    LeaseKeys {
        /// The request ID.
        id: RequestId,
        /// The lease.
        lease: LeaseId,
    },
    /// Answer when the newest view shows a file that holds everything applied so far, durably.
    Flush(RequestId),
    /// Defragment the backend, after the compactions that were accepted before.
    Defragment(RequestId),
    /// A message from another member.
    Message(Box<Message>),
    /// A snapshot from the leader. The database that belongs to it is in the directory of snapshots already, durable,
    /// under the name of its index ([`snap::database_name`]).
    Snapshot(Box<Message>),
    /// How the delivery of an [`Output::SendSnapshot`] ended.
    SnapshotSent {
        /// The receiver.
        to: MemberId,
        /// Whether it has all of it.
        is_delivered: bool,
    },
    /// Proposals that were passed on to the leader, and have certainly not reached it.
    Undelivered(Box<Message>),
    /// Messages to a member are being lost.
    Unreachable(MemberId),
    /// The process of this member has ended: no connection with it is left, and nothing listens where it did. Told again
    /// every now and then as long as that is so.
    Gone(MemberId),
    /// Who is connected now, with the time since when, in nanoseconds of the clock of [`crate::Member::poll_output`].
    Connections(Vec<(MemberId, u64)>),
    /// Another member rejects this one because it was removed from the cluster.
    Removed,
    /// Hand the leadership over.
    TransferLeader(MemberId),
    /// The lowest release among the other members, as they say themselves.
    Releases {
        /// The lowest minor version among the peers that respond.
        lowest: Version,
        /// Whether all have answered: only then is the cluster version raised to it.
        is_complete: bool,
    },
    /// The result of [`Output::PerformLog`].
    LogPerformed(vfs::Result<()>),
    /// The backend's writer has finished something.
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

/// What a member wants done, in this order.
#[derive(Debug)]
pub enum Output {
    /// Perform it and report [`Input::LogPerformed`].
    PerformLog(Effect),
    /// Hand it to the writer.
    Backend(Task),
    /// Send these to the members they are addressed to, in this order. They may be lost.
    Send(Vec<Message>),
    /// Send this snapshot, and report [`Input::SnapshotSent`].
    SendSnapshot(Box<OutgoingSnapshot>),
    /// Show this to readers, before any reply after it (contract C5).
    Publish(Box<View>),
    /// Answer these requests.
    Replies(Vec<Reply>),
    /// These reads may use the newest view.
    ReadsReady(Vec<RequestId>),
    /// Something for the server log.
    Note(Note),
    /// The member knows itself and its cluster's version: clients may come. Once.
    Ready,
    /// Send [`Input::Wake`] at this time, in nanoseconds of the caller's clock.
    WakeAt(u64),
    /// Work is left that was put off so that others have their turn: send [`Input::Wake`] soon.
    Continue,
    /// A snapshot from the leader is recorded, and takes the place of everything here: drop the member and its writer,
    /// and boot the directory again (decision 7). Requests in progress have no response. Nothing follows.
    Restart,
    /// The member cannot go on; the reason, one line. Nothing may be sent or written any more.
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
    /// All that a compaction at this revision deletes is deleted.
    Compacted(i64, Option<CompactionHash>),
    /// It compacts at this revision, unasked.
    CompactionBegins(i64),
    /// That has ended.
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
    /// The message, with index, term, members and the payload for older releases.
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

/// Why a request has no response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// A result, equal on all members.
    Refused(Refusal),
    /// There is no leader.
    NoLeader,
    /// The leader changed or a snapshot was installed. The outcome is unknown: a read may be repeated, a write must not.
    LeaderChanged,
    /// Too much waits already.
    TooManyRequests,
    /// The member is stopping.
    Stopped,
    /// The defragmentation failed and left the file as it was; why.
    NotDefragmented(Arc<str>),
    /// Only the leader can tell.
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

/// What readers see: the state machine's view and where Raft stands. Immutable (contract C5).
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
    /// A linearizable read may use this view without asking anyone: this member is the sole voter, leads, and has
    /// applied an entry of its own term. Whatever was acknowledged to anyone was published here before.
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
    /// The version to hold the cluster at (`--hold-cluster-version`); otherwise it is raised to our own level.
    pub hold: Option<Version>,
    /// When to send heartbeats and to stand for election.
    pub timing: Timing,
    /// Entries between two snapshots (`--snapshot-count`).
    pub snapshot_count: u64,
    /// Entries before a snapshot that stay in the Raft log, so that slow members need none.
    pub catch_up_entries: u64,
    /// When the buffer is cut.
    pub limits: Limits,
    /// Records looked at in one compaction transaction.
    pub compaction_batch_limit: usize,
    /// How the backend is defragmented.
    pub defragmentation: Defragmentation,
    /// What the member sees to by itself.
    pub policy: Policy,
}

/// What a member watches over without being asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    /// Reject changes of the membership that could cost the quorum (`--strict-reconfig-check`).
    pub checks_reconfiguration: bool,
    /// What auto-compaction keeps; `None`: it is off.
    pub auto_compaction: Option<HistoryKept>,
    /// Whether long leases keep their age when the leader changes (gate `LeaseCheckpoint`).
    pub checkpoints_leases: bool,
    /// Nanoseconds after which a login ends that was not used (`--auth-token-ttl`).
    pub token_life_ns: u64,
}

impl Default for Policy {
    /// etcd's.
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

/// The clock of Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Nanoseconds of one tick, which is the time between two heartbeats (`--heartbeat-interval`).
    pub tick_ns: u64,
    /// Ticks without a leader before an election (`--election-timeout`), at most doubled by chance.
    pub election_ticks: u64,
    /// Whether to ask before standing for election (`--pre-vote`).
    pub has_pre_vote: bool,
    /// Whether most of the first wait for an election is skipped (`--initial-election-tick-advance`).
    pub skips_first_wait: bool,
}

impl Timing {
    /// Nanoseconds without a leader before an election.
    pub(crate) fn election_ns(&self) -> u64 {
        self.tick_ns.saturating_mul(self.election_ticks)
    }
}

impl Default for Timing {
    /// etcd's: heartbeats every 100 ms, elections after a second.
    fn default() -> Self {
        Self { tick_ns: 100_000_000, election_ticks: 10, has_pre_vote: true, skips_first_wait: true }
    }
}
