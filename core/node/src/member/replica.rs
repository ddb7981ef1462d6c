//! The state that all parts of a member share: Raft, the state machine, the supervisor and the timers.

use crate::config::BootConfig;
use crate::error::Fatal;
use crate::event::Events;
use crate::io::Failure;
use crate::member::UNAPPLIED_BYTES_MAX;
use crate::member::applying::apply_stage::ApplyStage;
use crate::member::durability::log::LogTask;
use crate::member::integrity::history::task::Compared;
use crate::member::internal::marker_guard::MarkerGuard;
use crate::member::leadership::ack_times::AckTimes;
use crate::member::leadership::handover::Handover;
use crate::member::outbox::Outbox;
use crate::member::peers::Peers;
use crate::member::supervisor::{Bar, Evidence, Supervisor};
use crate::member::timers::Timers;
use bytes::Bytes;
use membership::Cluster;
use prost::Message;
use proto::etcdserverpb::{InternalRaftRequest, RequestHeader};
use proto::raftpb::{ConfChange, EntryType, MessageType};
use raft::{Raft, Role, Status};
use stdx::Instant;
use types::{LogIndex, MemberId, RequestId, RequestIds, Voters};

/// Entries committed and not applied at which proposals are rejected, as in etcd.
const BACKLOG_ENTRIES_MAX: u64 = 5000;
/// The lowest value to which a small memory limit can reduce the limit on uncommitted bytes.
const UNCOMMITTED_BYTES_MIN: u64 = 16 << 20;

/// Invariant: consistent index ≤ applied index ≤ commit index ≤ last index.
pub(crate) struct Replica {
    pub config: BootConfig,
    pub own: MemberId,
    pub ids: RequestIds,
    pub raft: Raft,
    pub apply: ApplyStage,
    pub outbox: Outbox,
    /// For the WAL stage, before its next batch.
    pub log_tasks: Vec<LogTask>,
    /// Its last comparison of a received snapshot.
    pub compared_snapshot: Option<Compared>,
    pub events: Events,
    /// The connected peers, and since when.
    pub connections: Vec<(MemberId, Instant)>,
    pub peers: Peers,
    pub ack_times: AckTimes,
    pub handover: Handover,
    pub supervisor: Supervisor,
    pub timers: Timers,
    pub marker_guard: MarkerGuard,
    /// The backend had this member's removal at boot.
    pub has_booted_removed: bool,
}

impl Replica {
    pub fn new(config: BootConfig, own: MemberId, raft: Raft, apply: ApplyStage) -> Self {
        Self {
            has_booted_removed: apply.applier().cluster().is_removed(own),
            ids: RequestIds::new(own, config.now_ms),
            config,
            own,
            raft,
            apply,
            outbox: Outbox::default(),
            log_tasks: Vec::new(),
            compared_snapshot: None,
            events: Events::default(),
            connections: Vec::new(),
            peers: Peers::default(),
            ack_times: AckTimes::default(),
            handover: Handover::default(),
            supervisor: Supervisor::new(false),
            timers: Timers::default(),
            marker_guard: MarkerGuard::default(),
        }
    }

    pub fn is_stopping(&self) -> bool {
        !self.supervisor.state().takes_proposals()
    }

    pub fn ignores_peers(&self) -> bool {
        !self.supervisor.state().hears_peers()
    }

    /// Whether nothing more may be written or sent.
    pub fn is_over(&self) -> bool {
        self.supervisor.state().ending().is_some()
    }

    /// Stops the member with a fatal error.
    pub fn halt(&mut self, error: impl Into<Fatal>) {
        self.supervisor.report(Evidence::Failed(error.into()));
    }

    /// See [`BootConfig::raft_cache_bytes_max`].
    pub fn resize_raft_cache(&mut self, bytes_max: u64) {
        self.apply.wal_budget.limit_replay(bytes_max.saturating_mul(4));
        // An entry outlives its client's timeout and memory reservation, so uncommitted entries need their own limit.
        let uncommitted = bytes_max.saturating_mul(8).clamp(UNCOMMITTED_BYTES_MIN, UNAPPLIED_BYTES_MAX);
        self.raft.set_memory_limits(bytes_max.min(raft::Config::new(self.own).cache_bytes_max), uncommitted);
    }

    pub fn applied(&self) -> LogIndex {
        self.apply.applier().applied().0
    }

    pub fn cluster(&self) -> &Cluster {
        self.apply.applier().cluster()
    }

    /// The voters of the applied membership. Those that are known to recover a lost Raft log abstain, including this member.
    pub fn voters(&self) -> Voters {
        self.cluster().voter_set().abstaining(|id| {
            if id == self.own {
                self.supervisor.state().is_recovering()
            } else {
                self.peers.is_recovering(id)
            }
        })
    }

    /// Whether this member is the sole voter, and has no learner either.
    pub fn is_alone(&self) -> bool {
        self.raft.is_sole_voter() && self.cluster().members().len() <= 1
    }

    /// Whether this member leads and has applied all entries of earlier terms.
    pub fn is_established_leader(&self, status: &Status) -> bool {
        status.role == Role::Leader && self.applied() >= status.own_term_start
    }

    /// Whether this member is an established leader that may propose changes of its own. A standby leaves those to its primary, and a
    /// sealed primary changes nothing.
    pub fn is_in_charge(&self, status: &Status) -> bool {
        let applier = self.apply.applier();
        self.is_established_leader(status) && !applier.is_standby() && !applier.is_sealed()
    }

    pub fn connected_since(&self, peer: MemberId) -> Option<Instant> {
        self.connections.iter().find(|(id, _)| *id == peer).map(|(_, since)| *since)
    }

    /// Hands a peer's message to Raft. An invalid message is dropped, unless it shows that the Raft log is corrupt.
    pub fn step(&mut self, message: proto::raftpb::Message) {
        let bar = Bar::lost_entries(&message);
        if message.r#type() == MessageType::MsgApp && message.commit > self.raft.status().last.0 {
            self.apply.catches_up_to(LogIndex(message.commit));
        }
        if message.r#type() == MessageType::MsgProp {
            let entries =
                message.entries.iter().map(|it| (it.r#type(), it.data.as_deref().unwrap_or_default()));
            if self.mark_releases_before(entries).is_err() {
                // Raft would drop the proposal too.
                return;
            }
        }
        let is_from_go =
            message.r#type() == MessageType::MsgApp && !self.peers.announces(MemberId(message.from));
        match if is_from_go { self.raft.step_from_go(message) } else { self.raft.step(message) } {
            Err(error @ raft::Error::BrokenLog(_)) => {
                self.supervisor.report(Evidence::Barred(bar, error.to_string()));
            }
            Err(error) if error.is_fatal() => self.halt(error),
            _ => {}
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
        self.mark_releases_before([(EntryType::EntryNormal, &data[..])].into_iter())?;
        self.raft.propose(data).map_err(|error| Failure::from(&error))
    }

    pub fn propose_change(&mut self, change: &ConfChange) -> Result<(), Failure> {
        self.mark_releases_before([(EntryType::EntryConfChange, &[][..])].into_iter())?;
        self.raft.propose_conf_change(change).map_err(|error| Failure::from(&error))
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
        let data = self.encode(id, request);
        self.mark_releases_before([(EntryType::EntryNormal, &data[..])].into_iter())?;
        self.raft.propose_as_leader(status.term, data).map_err(|error| Failure::from(&error))
    }

    /// Encodes an internal proposal. It runs as root, as in etcd, so that a lease can expire whichever keys it has.
    pub fn encode(&self, id: RequestId, request: InternalRaftRequest) -> Bytes {
        let auth = self.apply.applier().auth();
        let (username, auth_revision) = if auth.is_enabled() {
            (apply::auth::ROOT.to_owned(), auth.revision())
        } else {
            Default::default()
        };
        let header = RequestHeader { id: id.0, username, auth_revision };
        let is_expiry = request.lease_revoke.is_some();
        let data = InternalRaftRequest { header: Some(header), ..request }.encode_to_vec();
        if is_expiry { apply::Revocation::Expired.mark(&data) } else { data.into() }
    }

    pub fn assert_invariants(&self, status: &Status) {
        let (consistent, applied) = (self.apply.applier().durable_index(), self.applied());
        assert!(
            self.apply.last_snapshot() <= consistent,
            "C2: a snapshot is recorded after the backend has reached it"
        );
        assert!(consistent <= applied, "the backend holds only applied entries");
        assert!(applied <= status.commit, "only committed entries are applied");
        assert!(status.commit <= status.last, "committed entries are in the Raft log");
    }
}
