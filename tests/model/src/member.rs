//! One member: the real [`Raft`] and [`LogRecovery`], driven as `core/node` drives them, on a [`Disk`].

use crate::disk::Disk;
use crate::fingerprint;
use crate::rollback::{Comparison, REPORT, Writes};
use prost::Message as _;
use proto::raftpb::{
    ConfChange, ConfChangeType, Entry, EntryType, Message, MessageType, Snapshot, SnapshotMetadata,
};
use raft::{Admission, Config, Error, LogRecovery, Participation, Past, Persist, Raft, Role, SendersList};
use types::{LogIndex, MemberId, Term};

/// Members are numbered from 1.
pub type Id = u8;

/// The private message that asks a leader for [`Raft::reset_progress`] travels in this type, as in production.
pub const RESET: MessageType = MessageType::MsgSnapStatus;

/// Stands for the private message of a member under repair, which names a committed entry for [`Raft::learn_commit`].
pub const REPAIR_REQUEST: MessageType = MessageType::MsgUnreachable;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Change {
    AddVoter(Id),
    AddLearner(Id),
    Promote(Id),
    Remove(Id),
}

/// What clients, operators, timers and accidents do to one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// A leader checks its quorum and sends heartbeats, a recovering member retries, and any other campaigns.
    Timeout,
    /// The number tells the writes of a run apart.
    Write(u8),
    Read(u8),
    Change(Change),
    Transfer(Id),
    StepDown,
    Compact,
    /// A power loss, which takes the batch in flight and the newest commit index.
    Crash,
    /// A kill after the batch in flight and the backend have reached the disk.
    Restart,
    /// The disk is lost, and the member returns with `--initial-cluster-state=existing`.
    Wipe,
    /// The same with the state `new`, before any of so many founders responds.
    WipeAsFounder(u8),
    /// A copy of its disk is taken, after a clean stop.
    SaveCopy,
    /// It restarts on that copy.
    RestoreCopy,
    /// It tells that member of its last applied entry.
    Report(Id),
    /// Its repair request tells that member of its last applied entry. The repair itself is left out.
    AskForRepair(Id),
    /// A peer has rejected its connection, because it was removed.
    Exit,
}

/// What a member does by itself, sooner or later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Work {
    Fsync,
    /// Only membership changes wait for this step: Raft does not care when other entries are applied.
    Apply,
}

/// What a peer's member list says at this moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct MemberList {
    /// Sets of members, with one bit per ID.
    pub voters: u8,
    pub learners: u8,
    /// Those that have published their names after they were added.
    pub named: u8,
    /// The peer makes no announcements.
    pub is_go: bool,
}

/// What a step shows to the rest of the cluster.
#[derive(Debug, Default)]
pub struct Effects {
    pub messages: Vec<Message>,
    pub work: Vec<Work>,
    pub committed: Vec<Entry>,
    /// The number of each confirmed read, and its read index.
    pub reads: Vec<(u8, u64)>,
}

/// How a member is built and configured.
#[derive(Clone, Copy, Debug, Hash)]
pub struct Kind {
    /// It runs without pipelining, waits for its fsyncs, and ignores private messages.
    pub is_go: bool,
    pub is_founder: bool,
    /// Each append carries one entry, as with large values.
    pub has_small_appends: bool,
    /// Its writes name their history, and unless it is Go etcd it checks its leaders.
    pub compares_histories: bool,
    pub has_pre_vote: bool,
    /// The members that oxetcd starts after their addition, with one bit per ID. Other added members vote at once, as Go etcd and
    /// earlier releases do.
    pub newcomers: u8,
}

#[derive(Clone, Debug)]
pub struct ModelMember {
    pub id: Id,
    pub kind: Kind,
    pub disk: Disk,
    pub raft: Raft,
    recovery: Option<LogRecovery>,
    /// Counts the starts of recoveries, so that each has its own nonce.
    nonce: u8,
    /// The term in which the nonce was last proposed.
    proposed_in: u64,
    writing: Option<Persist>,
    unapplied: Vec<Entry>,
    comparison: Comparison,
    copy: Option<Box<Disk>>,
    pub applied: u64,
    /// The state machine: the removed members, and [`MemberList::named`].
    removed: u8,
    named: u8,
}

impl ModelMember {
    /// Boots from `disk`, and replays it.
    pub fn boot(id: Id, kind: Kind, disk: Disk, nonce: u8) -> Result<Self, Error> {
        let message_bytes_max = if kind.has_small_appends { 0 } else { u64::MAX };
        let config = Config {
            election_ticks: 1,
            has_pre_vote: kind.has_pre_vote,
            message_bytes_max,
            cache_bytes_max: u64::MAX,
            ..Config::new(MemberId(id.into()))
        };
        let mut raft = Raft::new(config, disk.restored())?;
        if !kind.is_go {
            raft.enable_pipelining();
        }
        let state = disk.snapshot.data.as_deref().unwrap_or(&[0, 0]);
        let mut member = Self {
            id,
            kind,
            recovery: disk.is_recovering.then(|| LogRecovery::begin(&mut raft)),
            nonce: nonce + u8::from(disk.is_recovering),
            proposed_in: 0,
            writing: None,
            unapplied: raft.take_committed(),
            comparison: Comparison::new(Writes::parse(&state[2..])),
            copy: None,
            applied: disk.snapshot.metadata.index,
            removed: state[0],
            named: state[1],
            raft,
            disk,
        };
        if member.applied > 0 {
            member.raft.compact(member.disk.snapshot.clone(), LogIndex(member.applied));
        }
        member.apply()?;
        Ok(member)
    }

    fn reboot(&mut self, disk: Disk) -> Result<(), Error> {
        *self = Self { copy: self.copy.take(), ..Self::boot(self.id, self.kind, disk, self.nonce)? };
        Ok(())
    }

    pub fn fingerprint(&self) -> u64 {
        let Self {
            id,
            kind,
            disk,
            raft,
            recovery,
            nonce,
            proposed_in,
            writing,
            unapplied,
            comparison,
            copy,
            applied,
            removed,
            named,
        } = self;
        let opaque = fingerprint::of_debug(&(raft, recovery, writing, comparison, copy));
        fingerprint::of(&(opaque, id, kind, disk, nonce, proposed_in, unapplied, applied, removed, named))
    }

    pub fn has_removed(&self, id: Id) -> bool {
        self.removed & 1 << id != 0
    }

    /// A member exits when it applies its own removal.
    pub fn has_exited(&self) -> bool {
        self.has_removed(self.id)
    }

    pub fn leads(&self) -> bool {
        self.raft.status().role == Role::Leader && !self.has_exited()
    }

    /// Whether it counts votes, although it knows a committed change of the voters that it has not applied (contract C13).
    pub fn campaigns_with_outdated_voters(&self) -> bool {
        matches!(self.raft.status().role, Role::PreCandidate | Role::Candidate)
            && self.unapplied.iter().any(|entry| change_in(entry).is_some())
    }

    pub fn list(&self) -> MemberList {
        let set = |is_learner| {
            let members = self.raft.progress().iter().filter(|it| it.is_learner == is_learner);
            members.fold(0, |set, member| set | 1 << member.id)
        };
        MemberList { voters: set(false), learners: set(true), named: self.named, is_go: self.kind.is_go }
    }

    pub fn is_due(&self, work: Work) -> bool {
        match work {
            Work::Fsync => self.writing.is_some(),
            Work::Apply => !self.unapplied.is_empty(),
        }
    }

    pub fn act(&mut self, action: Action, effects: &mut Effects) -> Result<(), Error> {
        match action {
            Action::Timeout => self.time_out(),
            Action::Write(number) if self.kind.compares_histories => {
                self.comparison.propose(b'0' + number, &mut self.raft, &self.disk);
            }
            Action::SaveCopy => {
                let hard_state = self.raft.hard_state_of_log();
                let hard_state = proto::raftpb::HardState { commit: self.applied, ..hard_state };
                self.copy = Some(Box::new(Disk { hard_state, ..self.disk.clone() }));
            }
            Action::RestoreCopy => {
                let copy = self.copy.take().expect("the scenario has saved one");
                self.reboot(*copy)?;
            }
            Action::Write(number) => drop(self.raft.propose(vec![b'w', b'0' + number].into())),
            Action::Read(number) => self.raft.read_index(vec![number].into()),
            Action::Change(change) => self.propose_change(change),
            Action::Transfer(to) => self.raft.transfer_leader(MemberId(to.into())),
            Action::AskForRepair(to) | Action::Report(to) => effects.messages.push(Message {
                r#type: if action == Action::Report(to) { REPORT } else { REPAIR_REQUEST } as i32,
                from: self.id.into(),
                to: to.into(),
                index: self.applied,
                log_term: self.raft.term_of(LogIndex(self.applied)).unwrap_or_default().0,
                ..Message::default()
            }),
            Action::Exit => self.removed |= 1 << self.id,
            Action::StepDown => self.raft.step_down(),
            Action::Compact => self.compact(),
            Action::Crash => self.reboot(self.disk.clone())?,
            Action::Restart => {
                let mut disk = self.disk.clone();
                self.writing.iter().for_each(|batch| disk.write(batch));
                let consistent = self.applied.min(self.raft.durable_index().0);
                disk.hard_state.commit = disk.hard_state.commit.max(consistent);
                self.reboot(disk)?;
            }
            Action::Wipe => self.reboot(Disk { is_recovering: true, ..Disk::default() })?,
            Action::WipeAsFounder(founders) => self.reboot(Disk::bootstrapped(founders))?,
        }
        Ok(())
    }

    fn time_out(&mut self) {
        if self.recovery.is_some() {
            self.proposed_in = 0;
        }
        if self.leads() {
            // The transport reports a snapshot that has not arrived by now as failed.
            for peer in self.raft.progress().to_vec() {
                self.raft.report_snapshot(MemberId(peer.id), false);
            }
            self.raft.tick();
        } else {
            self.raft.campaign();
        }
    }

    /// Whether it needs a new term from a leader that ignores [`RESET`].
    pub fn is_leader_ahead(&self) -> bool {
        self.recovery.as_ref().is_some_and(LogRecovery::is_leader_ahead)
    }

    /// Proposes a change that apply would accept. The checks of `--strict-reconfig-check` are off.
    fn propose_change(&mut self, change: Change) {
        let MemberList { voters, learners, .. } = self.list();
        let new = !(voters | learners | self.removed);
        let (kind, id, valid) = match change {
            Change::AddVoter(id) => (ConfChangeType::ConfChangeAddNode, id, new),
            Change::AddLearner(id) => (ConfChangeType::ConfChangeAddLearnerNode, id, new),
            Change::Promote(id) => (ConfChangeType::ConfChangeAddNode, id, learners),
            Change::Remove(id) if voters == 1 << id => return,
            Change::Remove(id) => (ConfChangeType::ConfChangeRemoveNode, id, voters | learners),
        };
        if valid & 1 << id != 0 && self.raft.takes_conf_change() {
            let change = ConfChange { r#type: kind as i32, node_id: id.into(), ..ConfChange::default() };
            drop(self.raft.propose_conf_change(&change));
        }
    }

    fn compact(&mut self) {
        let index = LogIndex(self.applied);
        let is_new = self.applied > self.disk.snapshot.metadata.index;
        if let Some(term) = self.raft.term_of(index).filter(|_| is_new && index <= self.raft.durable_index())
        {
            let metadata =
                SnapshotMetadata { conf_state: self.raft.conf_state(), index: index.0, term: term.0 };
            let snapshot = Snapshot {
                data: Some([&[self.removed, self.named], self.comparison.writes.bytes()].concat().into()),
                metadata,
            };
            self.disk.compact(snapshot.clone());
            self.raft.compact(snapshot, index);
        }
    }

    /// Takes a message. `list` is what its sender would respond if it were asked now.
    pub fn receive(
        &mut self,
        mut message: Message,
        list: MemberList,
        effects: &mut Effects,
    ) -> Result<(), Error> {
        let (kind, from) = (message.r#type(), message.from);
        if kind == RESET {
            if !self.kind.is_go {
                self.raft.reset_progress(MemberId(from), LogIndex(message.index));
            }
            return Ok(());
        }
        if kind == REPAIR_REQUEST {
            if !self.kind.is_go {
                self.raft.learn_commit(LogIndex(message.index), Term(message.log_term));
            }
            return Ok(());
        }
        if self.kind.compares_histories
            && !self.kind.is_go
            && !self.comparison.screen(&mut self.raft, &message)?
        {
            return Ok(());
        }
        let votes_at_once = self.kind.is_go || !self.kind.is_founder;
        match self.raft.admission_of(&message) {
            Admission::Ignore if !votes_at_once => return Ok(()),
            Admission::Recover if !votes_at_once => return self.act(Action::Wipe, effects),
            _ => {}
        }
        if matches!(kind, MessageType::MsgVote | MessageType::MsgPreVote) {
            // Safety must not rest on clocks, so the leader's lease has always expired.
            self.raft.forget_leader();
        }
        let (nonce, past) = (self.nonce_entry(), self.past_in(list));
        if let Some(recovery) = &mut self.recovery {
            if LogRecovery::needs_list_for(&message) {
                let voters = (1..8).filter(|id| list.voters & 1 << id != 0).map(MemberId).collect();
                let list = SendersList { voters, has_learners: list.learners != 0, past };
                message = LogRecovery::with_list(MemberId(message.to), message, &list);
            }
            let is_admitted =
                recovery.screen(&mut self.raft, &message, |entry| entry.data.as_deref() == Some(&nonce));
            if let Some(LogIndex(index)) = recovery.reset_after(&self.raft, &message) {
                effects.messages.push(Message {
                    r#type: RESET as i32,
                    from: message.to,
                    to: from,
                    index,
                    ..Message::default()
                });
            }
            if !is_admitted {
                return Ok(());
            }
        }
        let is_from_go = list.is_go && !self.kind.is_go && kind == MessageType::MsgApp;
        let stepped = if is_from_go { self.raft.step_from_go(message) } else { self.raft.step(message) };
        stepped.or_else(|error| if error.is_fatal() { Err(error) } else { Ok(()) })
    }

    fn past_in(&self, list: MemberList) -> Past {
        let nameless = (list.voters | list.learners) & self.kind.newcomers & !list.named;
        if nameless & 1 << self.id != 0 { Past::Newcomer } else { Past::Unknown }
    }

    fn nonce_entry(&self) -> [u8; 3] {
        [b'n', b'0' + self.id, b'a' + self.nonce]
    }

    pub fn work(&mut self, work: Work, effects: &mut Effects) -> Result<(), Error> {
        match work {
            Work::Fsync => {
                let batch = self.writing.take().expect("only work that is due is done");
                self.disk.write(&batch);
                effects.messages.extend(self.raft.persisted(batch.completion)?);
                if batch.snapshot.is_some() {
                    // A snapshot is installed by booting again (decision 7).
                    self.reboot(self.disk.clone())?;
                }
            }
            Work::Apply => self.apply()?,
        }
        Ok(())
    }

    fn apply(&mut self) -> Result<(), Error> {
        for entry in std::mem::take(&mut self.unapplied) {
            if let Some(change) = change_in(&entry) {
                self.raft.apply_conf_change(&change)?;
                self.removed |=
                    u8::from(change.r#type() == ConfChangeType::ConfChangeRemoveNode) << change.node_id;
            }
            // A newcomer's name precedes each of its nonces.
            if let Some([b'n', id, _]) = entry.data.as_deref() {
                self.named |= self.kind.newcomers & 1 << (id - b'0');
            }
            self.comparison.apply(&entry, !self.kind.is_go)?;
            self.applied = entry.index;
        }
        self.raft.applied(LogIndex(self.applied));
        Ok(())
    }

    /// Takes Raft's outputs after an input, until only [`Work`] is left.
    pub fn settle(&mut self, effects: &mut Effects) -> Result<(), Error> {
        loop {
            let committed = self.raft.take_committed();
            effects.committed.extend_from_slice(&committed);
            self.unapplied.extend(committed);
            if self.unapplied.iter().all(|entry| change_in(entry).is_none()) {
                self.apply()?;
            }
            self.advance_recovery();
            self.raft.flush();
            let mut messages = self.raft.take_messages();
            self.recovery.iter().for_each(|recovery| recovery.withhold(&mut messages));
            effects.messages.extend(messages);
            effects.reads.extend(self.raft.take_reads().iter().map(|read| (read.context[0], read.index.0)));
            if self.writing.is_some() || !self.raft.needs_persist() {
                break;
            }
            let batch = self.raft.take_persist().expect("it needs one");
            if batch.must_sync {
                // The fsync also covers a commit index that was written without one.
                let hard_state = Some(batch.hard_state.unwrap_or(self.raft.hard_state_of_log()));
                self.writing = Some(Persist { hard_state, ..batch });
                if self.kind.is_go {
                    self.work(Work::Fsync, effects)?;
                }
            } else {
                effects.messages.extend(self.raft.persisted(batch.completion)?);
            }
        }
        let all = [Work::Fsync, Work::Apply];
        effects.work.extend(all.into_iter().filter(|work| self.is_due(*work) && !self.has_exited()));
        self.raft.forget_history();
        Ok(())
    }

    fn advance_recovery(&mut self) {
        let past = self.past_in(self.list());
        let Some(recovery) = &mut self.recovery else { return };
        let (is_complete, status) = (recovery.conclude(&mut self.raft, past), self.raft.status());
        // The WAL works in order, so the record goes only after a term that was handed to it.
        if is_complete && self.disk.hard_state.term == self.raft.hard_state_of_log().term {
            (self.recovery, self.disk.is_recovering, self.proposed_in) = (None, false, 0);
            self.raft.set_participation(Participation::Full);
        } else if recovery.needs_entry(&self.raft)
            && !recovery.is_leader_ahead()
            && status.leader.is_some()
            && self.raft.progress().iter().any(|member| member.id == u64::from(self.id))
            && self.proposed_in != status.term.0
        {
            self.proposed_in = status.term.0;
            drop(self.raft.propose(self.nonce_entry().to_vec().into()));
        }
    }
}

pub fn change_in(entry: &Entry) -> Option<ConfChange> {
    let data = entry.data.clone().filter(|_| entry.r#type() == EntryType::EntryConfChange)?;
    ConfChange::decode(data).ok()
}
