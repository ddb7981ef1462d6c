//! What goes between a [`crate::Runtime`] and its driver: one [`Input`] and one [`Output`].

use crate::error::{BootError, Fatal};
use crate::member::durability::wal_turn::WalTurn;
use crate::member::integrity::history::{HashRequest, HashResults};
use crate::member::supervisor::Standing;
use crate::standby::Base;
use apply::{Answer, Refusal};
use backend::{CompactionHash, Event, FileState, Task};
use bytes::Bytes;
use membership::{Change, StrictRefusal};
use proto::raftpb::Message;
use std::sync::Arc;
use stdx::Instant;
use types::{LeaseId, LogIndex, MemberId, RequestId, Term, Version};

/// An input to a [`crate::Runtime`]. Results of work for an earlier boot are dropped.
///
/// Time is not an input: [`crate::Runtime::poll`] takes it, and makes at most one Raft tick per poll (contract C13). The driver must
/// therefore pass all received messages before it polls.
#[derive(Debug)]
pub enum Input {
    /// The time of an [`Output::WakeAt`] has come, or another thread has marked the backend as corrupt.
    Wake,
    /// A request, which gets one reply. Its ID is drawn from [`crate::Node::request_ids`] or an equal source.
    Request(RequestId, Submission),
    /// The client of a proposal or membership change has left. If the request has reached no leader yet, it never will:
    /// it could overwrite what that client writes next.
    Withdrawn(RequestId),
    /// Transfer the leadership to this member.
    TransferLeader(MemberId),
    /// The memory limit has changed, and with it these settings, also for later boots.
    Resized {
        /// [`crate::BootConfig::limits`].
        buffer: backend::Limits,
        /// [`crate::BootConfig::raft_cache_bytes_max`].
        raft_cache_bytes_max: u64,
    },
    /// The rules file has changed, and with it [`crate::BootConfig::prefix_rules`], also for later boots.
    PrefixRules(Arc<admission::prefix::PrefixRules>),
    /// Finish what is in progress, make it durable, and stop.
    Stop,

    /// A message from another member.
    Message(Box<Message>),
    /// A snapshot from the leader. Its database must already be durable in the `snap` directory, named by [`wal::snap::database_name`].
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
    /// The connected peers, and when each connected on the clock of [`crate::Runtime::poll`].
    Connections(Vec<(MemberId, Instant)>),
    /// Another member rejects this one because it was removed from the cluster.
    Removed,
    /// The lowest version that the peers report.
    Releases {
        /// The lowest minor version among the peers that respond.
        lowest: Version,
        /// Whether all peers have responded. Only then is the cluster version raised.
        is_complete: bool,
    },
    /// The result of [`Output::AskSender`].
    MemberList {
        /// The peer that the output named.
        sender: MemberId,
        /// Its members, if it has responded as a member of this cluster.
        members: Option<Vec<membership::Member>>,
    },

    /// The turn of [`Output::Wal`] has ended. A driver that gets [`Output::Recover`] or [`Output::End`] meanwhile reports or
    /// drops the turn first, because it holds the WAL's locks.
    WalTurn(WalTurn),
    /// An event of the backend writer.
    Backend(BackendEvent),
    /// The backend writer has failed.
    WriterFailed(backend::Error),
    /// The result of [`Output::CompareHashes`].
    Hashes(HashResults),
    /// A standby's follower has read these entries of the primary, and wrapped them.
    PrimaryEntries(Vec<Bytes>),
    /// A standby's follower has prepared this base.
    Base(Box<Base>),
}

impl Input {
    /// Whether it is the result of work for one boot, which must not reach the next.
    pub fn is_of_one_boot(&self) -> bool {
        matches!(
            self,
            Self::WalTurn(_)
                | Self::Backend(_)
                | Self::WriterFailed(_)
                | Self::Hashes(_)
                | Self::PrimaryEntries(_)
                | Self::Base(_)
        )
    }

    /// Whether a driver passes it before the inputs that have waited with it. A withdrawal thus stops a request that is still
    /// queued, and the requests that arrived during an fsync find it finished.
    pub fn is_urgent(&self) -> bool {
        matches!(self, Self::Withdrawn(_) | Self::WalTurn(_))
    }
}

/// What a request asks of the member.
#[derive(Clone, Debug)]
pub enum Submission {
    /// Propose this encoded `InternalRaftRequest`.
    Propose(Bytes),
    /// Change the membership. Most of the validation happens at apply.
    ProposeChange(Box<Change>),
    /// Get a read index. [`Output::ReadsReady`] reports when the linearizable read may use the newest view.
    ReadIndex,
    /// List the keys attached to a lease, in the locally applied state. The reply's body is an encoded `LeaseTimeToLiveResponse`.
    LeaseKeys(LeaseId),
    /// Commit everything applied so far to the backend, and reply once the newest view has that commit.
    Flush,
    /// Defragment the backend, after the compactions that were accepted before.
    Defragment,
}

impl Submission {
    /// Whether it adds an entry to the Raft log.
    pub fn is_write(&self) -> bool {
        matches!(self, Self::Propose(_) | Self::ProposeChange(_))
    }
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

/// Work for the driver, which must perform outputs in order.
#[derive(Debug)]
pub enum Output {
    /// Run this turn, and report [`Input::WalTurn`].
    Wal(WalTurn),
    /// Submit this task to the backend writer.
    Backend(Task),
    /// Send these to the members they are addressed to, in this order. They may be lost.
    Send(Vec<Message>),
    /// Send this snapshot, and report [`Input::SnapshotSent`].
    SendSnapshot(Box<OutgoingSnapshot>),
    /// Fetch these hashes, and report [`Input::Hashes`].
    CompareHashes(HashRequest),
    /// Fetch the member list of this peer, and report [`Input::MemberList`].
    AskSender(MemberId),
    /// Publish this view to readers before sending any later reply (contract C5).
    Publish(Box<View>),
    /// Respond to these requests.
    Replies(Vec<Reply>),
    /// These reads may use the newest view.
    ReadsReady(Vec<RequestId>),
    /// The member's state has changed: serve clients according to it, and report it.
    Standing(Standing),
    /// The member may open its client URLs. Returned at most once per boot.
    Ready,
    /// Send [`Input::Wake`] at this time, on the clock of [`crate::Runtime::poll`].
    WakeAt(Instant),
    /// The member has yielded with work left: send [`Input::Wake`] soon.
    Continue,
    /// Stop the writer and the scrub, drop what they have reported, and call [`crate::Runtime::recover`], which blocks.
    /// Then ask for [`crate::Runtime::take_writer`]. Requests in flight get no response, and their outcome is unknown.
    Recover(Recovery),
    /// The runtime has ended; this is the last output.
    End(End),
}

/// What [`Output::Recover`] is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recovery {
    /// A snapshot from the leader replaces the state (decision 7).
    Install,
    /// A step in the repair of a corrupt backend (decision 16).
    Repair,
    /// The data directory's fence is written or lifted.
    Fence,
    /// A base from the archive replaces the state of a standby (decision 23).
    Base,
}

/// Why a runtime has ended.
#[derive(Clone, Debug)]
pub enum End {
    /// A graceful shutdown has completed, and everything is durable.
    Stopped,
    /// The member was removed from its cluster.
    Removed,
    /// The directory was fenced, because the WAL lost acknowledged entries or the history differs from the quorum's. Holds a one-line
    /// reason.
    Fenced(String),
    /// The directory had a fence, and the peers gave no reason to lift it.
    StillFenced(BootError),
    /// An I/O error or another fatal error.
    Failed(Fatal),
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
    /// The defragmentation failed for this reason, and left the file unchanged. With the kind of error if a file operation failed.
    NotDefragmented(Arc<str>, Option<vfs::ErrorKind>),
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
