//! One member: routes inputs to its parts, and runs them in order.
//!
//! This is the running member. It imports neither `recovery` nor `offline`.

pub(crate) mod applying;
pub(crate) mod carry_over;
pub(crate) mod durability;
pub(crate) mod integrity;
pub(crate) mod internal;
pub(crate) mod leadership;
pub(crate) mod outbox;
pub(crate) mod peer_message;
pub(crate) mod peers;
pub(crate) mod queues;
pub(crate) mod replica;
pub(crate) mod requests;
mod routing;
pub(crate) mod supervisor;
pub(crate) mod timers;

use crate::config::{BootConfig, Links};
use crate::error::Fatal;
use crate::event::Event;
use crate::io::{Failure, Input, Output};
use crate::member::applying::apply_stage::ApplyStage;
use crate::member::applying::commit_age::CommitAge;
use crate::member::carry_over::CarryOver;
use crate::member::durability::log::{LogStage, LogTask};
use crate::member::durability::log_retention::LogRetention;
use crate::member::durability::persistence::Persistence;
use crate::member::durability::transfer::Transfers;
use crate::member::durability::wal_turn::WalTurn;
use crate::member::integrity::catch_up::CatchUp;
use crate::member::integrity::history::{HashRequest, History};
use crate::member::integrity::lost_log::{Loss, LostLog};
use crate::member::integrity::scrub::{ScrubPace, Scrubber};
use crate::member::internal::alarms::OrphanedAlarms;
use crate::member::internal::auto_maintenance::AutoMaintenance;
use crate::member::internal::internal_proposals::InternalProposals;
use crate::member::internal::leases::PrimaryLessor;
use crate::member::internal::standby::Following;
use crate::member::leadership::arbiter;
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
use crate::member::supervisor::{Defect, Ending, Evidence, State, Supervisor, shutdown};
use crate::member::timers::Timer;
use auth::Tokens;
use lease::Lessor;
use proto::raftpb::Entry;
use raft::{Raft, Status};
use std::sync::Arc;
use types::{LogIndex, MemberId, RequestId, RequestIds};

/// Bytes proposed and not yet applied at which proposals are rejected (contract C7).
pub(crate) const UNAPPLIED_BYTES_MAX: u64 = 256 << 20;

/// A running member: the state machine that joins Raft, the WAL stage and the apply stage.
///
/// Each part owns its state and borrows the replica while it runs. Their invariants are asserted before anything is published or
/// acknowledged.
pub struct Member {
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

impl Member {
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

    /// While it recovers a lost Raft log: the cluster's members, which its own state may not list yet.
    pub(crate) fn recovers_among(&self) -> Option<&[membership::Member]> {
        self.lost_log.as_ref().map(LostLog::members)
    }

    /// Whether its Raft log holds only the bootstrap entries of a cluster with several members.
    pub(crate) fn is_empty_founder(&self) -> bool {
        let (raft, last) = (&self.replica.raft, self.status().last);
        last.0 > 1
            && raft.term_of(last) == Some(types::Term(internal::alarms::FIRST_TERM))
            && !self.has_snapshot()
    }

    /// Whether its WAL records a snapshot, as that of a restored member does from the beginning.
    pub(crate) fn has_snapshot(&self) -> bool {
        self.replica.apply.last_snapshot() > LogIndex(0)
    }

    /// Whether it has applied all that was committed before this boot.
    pub fn has_caught_up(&self) -> bool {
        self.catch_up.reached(&self.replica).is_some()
    }

    pub(crate) fn take_hash_request(&mut self) -> Option<HashRequest> {
        self.history.take_request()
    }

    /// Takes the WAL's next turn. Call it when [`Member::poll_output`] returns `None`.
    pub(crate) fn lend_wal_turn(&mut self) -> Option<WalTurn> {
        if self.replica.is_over() { None } else { self.persistence.lend_turn() }
    }

    pub(crate) fn supervisor(&self) -> &Supervisor {
        &self.replica.supervisor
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
    pub(crate) fn poll_output(&mut self, now: u64) -> Option<Output> {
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

    /// Takes the entry that needed the most work among those applied since the last call: the one to name if apply was slow.
    /// With it comes the entry's error or the bytes of the response that apply has built, without
    /// its header.
    pub fn take_costliest(&mut self) -> Option<(Entry, Result<usize, apply::Refusal>)> {
        self.replica.apply.take_costliest()
    }

    pub(crate) fn record(&mut self, event: Event) {
        self.replica.events.push(event);
    }

    /// The source of request IDs; the shell takes its own share by cloning ranges, the simulator draws here.
    pub fn request_ids(&mut self) -> &mut RequestIds {
        &mut self.replica.ids
    }

    /// Whether a ReadIndex round is in flight. Later reads join the next round.
    pub fn is_asking_for_reads(&self) -> bool {
        self.reads.is_asking()
    }

    /// The corruption found in the backend. The member then ends and needs a [`crate::Repair`]
    /// before its next boot.
    pub fn corruption(&self) -> Option<&bolt::Error> {
        match self.supervisor().defect() {
            Some(Defect::Corrupt(cause)) => Some(cause),
            _ => self.applier().file().root.corruption(),
        }
    }

    pub(crate) fn id(&self) -> MemberId {
        self.replica.own
    }

    /// The background scrub of this boot's files. Send [`Input::Wake`] when it finds corruption.
    pub fn scrubber(&self, pace: ScrubPace, now: u64) -> Scrubber {
        Scrubber::new(self.persistence.files(), pace, now)
    }

    /// The writer of the index file, for this boot. Send [`Input::Wake`] when it finds corruption.
    pub fn index_writer(&self, policy: bolt::IndexPolicy) -> bolt::IndexWriter {
        durability::index_file::writer(
            self.persistence.stage().expendable.plain_disk(),
            &self.persistence.files().snap_dir,
            policy,
        )
    }

    /// The last entry that may have been committed seconds before this member applied it.
    ///
    /// Knowing that takes ReadIndex requests, which the member sends from the first call on.
    pub fn late_until(&self) -> LogIndex {
        self.commit_age.get_or_init(|| CommitAge::new(&self.replica)).late_until()
    }

    /// Its WAL, until the next boot.
    pub fn wal(&self) -> crate::LiveWal {
        crate::LiveWal(self.persistence.files())
    }

    /// Raft's current status.
    pub fn status(&self) -> Status {
        self.replica.raft.status()
    }

    /// Raft, for checks.
    pub fn raft(&self) -> &Raft {
        &self.replica.raft
    }

    /// The state machine, for checks.
    pub fn applier(&self) -> &apply::Applier {
        self.replica.apply.applier()
    }

    /// The deadlines of leases, for the threads that serve keep-alives.
    pub fn lessor(&self) -> &Arc<Lessor> {
        self.replica.apply.lessor()
    }

    /// The simple tokens, for the threads that authenticate requests.
    pub fn tokens(&self) -> &Arc<Tokens> {
        self.replica.apply.tokens()
    }

    /// Ends the member and closes its files.
    pub fn into_carry_over(self) -> CarryOver {
        CarryOver::take(self.replica, self.internal, self.publisher)
    }

    pub(crate) fn apply_stage(&self) -> &ApplyStage {
        &self.replica.apply
    }

    pub(crate) fn inherit(&mut self, carry_over: CarryOver) {
        carry_over.restore(&mut self.replica, &mut self.internal, &mut self.publisher);
    }

    /// Runs the parts until there is an output or nothing to do. Replies go out before the next fsync is requested, so that a driver that
    /// blocks in the fsync does not delay them.
    fn work(&mut self, now: u64) {
        loop {
            self.quarantine_if_corrupt();
            if self.supervisor().state().is_quarantined() {
                return self.wind_down(now);
            }
            self.feed_raft(now);
            let has_news = self.take_from_raft(now);
            // Followers learn the commit index first, so that all members apply at the same time.
            if !self.replica.outbox.is_empty() && self.replica.apply.has_entries() {
                return;
            }
            let before = self.replica.applied();
            let applied = self.run_apply(now);
            // Raft hands out more entries once earlier ones are applied.
            let has_news = has_news || self.replica.applied() > before;
            self.quarantine_if_corrupt();
            if self.supervisor().state().is_quarantined() {
                continue;
            }
            if let Err(reason) = applied {
                return self.replica.halt(reason);
            }
            self.primary_lessor.follow_leadership(&mut self.replica, now);
            self.gather_evidence(now);
            if self.replica.is_over() {
                return;
            }
            self.finish_pass(now);
            shutdown::leave_if_removed(&mut self.replica, now);
            let has_news = self.persistence.advance(&mut self.replica, now) || has_news;
            if self.following.ends_for_base(&self.replica, self.persistence.is_idle()) {
                self.replica.supervisor.report(Evidence::BaseReady);
            }
            if self.replica.is_over() || !has_news || self.has_output() {
                return;
            }
        }
    }

    /// Reports a corrupt backend to the supervisor. Any thread may have set the corruption mark.
    fn quarantine_if_corrupt(&mut self) {
        if let Some(cause) = self.applier().file().root.corruption().cloned() {
            self.replica.supervisor.report(Evidence::BackendUnusable(Defect::Corrupt(cause)));
        }
    }

    /// Lets log recovery, history comparison and shutdown report to the supervisor, based on what this pass has applied.
    fn gather_evidence(&mut self, now: u64) {
        let replica = &mut self.replica;
        if let Some(task) =
            self.lost_log.as_mut().and_then(|lost_log| lost_log.advance(replica, &self.internal, now))
        {
            self.persistence.submit(replica, task);
        }
        self.lost_log.take_if(|_| !replica.supervisor.state().is_recovering());
        let caught_up = self.catch_up.reached(replica);
        self.history.advance(replica, caught_up, now);
        shutdown::hand_over(replica, now);
    }

    /// Runs only Raft and the WAL, until a quarantined member can end.
    fn wind_down(&mut self, now: u64) {
        self.lessor().demote();
        self.release_write_batch();
        shutdown::hand_over(&mut self.replica, now);
        self.proposals.propose_parked(&mut self.replica, now);
        loop {
            self.replica.raft.flush();
            self.take_from_raft(now);
            if !self.persistence.advance(&mut self.replica, now) {
                break;
            }
        }
        if self.persistence.is_idle() {
            self.replica.supervisor.report(Evidence::WalClosed);
        }
        if !self.replica.is_over() {
            self.replica.outbox.wake_at(self.replica.timers.next(now));
        }
    }

    fn feed_raft(&mut self, now: u64) {
        self.write_batch.take_due(now).into_iter().for_each(|proposal| self.route(proposal));
        let replica = &mut self.replica;
        arbiter::follow_supervisor(replica);
        replica.exchange_status(self.lost_log.as_ref(), now);
        self.proposals.propose_parked(replica, now);
        self.following.propose_due(replica);
        self.changes.propose_changes(replica, &self.proposals, &self.history, now);
        self.proposals.forget_old_withdrawals();
        self.internal.propose_due(replica, &mut self.primary_lessor, now);
        if let Some(maintenance) = &mut self.maintenance {
            maintenance.check_if_due(replica, now);
        }
        if !replica.supervisor.state().may_lead() {
            self.reads.take_all().into_iter().for_each(|id| replica.outbox.fail(id, Failure::NoLeader));
        }
        self.reads.request_index(replica, now);
        self.catch_up.ask(replica, now);
        self.commit_age.get_mut().into_iter().for_each(|age| age.probe(replica, now));
        self.history.recheck().into_iter().for_each(|recheck| recheck.ask(replica, now));
        self.write_batch.time_round(&replica.raft.status(), now);
        let fsync_ns = self.persistence.waited_ns(now);
        self.slow_disk.check(replica, fsync_ns, now);
        if let Some(priority) = &mut self.priority {
            priority.advance(replica, self.persistence.load(now), fsync_ns, now);
        }
        // A follower's watchers wait for every commit index, so none is left to the next append.
        replica.raft.flush();
    }

    /// Routes Raft's messages, committed entries, WAL work and read indexes. Returns whether there were any.
    fn take_from_raft(&mut self, now: u64) -> bool {
        let replica = &mut self.replica;
        let mut messages = replica.raft.take_messages();
        self.slow_disk.withhold(replica, &mut messages);
        self.lost_log.iter().for_each(|lost_log| lost_log.withhold(&mut messages));
        let mut has_news = !messages.is_empty();
        self.transfers.send(replica, messages);
        // This precedes the WAL work, because Raft may request here that the entries be read back from the WAL.
        let committed = replica.raft.take_committed();
        has_news |= !committed.is_empty();
        self.persistence.note_committed(&committed);
        replica.apply.take(committed);
        has_news |= self.persistence.take_from_raft(replica, &mut self.transfers, now);
        for state in self.replica.raft.take_reads() {
            has_news = true;
            self.take_read_index(&state);
        }
        has_news
    }

    fn take_read_index(&mut self, state: &raft::ReadState) {
        let replica = &mut self.replica;
        let floor = self.reads.floor_of(state).or_else(|| self.catch_up.floor_of(state));
        if floor.is_some_and(|floor| !self.history.accepts_read_index(replica, state, floor)) {
            return;
        }
        if let Some(begun_at) = self.reads.answered(state) {
            self.primary_lessor.reads_confirmed(replica, begun_at);
        } else if !self.catch_up.take(state)
            && !self.history.recheck().is_some_and(|it| it.take(state))
            && !self.commit_age.get_mut().is_some_and(|it| it.take(state))
        {
            replica.events.push(Event::ReadIndexOutdated(requests::reads::id_of(&state.context)));
        }
    }

    fn run_apply(&mut self, now: u64) -> Result<(), Fatal> {
        let replica = &mut self.replica;
        // The backend has had its last commit.
        if replica.supervisor.state() >= State::Closing {
            return Ok(());
        }
        // Once a removal is published, the transport sends nothing more to that member, which would not learn of its commit.
        if replica.outbox.holds_messages() {
            return Ok(());
        }
        let mut replies = replica.apply.run(now)?;
        self.internal.take_own_reply(replica, now, &mut replies);
        replica.outbox.reply(replies);
        for change in replica.apply.take_changes() {
            replica.raft.apply_conf_change(&change)?;
            let is_own = change.id.is_some_and(|id| RequestId(id).may_be_of(replica.own));
            if is_own && change.node_id != 0 {
                let (kind, member) = (change.r#type(), MemberId(change.node_id));
                replica.events.push(Event::ConfChangeApplied { kind, member });
            }
        }
        replica.raft.applied(replica.applied());
        self.proposals.forwarded.fail_lost(replica);
        self.retention.iter_mut().for_each(|retention| retention.check_if_due(replica, now));
        replica.apply.tick(now);
        self.transfers.send_snapshots(replica, now);
        self.history.check_snapshot(replica, |replica| !self.internal.markers.holds_up_apply(replica));
        // Yield after each step, so that inputs do not wait for a whole compaction or a very large entry.
        if !replica.outbox.has_yielded() {
            let is_compacting = replica.apply.step_compaction(now);
            let is_held_up = replica.apply.is_held_up() || self.internal.markers.holds_up_apply(replica);
            if is_compacting || replica.apply.has_entries() && !is_held_up {
                replica.outbox.yield_to_inputs();
            }
        }
        if matches!(replica.supervisor.state(), State::HandingOver | State::Draining) {
            replica.apply.cut_rest();
        }
        for task in replica.apply.take_tasks(replica.raft.durable_index()) {
            replica.outbox.push(Output::Backend(task));
        }
        if !self.persistence.stage().has_queued_snapshot()
            && let Some((snapshot, checkpoint)) = replica.apply.take_snapshot()
        {
            let mut hard_state = replica.raft.hard_state_of_log();
            hard_state.commit = hard_state.commit.max(snapshot.metadata.index);
            let index = LogIndex(snapshot.metadata.index);
            let until = self.transfers.superfluous_until(replica, index, now);
            replica.apply.wal_budget.released(until, now);
            let until =
                self.retention.as_mut().map_or(until, |it| it.at_snapshot(replica, (index, until), now));
            self.history.save(replica, checkpoint);
            self.persistence
                .submit(replica, LogTask::Snapshot { hard_state, snapshot: Box::new(snapshot), until });
        }
        Ok(())
    }

    /// Publishes the new view, and only then releases replies and reads, so that a client can read its own write (contract C5).
    fn finish_pass(&mut self, now: u64) {
        let replica = &mut self.replica;
        let status = replica.raft.status();
        replica.assert_invariants(&status);
        self.primary_lessor.assert_invariants(&status);
        self.commit_age.get_mut().into_iter().for_each(|age| age.advance(replica, now));
        self.publisher.publish_if_changed(replica, &status);
        replica.outbox.release_replies();
        let ready = self.reads.take_ready(replica.applied());
        if !ready.is_empty() {
            replica.outbox.push(Output::ReadsReady(ready));
        }
        if let Some(lookahead) = &mut self.lookahead {
            lookahead.update(&replica.apply, &self.reads);
        }
        self.open_if_ready();
        self.set_timers(now);
        if self.supervisor().state() == State::Draining && self.is_drained(&status) {
            self.replica.supervisor.report(Evidence::Drained);
            let close = LogTask::Close(self.replica.raft.hard_state_of_log());
            self.persistence.submit(&mut self.replica, close);
        }
    }

    /// A member serves once it has caught up, its name and URLs are on record, and its history is compared.
    fn open_if_ready(&mut self) {
        let replica = &mut self.replica;
        if replica.supervisor.state() == State::Serving
            || self.catch_up.reached(replica).is_none()
            || !self.internal.is_published(replica)
        {
            return;
        }
        if let Some(finding) = self.history.finding() {
            replica.supervisor.report(finding);
        }
        if replica.supervisor.state().opens_client_urls()
            && !std::mem::replace(&mut self.has_told_ready, true)
        {
            replica.outbox.push(Output::Ready);
        }
    }

    /// Updates each part's deadline, and asks the driver for a wake-up at the earliest timer.
    fn set_timers(&mut self, now: u64) {
        let replica = &mut self.replica;
        for (timer, at) in [
            (Timer::WriteBatch, self.write_batch.wake_at()),
            (Timer::Reads, self.reads.wake_at()),
            (Timer::Apply, replica.apply.wake_at()),
            (Timer::InternalProposal, self.internal.wake_at()),
            (Timer::Alarms, self.internal.orphaned_alarms.wake_at()),
            (Timer::Maintenance, self.maintenance.as_ref().map(AutoMaintenance::wake_at)),
            (Timer::Leases, self.primary_lessor.wake_at(replica, now)),
        ] {
            replica.timers.set(timer, at);
        }
        replica.outbox.wake_at(replica.timers.next(now));
    }

    /// Whether everything proposed is durable, applied, and in the backend.
    fn is_drained(&self, status: &Status) -> bool {
        // With other voters the end of the Raft log may never be committed.
        let is_complete = status.last == status.commit || !self.replica.raft.is_sole_voter();
        let is_applied =
            is_complete && status.commit == self.replica.applied() && !self.proposals.has_parked();
        // The next boot applies an entry that waits for its release marker, or for a compaction that may take minutes.
        let is_applied = is_applied
            || self.internal.markers.holds_up_apply(&self.replica)
            || self.replica.apply.waits_for_maintenance() && !self.replica.raft.is_sole_voter();
        is_applied && self.replica.apply.is_settled() && self.persistence.is_idle()
    }
}
