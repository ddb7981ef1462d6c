//! Raft's configuration, restored state, outputs and errors.

use crate::progress::InflightLimits;
use proto::raftpb::{ConfState, Entry, HardState, Message, Snapshot};
use types::{LogIndex, MemberId, Term};

/// What a member is configured with.
#[derive(Clone, Debug)]
pub struct Config {
    /// This member.
    pub id: MemberId,
    /// The election timeout in ticks. Each member randomizes it up to twice this value.
    pub election_ticks: u64,
    /// Ticks between two heartbeats of a leader.
    pub heartbeat_ticks: u64,
    /// Whether a pre-vote precedes each election, so that a partitioned member cannot disrupt the leader when it returns.
    pub has_pre_vote: bool,
    /// Whether a leader steps down when it hears from no quorum, and followers ignore vote requests while they hear from a leader.
    pub checks_quorum: bool,
    /// Encoded bytes of entries in one message; one entry goes in any case.
    pub message_bytes_max: u64,
    /// The limit on the encoded bytes of entries that were handed to apply and are not applied yet.
    pub applying_bytes_max: u64,
    /// Payload bytes of proposals that are not applied yet; one proposal is taken in any case.
    pub uncommitted_bytes_max: u64,
    /// The limits on unacknowledged appends to one follower.
    pub inflight: InflightLimits,
    /// The size of the entry cache beyond which durable entries are evicted (contract C16); `u64::MAX` keeps all.
    pub cache_bytes_max: u64,
    /// The seed for randomized election timeouts.
    pub seed: u64,
}

impl Config {
    /// The settings of etcd with its default intervals: 10 ticks of 100 ms, a heartbeat each.
    ///
    /// Source: facts of etcd 3.7, `raft.Config` of the server.
    pub fn new(id: MemberId) -> Self {
        Self {
            id,
            election_ticks: 10,
            heartbeat_ticks: 1,
            has_pre_vote: true,
            checks_quorum: true,
            message_bytes_max: 1 << 20,
            applying_bytes_max: 1 << 20,
            uncommitted_bytes_max: u64::MAX,
            inflight: InflightLimits { messages: 512, bytes: 64 << 20 },
            cache_bytes_max: 64 << 20,
            seed: id.0,
        }
    }
}

/// What the disk held at the start.
#[derive(Clone, Debug)]
pub struct Restored {
    /// The last hard state in the log; the commit index already raised to the backend's consistent index.
    pub hard_state: HardState,
    /// Voters and learners.
    pub conf_state: ConfState,
    /// The entry before `entries`, from the newest valid snapshot record; (0, 0) if there is none.
    pub snapshot: (Term, LogIndex),
    /// Entries after the snapshot, without gaps.
    pub entries: Vec<Entry>,
    /// Entries up to here are reflected in the state machine.
    pub applied: LogIndex,
}

/// Why an input is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The log does not fit the hard state, the snapshot, the applied index, or what a leader says is committed. The
    /// member must stop: something that was acknowledged is lost.
    #[error("the Raft log is inconsistent with the hard state: {0}")]
    BrokenLog(String),
    /// The configuration is invalid or unsupported. The member must stop.
    #[error("invalid Raft configuration: {0}")]
    Configuration(String),
    /// There is no leader, or it cannot take proposals now.
    #[error("proposal dropped: no leader is accepting proposals")]
    NoLeader,
    /// Too much is proposed and not applied yet.
    #[error("proposal dropped: too many bytes are waiting to be applied")]
    TooMuchUncommitted,
    /// A message that no correct member would send.
    #[error("malformed message: {0}")]
    Malformed(&'static str),
    /// A response from a member outside of the configuration.
    #[error("response from {0}, which is not a member")]
    UnknownMember(MemberId),
}

impl Error {
    /// Whether the member cannot go on.
    pub fn is_fatal(&self) -> bool {
        matches!(self, Error::BrokenLog(_) | Error::Configuration(_))
    }
}

/// A member's role in its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Follows a leader or waits for one.
    Follower,
    /// Has requested pre-votes.
    PreCandidate,
    /// Asked for votes.
    Candidate,
    /// Leads its term.
    Leader,
}

/// Raft's current term, role, leader and indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status {
    /// Current term.
    pub term: Term,
    /// The member's role in this term.
    pub role: Role,
    /// Leader of the term, if known.
    pub leader: Option<MemberId>,
    /// Last entry known to be committed.
    pub commit: LogIndex,
    /// Last entry in the log, durable or not.
    pub last: LogIndex,
    /// The leader has committed an entry of its own term, so reads may be answered.
    pub has_committed_in_term: bool,
    /// The first entry of this leader's term; `u64::MAX` if this member does not lead.
    pub own_term_start: LogIndex,
    /// The target of a leadership transfer in progress.
    pub transferee: Option<MemberId>,
}

/// What must become durable together, in this order: snapshot, entries, hard state.
#[derive(Clone, Debug)]
pub struct Persist {
    /// The new hard state, if it changed.
    pub hard_state: Option<HardState>,
    /// A snapshot to put in place of log and state machine.
    pub snapshot: Option<Snapshot>,
    /// New entries. The first may replace one that was persisted before, with all after it.
    pub entries: Vec<Entry>,
    /// Whether an fsync must precede the completion. If not, at most the commit index has changed, which a crash may safely lose.
    pub must_sync: bool,
    /// To hand back when all of it is durable.
    pub completion: Completion,
}

/// Identifies a finished write. Pass completions to [`crate::Raft::persisted`] in the order of their [`Persist`]s.
#[derive(Clone, Debug)]
pub struct Completion {
    /// The term it was handed out in.
    pub(crate) term: Term,
    /// The last entry of the log, if any was not durable.
    pub(crate) last: Option<(Term, LogIndex)>,
    /// The snapshot in it.
    pub(crate) snapshot: Option<LogIndex>,
    /// The messages that may be sent only once the write is durable.
    pub(crate) messages: Vec<Message>,
}

impl Completion {
    /// The index of the snapshot that was to be put in place, if there was one.
    pub fn snapshot(&self) -> Option<LogIndex> {
        self.snapshot
    }

    /// The messages that may be sent only once the write is durable (contract C3).
    pub fn messages(&self) -> &[Message] {
        &self.messages
    }
}

/// A confirmed read index. The linearizable read may proceed once that index is applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadState {
    /// The index.
    pub index: LogIndex,
    /// As it was given to [`crate::Raft::read_index`].
    pub context: bytes::Bytes,
}

/// Entries to read back from disk (contract C16): answered by [`crate::Raft::entries_read`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskRead {
    /// The first one.
    pub from: LogIndex,
    /// The last one that may be wanted.
    pub until: LogIndex,
    /// Encoded bytes after which to stop; at least one entry.
    pub bytes_max: u64,
    /// The first index of each run of entries of one term among them, and the term; ascending. On disk there may also
    /// be entries of other terms, which were replaced.
    pub terms: Vec<(u64, u64)>,
}
