//! The state that every job of a member works on: Raft, the state machine, and the phase of the member.

use crate::member::applying::apply_stage::ApplyStage;
use crate::member::event::Events;
use crate::member::io::{Failure, Settings};
use crate::member::leadership::priority::Priorities;
use crate::member::outbox::Outbox;
use bytes::Bytes;
use membership::Cluster;
use prost::Message;
use proto::etcdserverpb::{InternalRaftRequest, RequestHeader};
use proto::raftpb::MessageType;
use raft::{Raft, Role, Status};
use types::{LogIndex, MemberId, RequestId, RequestIds};

/// Entries committed and not applied at which proposals are rejected, as in etcd.
const BACKLOG_ENTRIES_MAX: u64 = 5000;

/// From boot to the end. A member may skip phases, and never returns to one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Starting,
    Running,
    /// Proposals are rejected; a leader transfers its leadership.
    Stopping,
    /// Peers are ignored; what is committed is applied and written to the backend.
    Draining,
    /// The WAL is being closed.
    Closing,
    Ended,
}

/// Why a member halts and must not vote under its ID again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Bar {
    /// The WAL lacks entries which the member had acknowledged, as a leader's heartbeat may have shown.
    LostEntries(Option<LostEntry>),
    /// Its history differs from the quorum's; the finding in words.
    Diverged(String),
}

impl Bar {
    pub const DIVERGED_REMEDY: &str = "the data directory is kept; replace the member (etcdctl member replace, or \
        --auto-rejoin), or continue from this member's data with --force-new-cluster and replace the others";

    /// What a broken Raft log means, if `message` has shown it.
    pub fn lost_entries(message: &proto::raftpb::Message) -> Self {
        let entry = LostEntry { leader: MemberId(message.from), term: message.term, index: message.commit };
        Self::LostEntries((message.r#type() == MessageType::MsgHeartbeat).then_some(entry))
    }
}

/// `leader` had committed entry `index` by `term`, and knew that this member had it too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LostEntry {
    pub leader: MemberId,
    pub term: u64,
    pub index: u64,
}

/// Invariant: consistent index ≤ applied index ≤ commit index ≤ last index.
pub(crate) struct Replica {
    pub settings: Settings,
    pub ids: RequestIds,
    pub raft: Raft,
    pub apply: ApplyStage,
    pub outbox: Outbox,
    pub events: Events,
    /// The connected peers, and since when.
    pub connections: Vec<(MemberId, u64)>,
    pub priorities: Priorities,
    pub bar: Option<Bar>,
    phase: Phase,
}

impl Replica {
    pub fn new(settings: Settings, ids: RequestIds, raft: Raft, apply: ApplyStage) -> Self {
        let (outbox, connections) = (Outbox::default(), Vec::new());
        Self {
            settings,
            ids,
            raft,
            apply,
            outbox,
            events: Events::default(),
            connections,
            priorities: Priorities::default(),
            bar: None,
            phase: Phase::Starting,
        }
    }

    pub fn phase(&self) -> Phase {
        self.phase
    }

    pub fn enter(&mut self, phase: Phase) {
        assert!(phase >= self.phase, "a member does not return from {:?} to {phase:?}", self.phase);
        self.phase = phase;
    }

    pub fn is_stopping(&self) -> bool {
        self.phase >= Phase::Stopping
    }

    pub fn ignores_peers(&self) -> bool {
        self.phase >= Phase::Draining
    }

    /// Whether nothing more may be written or sent.
    pub fn is_over(&self) -> bool {
        self.phase == Phase::Ended || self.outbox.is_halting()
    }

    pub fn applied(&self) -> LogIndex {
        self.apply.applier().applied().0
    }

    pub fn cluster(&self) -> &Cluster {
        self.apply.applier().cluster()
    }

    /// Whether this member leads and has applied all entries of earlier terms.
    pub fn is_established_leader(&self, status: &Status) -> bool {
        status.role == Role::Leader && self.applied() >= status.own_term_start
    }

    /// The same, and it decides by itself what changes its state: a standby leaves that to the primary.
    pub fn is_in_charge(&self, status: &Status) -> bool {
        self.is_established_leader(status) && !self.apply.applier().is_standby()
    }

    pub fn connected_since(&self, peer: MemberId) -> Option<u64> {
        self.connections.iter().find(|(id, _)| *id == peer).map(|(_, since)| *since)
    }

    /// Hands a peer's message to Raft. An invalid message is dropped, unless it shows that the Raft log is corrupt.
    pub fn step(&mut self, message: proto::raftpb::Message) {
        let bar = Bar::lost_entries(&message);
        if message.r#type() == MessageType::MsgApp && message.commit > self.raft.status().last.0 {
            self.apply.catches_up_to(LogIndex(message.commit));
        }
        if let Err(error) = self.raft.step(message)
            && error.is_fatal()
        {
            if matches!(error, raft::Error::BrokenLog(_)) {
                self.bar.get_or_insert(bar);
            }
            self.outbox.halt(error.to_string());
        }
    }

    pub fn may_propose(&self) -> Result<(), Failure> {
        if self.is_stopping() {
            Err(Failure::Stopped)
        } else if self.raft.status().commit.0 - self.applied().0 > BACKLOG_ENTRIES_MAX {
            Err(Failure::TooManyRequests)
        } else {
            Ok(())
        }
    }

    pub fn propose_data(&mut self, data: Bytes) -> Result<(), Failure> {
        self.raft.propose(data).map_err(|error| Failure::from(&error))
    }

    /// Proposes a request of the member's own, through any leader.
    pub fn propose_own(&mut self, request: InternalRaftRequest) -> Result<(), Failure> {
        let id = self.ids.next_id();
        self.propose_data(self.encode(id, request))
    }

    /// Proposes what only the leader of this term may decide (contract C15).
    pub fn propose_as_leader(
        &mut self,
        status: &Status,
        id: RequestId,
        request: InternalRaftRequest,
    ) -> Result<(), Failure> {
        let proposed = self.raft.propose_as_leader(status.term, self.encode(id, request));
        proposed.map_err(|error| Failure::from(&error))
    }

    /// An entry of the member's own. It runs as root, as in etcd, so that a lease expires whatever keys it has.
    pub fn encode(&self, id: RequestId, request: InternalRaftRequest) -> Bytes {
        let auth = self.apply.applier().auth();
        let (username, auth_revision) =
            if auth.is_enabled() { (auth::ROOT.to_owned(), auth.revision()) } else { Default::default() };
        let header = RequestHeader { id: id.0, username, auth_revision };
        InternalRaftRequest { header: Some(header), ..request }.encode_to_vec().into()
    }

    pub fn assert_invariants(&self, status: &Status) {
        let (consistent, applied) = (self.apply.applier().durable_index(), self.applied());
        assert!(consistent <= applied, "the backend holds only applied entries");
        assert!(applied <= status.commit, "only committed entries are applied");
        assert!(status.commit <= status.last, "committed entries are in the Raft log");
    }
}
