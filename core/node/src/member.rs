//! One member during one boot: its parts, and its inputs and outputs. `routing.rs` takes the inputs, and `pass.rs` runs the parts.
//!
//! This is the running member. It imports neither `recovery` nor `offline`.

pub(crate) mod applying;
pub(crate) mod carry_over;
pub(crate) mod durability;
mod inspection;
pub(crate) mod integrity;
pub(crate) mod internal;
pub(crate) mod leadership;
pub(crate) mod outbox;
mod pass;
pub(crate) mod peer_message;
pub(crate) mod peers;
pub(crate) mod queues;
pub(crate) mod replica;
pub(crate) mod requests;
mod routing;
pub(crate) mod supervisor;
pub(crate) mod timers;

use crate::config::{BootConfig, Links};
use crate::event::Event;
use crate::io::{Input, Output};
use crate::member::applying::apply_stage::ApplyStage;
use crate::member::applying::commit_age::CommitAge;
use crate::member::carry_over::CarryOver;
use crate::member::durability::log::LogStage;
use crate::member::durability::log_retention::LogRetention;
use crate::member::durability::persistence::Persistence;
use crate::member::durability::transfer::Transfers;
use crate::member::durability::wal_turn::WalTurn;
use crate::member::integrity::catch_up::CatchUp;
use crate::member::integrity::history::{HashRequest, History};
use crate::member::integrity::lost_log::{Loss, LostLog};
use crate::member::internal::alarms::OrphanedAlarms;
use crate::member::internal::auto_maintenance::AutoMaintenance;
use crate::member::internal::internal_proposals::InternalProposals;
use crate::member::internal::leases::PrimaryLessor;
use crate::member::internal::standby::Following;
use crate::member::leadership::failover::FastFailover;
use crate::member::leadership::priority::LeaderPriority;
use crate::member::leadership::slow_disk::SlowDisk;
use crate::member::leadership::ticker::Ticker;
use crate::member::replica::Replica;
use crate::member::requests::changes::ConfChanges;
use crate::member::requests::early_reads::Lookahead;
use crate::member::requests::proposals::Proposals;
use crate::member::requests::publisher::Publisher;
use crate::member::requests::reads::Reads;
use crate::member::requests::write_batch::WriteBatch;
use crate::member::supervisor::Ending;
use raft::Raft;
use stdx::Instant;
use types::MemberId;

/// Bytes proposed and not yet applied at which proposals are rejected (contract C7).
pub(crate) const UNAPPLIED_BYTES_MAX: u64 = 256 << 20;

/// A running member: the state machine that joins Raft, the WAL stage and the apply stage.
///
/// Each part owns its state and borrows the replica while it runs. Their invariants are asserted before anything is published or
/// acknowledged.
pub struct Node {
    replica: Replica,
    ticker: Ticker,
    commit_age: std::sync::OnceLock<CommitAge>,
    persistence: Persistence,
    write_batch: WriteBatch,
    proposals: Proposals,
    changes: ConfChanges,
    internal: InternalProposals,
    maintenance: Option<AutoMaintenance>,
    reads: Reads,
    catch_up: CatchUp,
    history: History,
    lookahead: Option<Lookahead>,
    primary_lessor: PrimaryLessor,
    transfers: Transfers,
    retention: Option<LogRetention>,
    publisher: Publisher,
    failover: FastFailover,
    slow_disk: SlowDisk,
    priority: Option<LeaderPriority>,
    pub(crate) following: Following,
    lost_log: Option<LostLog>,
    /// [`Output::Ready`] has been queued.
    has_told_ready: bool,
}

/// The state machines that boot has restored.
pub(crate) struct Stages {
    pub raft: Raft,
    pub log: LogStage,
    pub apply: ApplyStage,
    pub orphaned_alarms: OrphanedAlarms,
    pub history: History,
}

impl Node {
    pub(crate) fn new(config: &BootConfig, links: &Links, own: MemberId, stages: Stages) -> Self {
        let Stages { mut raft, log, mut apply, orphaned_alarms, history } = stages;
        raft.enable_pipelining();
        if let Some(receipts) = links.receipts.clone() {
            apply.applier_mut().report_to(receipts);
        }
        if let Some((responses, _)) = &links.offload {
            apply.defer_responses(responses.clone());
        }
        let mut replica = Replica::new(config.clone(), own, raft, apply);
        if let Some(bytes_max) = config.raft_cache_bytes_max {
            replica.resize_raft_cache(bytes_max);
        }
        let mut internal = InternalProposals::new(config);
        internal.orphaned_alarms = orphaned_alarms;
        let persistence = Persistence::new(log);
        let disk = persistence.disk();
        let files = persistence.files();
        let mut write_batch = WriteBatch::new(config.batch_interval.is_some());
        let mut reads = Reads::default();
        write_batch.batcher.configure(config);
        reads.batcher.configure(config);
        Self {
            commit_age: std::sync::OnceLock::new(),
            ticker: Ticker::new(&config.timing),
            internal,
            persistence,
            write_batch,
            proposals: Proposals::default(),
            changes: ConfChanges::default(),
            maintenance: config
                .auto_maintenance
                .then(|| AutoMaintenance::new(disk.clone(), files.snap_dir.clone(), &replica)),
            reads,
            catch_up: CatchUp::default(),
            history,
            lookahead: links.offload.as_ref().map(|(_, reads)| Lookahead::new(reads.clone())),
            primary_lessor: PrimaryLessor::default(),
            transfers: Transfers::default(),
            publisher: Publisher::default(),
            failover: FastFailover::default(),
            slow_disk: SlowDisk::new(config.slow_disk_transfer),
            priority: (config.leader_priority != 0).then(|| {
                let path = files.snap_dir.with_file_name(vfs::PrivateFile::LeaderPriority.name());
                LeaderPriority::new(config.leader_priority, disk.clone(), path)
            }),
            retention: config.catch_up.map(|limits| LogRetention::new(limits, disk, files, &replica)),
            following: Following::default(),
            lost_log: None,
            has_told_ready: false,
            replica,
        }
    }

    /// Makes the member recover its Raft log before it votes. Call it before the first input.
    pub(crate) fn recover_from(&mut self, loss: Loss) {
        let mut lost_log = LostLog::begin(&mut self.replica, loss);
        lost_log.add_entropy(self.replica.config.entropy);
        self.lost_log = Some(lost_log);
    }

    pub(crate) fn take_hash_request(&mut self) -> Option<HashRequest> {
        self.history.take_request()
    }

    /// Takes the WAL's next turn. Call it when [`Node::poll_output`] returns `None`.
    pub(crate) fn lend_wal_turn(&mut self) -> Option<WalTurn> {
        if self.replica.is_over() { None } else { self.persistence.lend_turn() }
    }

    /// Takes an input. Several inputs may be handed over before the outputs are polled: they become one batch.
    pub(crate) fn handle(&mut self, input: Input) {
        // A turn holds the WAL's locks, so even a member that has ended keeps it.
        if self.replica.is_over() && !matches!(input, Input::WalTurn(_)) {
            return;
        }
        self.replica.outbox.input_arrived();
        if matches!(input, Input::Stop) {
            self.release_write_batch();
        }
        if let Some(input) = self.write_batch.hold(&self.replica, input) {
            self.route(input);
        }
    }

    fn release_write_batch(&mut self) {
        for proposal in self.write_batch.take_all() {
            self.route(proposal);
        }
    }

    /// Works until nothing more can be done without an input, then returns the outputs one by one. Once there are none, the
    /// supervisor tells whether the member has ended.
    pub(crate) fn poll_output(&mut self, now: Instant) -> Option<Output> {
        if let Some(message) = self.history.compared_snapshot(&mut self.replica) {
            self.handle(Input::Snapshot(Box::new(message)));
            self.history.forget_snapshot();
        }
        if !self.has_output() && !self.replica.is_over() {
            let wal = self.persistence.load(now);
            self.ticker.tick_if_due(&mut self.replica, wal, self.slow_disk.is_silent(), now);
            self.work(now);
        }
        if self.supervisor().state().ending() == Some(Ending::Fenced) {
            self.publisher.fenced(&mut self.replica);
        }
        self.replica.outbox.pop()
    }

    fn has_output(&self) -> bool {
        !self.replica.outbox.is_empty() || self.persistence.offers_turn()
    }

    /// Takes an event for the server log. Only the newest are kept.
    pub(crate) fn poll_event(&mut self) -> Option<Event> {
        let Replica { raft, apply, events, .. } = &mut self.replica;
        raft.poll_event()
            .map(Event::Raft)
            .or_else(|| apply.applied_events.as_mut()?.pop())
            .or_else(|| apply.events.pop())
            .or_else(|| events.pop())
    }

    pub(crate) fn record(&mut self, event: Event) {
        self.replica.events.push(event);
    }

    /// Ends the member and closes its files.
    pub fn into_carry_over(self) -> CarryOver {
        CarryOver::take(self.replica, self.internal, self.publisher)
    }

    pub(crate) fn inherit(&mut self, carry_over: CarryOver) {
        carry_over.restore(&mut self.replica, &mut self.internal, &mut self.publisher);
    }
}
