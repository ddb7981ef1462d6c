//! The three stages together.

use crate::apply_stage::ApplyStage;
use crate::changes::PendingConfChange;
use crate::failover::{FastFailover, PassedOn};
use crate::internal_proposals::InternalProposals;
use crate::io::{BackendEvent, Failure, Input, Note, Output, Reply, Settings, View};
use crate::leases::PrimaryLessor;
use crate::log::{LogEvent, LogStage, LogStep, LogTask};
use crate::parked::Parked;
use crate::reads::Reads;
use crate::shutdown::Shutdown;
use crate::transfer::Transfers;
use backend::Event;
use bytes::Bytes;
use proto::raftpb::{Message, MessageType, Snapshot};
use raft::{Raft, Role};
use std::collections::VecDeque;
use types::{LogIndex, MemberId, RequestId, RequestIds};
use vfs::Effect;

/// Entries committed and not applied at which proposals are refused, as in etcd.
const BACKLOG_ENTRIES_MAX: u64 = 5000;
/// Bytes proposed and not yet applied at which proposals are refused (contract C7).
pub(crate) const UNAPPLIED_BYTES_MAX: u64 = 256 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Starting,
    Running,
    Stopping,
    /// Everything is applied and in the file; the log is being closed.
    Closing,
    Ended,
}

/// What the log waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wait {
    /// A sync: if it fails, nothing is known about the log.
    Sync,
    /// A rename or a lock: if it fails, it has not happened.
    Other,
}

/// One member.
pub struct Member {
    pub(crate) settings: Settings,
    pub(crate) ids: RequestIds,
    pub(crate) raft: Raft,
    log: LogStage,
    pub(crate) apply: ApplyStage,
    pub(crate) outputs: VecDeque<Output>,
    pub(crate) replies: Vec<Reply>,
    /// Changes of the membership that wait for the one before.
    pub(crate) changes: VecDeque<PendingConfChange>,
    reads: Reads,
    pub(crate) transfers: Transfers,
    pub(crate) internal: InternalProposals,
    pub(crate) primary_lessor: PrimaryLessor,
    pub(crate) phase: Phase,
    log_waits: Option<Wait>,
    /// What it waits for, if nobody was asked yet.
    log_effect: Option<Effect>,
    has_asked_to_continue: bool,
    published: Option<(LogIndex, u64, Option<MemberId>)>,
    last_leader: Option<MemberId>,
    /// Whether most of the wait for the first election is still to be skipped.
    skips_wait: bool,
    tick_at: Option<u64>,
    wake_at: Option<u64>,
    /// Who is connected, and since when.
    pub(crate) connections: Vec<(MemberId, u64)>,
    pub(crate) parked: Parked,
    pub(crate) shutdown: Shutdown,
    pub(crate) failover: Option<FastFailover>,
    pub(crate) passed_on: PassedOn,
    /// Why the member cannot go on; told by the next output.
    failure: Option<String>,
}

impl Member {
    pub(crate) fn new(
        settings: Settings,
        ids: RequestIds,
        raft: Raft,
        log: LogStage,
        apply: ApplyStage,
    ) -> Self {
        let (internal, skips_wait) =
            (InternalProposals::new(&settings.policy), settings.timing.skips_first_wait);
        Self {
            settings,
            ids,
            raft,
            log,
            apply,
            outputs: VecDeque::new(),
            replies: Vec::new(),
            changes: VecDeque::new(),
            reads: Reads::default(),
            transfers: Transfers::default(),
            internal,
            primary_lessor: PrimaryLessor::default(),
            phase: Phase::Starting,
            log_waits: None,
            log_effect: None,
            has_asked_to_continue: false,
            published: None,
            last_leader: None,
            skips_wait,
            tick_at: None,
            wake_at: None,
            connections: Vec::new(),
            parked: Parked::default(),
            shutdown: Shutdown::default(),
            failover: None,
            passed_on: PassedOn::default(),
            failure: None,
        }
    }

    /// The source of request identities; the shell takes its own share by cloning ranges, the simulator draws here.
    pub fn request_ids(&mut self) -> &mut RequestIds {
        &mut self.ids
    }

    /// Takes an input. Several inputs may be handed over before the outputs are polled: they become one batch.
    pub fn handle(&mut self, input: Input) {
        if self.phase == Phase::Ended {
            return;
        }
        self.has_asked_to_continue = false;
        match input {
            Input::Wake => {}
            Input::Propose { id, data } => self.propose(id, data),
            Input::ProposeChange { id, change } => self.take_change(id, *change),
            Input::ReadIndex(id) => self.reads.push(id),
            Input::LeaseKeys { id, lease } => {
                let result = self.apply.lease_keys(lease).map_err(Failure::Refused);
                self.replies.push(Reply { id, result });
            }
            Input::Flush(id) | Input::Defragment(id) if self.is_stopping() => {
                self.replies.push(Reply { id, result: Err(Failure::Stopped) });
            }
            Input::Flush(id) => {
                let replies = self.apply.flush(id);
                self.replies.extend(replies);
            }
            Input::Defragment(id) => self.apply.defragment(id),
            // A snapshot without its database would leave a log that begins behind the backend.
            Input::Message(message) if message.r#type() == MessageType::MsgSnap => {}
            Input::Message(message) if message.r#type() == MessageType::MsgProp => {
                self.take_proposal(*message)
            }
            Input::Message(_) | Input::Snapshot(_) if self.shutdown.ignores_peers => {}
            Input::Message(message) | Input::Snapshot(message) => self.step(*message),
            Input::Connections(connections) => {
                self.connections = connections;
                self.skip_wait();
            }
            Input::Removed => self.was_removed(),
            Input::SnapshotSent { to, is_delivered } => self.snapshot_sent(to, is_delivered),
            Input::Undelivered(message) => self.park_undelivered(*message),
            Input::Unreachable(id) => self.raft.report_unreachable(id),
            Input::Gone(id) => self.process_ended(id),
            Input::TransferLeader(to) => self.raft.transfer_leader(to),
            Input::Releases { lowest, is_complete } => self.internal.releases = Some((lowest, is_complete)),
            Input::LogPerformed(result) => self.log_performed(result),
            Input::Backend(BackendEvent(event)) => {
                if let Event::Compacted { revision, hash, .. } = &event {
                    self.outputs.push_back(Output::Note(Note::Compacted(*revision, *hash)));
                }
                let replies = self.apply.backend_event(event);
                self.replies.extend(replies);
                // The file behind the views changed.
                self.published = None;
            }
            Input::Stop if self.phase != Phase::Closing => self.phase = Phase::Stopping,
            Input::Stop => {}
        }
    }

    /// Works until nothing more can be done without an input, then returns the outputs one by one. `now` is in
    /// nanoseconds of the caller's monotonic clock.
    pub fn poll_output(&mut self, now: u64) -> Option<Output> {
        if self.outputs.is_empty() && self.phase != Phase::Ended {
            if self.failure.is_none() {
                self.tick_if_due(now);
                self.work(now);
            }
            if let Some(reason) = self.failure.take() {
                self.phase = Phase::Ended;
                self.lessor().demote();
                self.outputs.push_back(Output::Halt(reason));
            }
        }
        self.outputs.pop_front()
    }

    /// Whether other members are being asked if reads may look. Reads that come meanwhile go with the next question.
    pub fn is_asking_for_reads(&self) -> bool {
        self.reads.is_asking()
    }

    /// Where consensus stands.
    pub fn status(&self) -> raft::Status {
        self.raft.status()
    }

    /// Consensus, for checks.
    pub fn raft(&self) -> &Raft {
        &self.raft
    }

    /// The state machine, for checks.
    pub fn applier(&self) -> &apply::Applier {
        self.apply.applier()
    }

    fn propose(&mut self, id: RequestId, data: Bytes) {
        let data = match self.apply.applier().admit(data) {
            Ok(data) => data,
            Err(refusal) => return self.replies.push(Reply { id, result: Err(Failure::Refused(refusal)) }),
        };
        match self.may_propose().and_then(|()| self.propose_data(data.clone())) {
            Ok(()) => self.remember(id),
            Err(Failure::NoLeader) => self.park(id, data),
            Err(failure) => self.replies.push(Reply { id, result: Err(failure) }),
        }
    }

    pub(crate) fn may_propose(&self) -> Result<(), Failure> {
        let backlog = self.raft.status().commit.0 - self.apply.applier().applied().0.0;
        if self.is_stopping() {
            Err(Failure::Stopped)
        } else if backlog > BACKLOG_ENTRIES_MAX {
            Err(Failure::TooManyRequests)
        } else {
            Ok(())
        }
    }

    fn is_stopping(&self) -> bool {
        matches!(self.phase, Phase::Stopping | Phase::Closing)
    }

    pub(crate) fn propose_data(&mut self, data: Bytes) -> Result<(), Failure> {
        self.raft.propose(data).map_err(|error| Failure::from(&error))
    }

    /// Takes what another member has proposed. While nobody leads, or the leadership is being handed over, it waits; and a
    /// member that stops passes it on.
    fn take_proposal(&mut self, message: Message) {
        let status = self.raft.status();
        if status.leader.is_none() || status.transferee.is_some() {
            self.park_undelivered(message);
        } else {
            self.step(message);
        }
    }

    fn step(&mut self, message: Message) {
        // Whatever else is wrong with it concerns the message alone, which is dropped.
        if let Err(error) = self.raft.step(message)
            && error.is_fatal()
        {
            self.halt(error.to_string());
        }
    }

    /// Gives consensus its tick: at most one, however late the look is, and only behind the messages that came before
    /// (contract C13). A member without others needs none.
    fn tick_if_due(&mut self, now: u64) {
        if self.shutdown.ignores_peers || (self.raft.is_sole_voter() && self.raft.progress().len() == 1) {
            self.tick_at = None;
            return;
        }
        match self.tick_at {
            Some(at) if at > now => return,
            Some(_) => self.raft.tick(),
            None => {}
        }
        self.tick_at = Some(now + self.settings.timing.tick_ns);
    }

    /// Shortens the wait for the first election by all but two ticks of the election timeout, once two others are connected
    /// and no leader has been heard of; as in etcd. The only time that one look brings several ticks (contract C13).
    fn skip_wait(&mut self) {
        let is_without_leader = self.last_leader.is_none() && self.raft.status().leader.is_none();
        let is_due = self.connections.len() > 1 && is_without_leader && !self.shutdown.ignores_peers;
        if is_due && std::mem::take(&mut self.skips_wait) {
            (2..self.settings.timing.election_ticks).for_each(|_| self.raft.tick());
        }
    }

    fn log_performed(&mut self, result: vfs::Result<()>) {
        match (self.log_waits.take(), result) {
            (Some(Wait::Sync), Err(error)) => self.halt(format!("cannot make the log durable: {error}")),
            // What a failed rename or lock means, the job knows.
            (_, result) => drop(self.step_log(result)),
        }
    }

    /// Goes on with the log; `resume` is the result of what it waited for. What it waits for next is asked for at the end of
    /// the next pass, behind messages and ticks: a leader must not fall silent for all the syncs of a snapshot.
    ///
    /// Returns whether the log had news for consensus.
    fn step_log(&mut self, resume: vfs::Result<()>) -> bool {
        let mut resume = resume;
        let mut has_news = false;
        while self.log_waits.is_none() && self.failure.is_none() && self.phase != Phase::Ended {
            let step = self.log.step(std::mem::replace(&mut resume, Ok(())));
            has_news |= matches!(step, LogStep::Event(_));
            match step {
                LogStep::Perform(effect) => {
                    let is_sync = matches!(effect, Effect::SyncData(_) | Effect::SyncDir(_));
                    self.log_waits = Some(if is_sync { Wait::Sync } else { Wait::Other });
                    self.log_effect = Some(effect);
                }
                LogStep::Continue => {
                    if !std::mem::replace(&mut self.has_asked_to_continue, true) {
                        self.outputs.push_back(Output::Continue);
                    }
                    break;
                }
                LogStep::Event(LogEvent::Persisted(completion)) => self.persisted(completion),
                LogStep::Event(LogEvent::Read(entries)) => {
                    if let Err(error) = self.raft.entries_read(&entries) {
                        self.halt(error.to_string());
                    }
                }
                LogStep::Event(LogEvent::SnapshotSaved { metadata, until }) => {
                    self.outputs.push_back(Output::Note(Note::SnapshotSaved(LogIndex(metadata.index))));
                    self.raft.compact(Snapshot { data: None, metadata }, until);
                }
                LogStep::Event(LogEvent::Closed) => {
                    self.phase = Phase::Ended;
                    self.outputs.push_back(Output::Stopped);
                }
                LogStep::Idle => break,
                LogStep::Failed(error) => self.halt(format!("cannot write the log: {error}")),
            }
        }
        has_news
    }

    fn persisted(&mut self, completion: raft::Completion) {
        let has_snapshot = completion.snapshot().is_some();
        match self.raft.persisted(completion) {
            Ok(messages) => self.send(messages),
            Err(error) => return self.halt(error.to_string()),
        }
        if has_snapshot {
            // Whoever is to stop need not begin anew: the next start finds the snapshot.
            let end = if self.is_stopping() { Output::Stopped } else { Output::Restart };
            self.phase = Phase::Ended;
            self.outputs.push_back(end);
        }
    }

    /// Passes over the stages until an output or quiet. Replies go out before the next sync is asked for, so that a
    /// shell that blocks in the sync does not hold them up.
    fn work(&mut self, now: u64) {
        loop {
            self.stand_if_sole();
            self.propose_parked(now);
            self.propose_changes(now);
            self.propose_internal(now);
            self.ask_for_reads(now);
            let has_news = self.take_from_raft();
            // Others learn first what is committed: applying it may take long, and they can do so at the same time.
            if !self.outputs.is_empty() && self.apply.has_entries() {
                return;
            }
            if let Err(reason) = self.run_apply(now) {
                return self.halt(reason);
            }
            self.hand_over(now);
            self.finish_pass(now);
            if self.leave_if_removed(now) {
                return;
            }
            let has_news = self.step_log(Ok(())) || has_news;
            self.outputs.extend(self.log_effect.take().map(Output::PerformLog));
            let is_ended = self.phase == Phase::Ended || self.failure.is_some();
            if is_ended || !has_news || !self.outputs.is_empty() {
                return;
            }
        }
    }

    /// Nobody could answer a sole voter, so it need not wait for anybody.
    fn stand_if_sole(&mut self) {
        if self.raft.is_sole_voter() && self.raft.status().role == Role::Follower {
            self.raft.campaign();
        }
    }

    fn ask_for_reads(&mut self, now: u64) {
        let leader = self.raft.status().leader;
        let given_up = self.reads.give_up(now, self.settings.timing.election_ns());
        self.replies.extend(given_up.into_iter().map(|id| Reply { id, result: Err(Failure::NoLeader) }));
        if leader.is_some() && leader != self.last_leader {
            if self.last_leader.is_some() {
                let failed = self.reads.take_round().into_iter();
                self.replies.extend(failed.map(|id| Reply { id, result: Err(Failure::LeaderChanged) }));
            }
            self.last_leader = leader;
        }
        // The answers would not be heard; and a leader that asks keeps the others from electing one that hears them.
        if !self.shutdown.ignores_peers && self.reads.wants_to_ask(now) {
            let context = self.reads.ask(now, self.ids.next_id());
            self.raft.read_index(context);
        }
    }

    /// Takes what is new from consensus; false if nothing is.
    fn take_from_raft(&mut self) -> bool {
        let messages = self.raft.take_messages();
        let mut has_news = !messages.is_empty();
        self.send(messages);
        // One batch at a time: what comes meanwhile becomes the next one.
        if self.log.is_idle()
            && self.raft.needs_persist()
            && let Some(persist) = self.raft.take_persist()
        {
            has_news = true;
            // A commit index alone is written and not waited for: with the next sync it is durable.
            if persist.must_sync || persist.hard_state.is_some() {
                self.log.submit(LogTask::Persist(Box::new(persist)));
            } else {
                // Answers alone, which rest on what is durable already.
                self.persisted(persist.completion);
            }
        }
        // Behind the batch: if new ones never end, neither must others wait for ever.
        if let Some(read) = self.raft.take_disk_read() {
            has_news = true;
            self.log.submit(LogTask::Read(read));
        }
        for state in self.raft.take_reads() {
            has_news = true;
            if let Some(begun_at) = self.reads.answered(&state) {
                self.reads_confirmed(begun_at);
            }
        }
        let committed = self.raft.take_committed();
        has_news |= !committed.is_empty();
        self.apply.take(committed);
        has_news
    }

    fn run_apply(&mut self, now: u64) -> Result<(), String> {
        let mut replies = self.apply.run(now).map_err(|error| error.to_string())?;
        self.take_own_reply(now, &mut replies);
        self.replies.extend(replies);
        for change in self.apply.take_changes() {
            self.raft.apply_conf_change(&change).map_err(|error| error.to_string())?;
        }
        self.raft.applied(self.apply.applier().applied().0);
        self.answer_what_is_lost();
        self.rule_leases(now);
        self.apply.tick(now);
        self.send_snapshots(now);
        // One step between two inputs: they must not wait for the whole index, nor for entries that change very much.
        let has_more = self.apply.has_entries() && !self.apply.is_held_up();
        if !self.has_asked_to_continue && (self.apply.step_compaction() || has_more) {
            self.has_asked_to_continue = true;
            self.outputs.push_back(Output::Continue);
        }
        if self.phase == Phase::Stopping {
            self.apply.cut_rest();
        }
        self.outputs.extend(self.apply.take_tasks().into_iter().map(Output::Backend));
        if let Some(snapshot) = self.apply.take_snapshot() {
            let mut hard_state = self.raft.hard_state_of_log();
            hard_state.commit = hard_state.commit.max(snapshot.metadata.index);
            let until = self.superfluous_until(LogIndex(snapshot.metadata.index), now);
            self.log.submit(LogTask::Snapshot { hard_state, snapshot: Box::new(snapshot), until });
        }
        Ok(())
    }

    /// Publication before replies, then the rest (contract C5).
    fn finish_pass(&mut self, now: u64) {
        self.publish_if_changed();
        if !self.replies.is_empty() {
            self.outputs.push_back(Output::Replies(std::mem::take(&mut self.replies)));
        }
        let ready = self.reads.take_ready(self.apply.applier().applied().0);
        if !ready.is_empty() {
            self.outputs.push_back(Output::ReadsReady(ready));
        }
        if self.phase == Phase::Starting && self.is_published() {
            self.phase = Phase::Running;
            self.outputs.push_back(Output::Ready);
        }
        // What was due already could not be done yet: something else will show when it can.
        let times = [
            self.apply.wake_at(),
            self.tick_at,
            self.reads.retry_at(),
            self.internal.wake_at(),
            self.leases_due_at(now),
            self.shutdown.wake_at(),
        ];
        let wake_at = times.into_iter().flatten().filter(|at| *at > now).min();
        if wake_at != self.wake_at {
            self.wake_at = wake_at;
            self.outputs.extend(wake_at.map(Output::WakeAt));
        }
        if self.phase == Phase::Stopping && self.shutdown.ignores_peers && self.is_quiet() {
            self.phase = Phase::Closing;
            self.log.submit(LogTask::Close(self.raft.hard_state_of_log()));
        }
    }

    /// Whether everything proposed is durable, applied, and in the file.
    fn is_quiet(&self) -> bool {
        let status = self.raft.status();
        let applied = self.apply.applier().applied().0;
        // Whether the end of the log is ever committed is not for this member alone to say.
        let is_complete = status.last == status.commit || !self.raft.is_sole_voter();
        let is_applied = is_complete && status.commit == applied && !self.has_parked();
        is_applied && self.apply.is_settled() && self.log.is_idle() && self.log_waits.is_none()
    }

    fn publish_if_changed(&mut self) {
        let status = self.raft.status();
        let applied = self.apply.applier().applied().0;
        let now_published = (applied, status.term.0, status.leader);
        if self.published == Some(now_published) {
            return;
        }
        self.published = Some(now_published);
        let own = self.apply.applier().cluster().member(self.settings.own);
        let view = View {
            is_learner: own.is_some_and(|member| member.is_learner),
            state: self.apply.publish(),
            term: status.term,
            leader: status.leader,
            commit: status.commit,
            serves_linearizable: self.rules(&status) && self.raft.is_sole_voter(),
            compaction_hashes: self.apply.compaction_hashes().clone(),
        };
        self.outputs.push_back(Output::Publish(Box::new(view)));
    }

    fn halt(&mut self, reason: String) {
        self.failure.get_or_insert(reason);
    }
}
