//! The Raft state machine: its inputs, its outputs, and the handling of terms.

use crate::config::{Completion, Config, DiskRead, Error, Persist, ReadState, Restored, Role, Status};
use crate::event::{Event, EventKind};
use crate::log::{EntryId, Log, Slice};
use crate::lost_log::Participation;
use crate::message::{
    has_no_term, is_from_leader, is_local, is_response, is_vote_request, message, waits_for_disk,
};
use crate::pipeline::Pipeline;
use crate::progress::Progress;
use crate::read_index::{ReadQueue, ReadRequest};
use crate::tracker::Tracker;
use bytes::Bytes;
use prost::Message as _;
use proto::raftpb::{ConfChange, ConfState, Entry, EntryType, HardState, Message, MessageType, Snapshot};
use std::collections::VecDeque;
use stdx::prng::Prng;
use types::{LogIndex, MemberId, Term, Voters};

/// The most messages that may wait for an fsync. Further ones are dropped, which Raft tolerates.
const HELD_MESSAGES_MAX: usize = 4096;

/// The Raft state machine of one member.
///
/// Inputs are [`Raft::tick`], [`Raft::step`], the proposals and reads, and the reports of what was done with the
/// outputs. Outputs are taken: [`Raft::take_messages`], [`Raft::take_persist`], [`Raft::take_committed`],
/// [`Raft::take_reads`], [`Raft::take_disk_read`]. Taking one never changes another.
///
/// Invariants: `term` never decreases; `vote` is set at most once per term; the term of the last entry is at most `term`; a leader has its
/// own ID in `leader`, and tracks its own progress unless it was removed.
#[derive(Clone, Debug)]
pub struct Raft {
    pub(crate) id: u64,
    pub(crate) config: Config,
    pub(crate) term: u64,
    pub(crate) vote: u64,
    pub(crate) role: Role,
    /// The leader's ID, or 0 if it is unknown.
    pub(crate) leader: u64,
    pub(crate) log: Log,
    pub(crate) tracker: Tracker,
    pub(crate) own_term_start: u64,
    /// The target of a leadership transfer in progress, or 0.
    pub(crate) transferee: u64,
    /// A configuration change may be proposed only when everything up to here is applied.
    pub(crate) pending_conf_index: u64,
    /// Payload bytes proposed in this term and not applied.
    pub(crate) uncommitted_bytes: u64,
    pub(crate) reads: ReadQueue,
    /// Reads that came before the leader had committed in its term.
    pub(crate) early_reads: Vec<ReadRequest>,
    pub(crate) election_elapsed: u64,
    pub(crate) heartbeat_elapsed: u64,
    election_timeout: u64,
    prng: Prng,
    messages: Vec<Message>,
    pub(crate) messages_after_persist: Vec<Message>,
    pub(crate) read_states: Vec<ReadState>,
    taken_hard_state: HardState,
    /// Committed entries that were read back from disk, to be taken.
    committed_from_disk: Vec<Entry>,
    pub(crate) apply_waits_for_disk: bool,
    /// The first index of the WAL read in flight.
    disk_read_from: Option<u64>,
    pub(crate) events: VecDeque<Event>,
    /// The leader as of the last [`EventKind::LeaderChanged`].
    pub(crate) reported_leader: u64,
    /// See [`Raft::enable_pipelining`].
    pub(crate) pipeline: Option<Pipeline>,
    pub(crate) participation: Participation,
}

impl Raft {
    /// Starts as a follower from the restored state.
    ///
    /// # Errors
    /// [`Error::BrokenLog`] if the parts do not fit together, [`Error::Configuration`] if the configuration is joint.
    pub fn new(config: Config, restored: Restored) -> Result<Self, Error> {
        let Restored { hard_state, conf_state, snapshot: (term, index), entries, applied } = restored;
        let start = EntryId { term: term.0, index: index.0 };
        let mut log = Log::new(start, entries, (hard_state.commit, applied.0), config.applying_bytes_max)?;
        let last = log.last_id();
        if last.term > hard_state.term {
            let text =
                format!("entry {} has term {}, above the current {}", last.index, last.term, hard_state.term);
            return Err(Error::BrokenLog(text));
        }
        let tracker = Tracker::new(&conf_state, last.index, config.inflight)?;
        if start.index > 0 {
            log.compact(snapshot_of(start, &conf_state), start.index);
        }
        let mut raft = Self {
            id: config.id.0,
            term: hard_state.term,
            vote: hard_state.vote,
            role: Role::Follower,
            leader: 0,
            log,
            tracker,
            own_term_start: u64::MAX,
            transferee: 0,
            pending_conf_index: 0,
            uncommitted_bytes: 0,
            reads: ReadQueue::default(),
            early_reads: Vec::new(),
            election_elapsed: 0,
            heartbeat_elapsed: 0,
            election_timeout: 0,
            prng: Prng::new(config.seed),
            messages: Vec::new(),
            messages_after_persist: Vec::new(),
            read_states: Vec::new(),
            taken_hard_state: hard_state,
            committed_from_disk: Vec::new(),
            apply_waits_for_disk: false,
            disk_read_from: None,
            events: VecDeque::new(),
            reported_leader: 0,
            pipeline: None,
            participation: Participation::Full,
            config,
        };
        raft.record(EventKind::Configured(raft.conf_state()));
        raft.become_follower(hard_state.term, 0);
        raft.record(EventKind::Started { voters: conf_state.voters, applied: applied.0 });
        raft.evict();
        Ok(raft)
    }

    /// The current term, role, leader and indexes.
    pub fn status(&self) -> Status {
        let commit = self.log.committed();
        Status {
            term: Term(self.term),
            role: self.role,
            leader: (self.leader != 0).then_some(MemberId(self.leader)),
            commit: LogIndex(commit),
            last: LogIndex(self.log.last()),
            has_committed_in_term: self.role == Role::Leader && commit >= self.own_term_start,
            own_term_start: LogIndex(self.own_term_start),
            transferee: (self.transferee != 0).then_some(MemberId(self.transferee)),
        }
    }

    /// What a leader knows of each member, ascending by id; itself included.
    pub fn progress(&self) -> &[Progress] {
        self.tracker.members()
    }

    /// The configuration as of the last applied change.
    pub fn conf_state(&self) -> ConfState {
        self.tracker.conf_state()
    }

    /// The voters as of the last applied change.
    pub fn voters(&self) -> &Voters {
        self.tracker.voters()
    }

    /// Whether this member is the only voter and takes part fully, so that it forms a quorum alone.
    pub fn is_sole_voter(&self) -> bool {
        self.voters().is_sole(MemberId(self.id)) && self.participation == Participation::Full
    }

    /// The current hard state, which may not be durable yet.
    fn hard_state(&self) -> HardState {
        HardState { term: self.term, vote: self.vote, commit: self.log.committed() }
    }

    /// The term of the entry at `index`, if it is in the Raft log or is the last compacted entry.
    pub fn term_of(&self, index: LogIndex) -> Option<Term> {
        self.log.term(index.0).map(Term)
    }

    /// Commits up to an entry that another member knows to be committed, if this log has it with the same term. If that
    /// commits a configuration change, a campaign ends.
    pub fn learn_commit(&mut self, index: LogIndex, term: Term) {
        self.log.maybe_commit(EntryId { term: term.0, index: index.0 });
        // The votes are those of the old voters (contract C13).
        let has_outdated_voters = self.log.has_unapplied_conf_change();
        if has_outdated_voters && matches!(self.role, Role::PreCandidate | Role::Candidate) {
            self.become_follower(self.term, 0);
        }
    }

    /// Entries in memory.
    pub fn cached_entries(&self) -> usize {
        self.log.cached_entries()
    }

    /// A hard state that is safe to write to the WAL outside a [`Persist`]. It has the term and vote of the last `Persist`, and a commit
    /// index within the entries handed to the WAL. The current hard state may be ahead of both.
    pub fn hard_state_of_log(&self) -> HardState {
        if self.log.has_incoming_snapshot() {
            // The commit index refers to a snapshot that is not in the WAL yet.
            return self.taken_hard_state;
        }
        let commit = self.log.committed().min(self.log.durable()).max(self.taken_hard_state.commit);
        HardState { commit, ..self.taken_hard_state }
    }

    /// Advances the election and heartbeat timers by one tick.
    pub fn tick(&mut self) {
        self.election_elapsed += 1;
        if self.role == Role::Leader {
            self.tick_leader();
        } else if self.is_promotable() && self.election_elapsed >= self.election_timeout {
            self.election_elapsed = 0;
            self.campaign();
        } else if self.election_elapsed.is_multiple_of(self.election_timeout) {
            // A learner's timer is not reset, which would renew the lease of its leader.
            self.announce_commit();
        }
    }

    /// Takes a message from another member.
    ///
    /// # Errors
    /// A fatal error means that the member must stop ([`Error::is_fatal`]); after any other the message was dropped.
    pub fn step(&mut self, message: Message) -> Result<(), Error> {
        let kind =
            MessageType::try_from(message.r#type).map_err(|_| Error::Malformed("unknown message type"))?;
        if is_local(kind) {
            return Err(Error::Malformed("local message type received from a peer"));
        }
        // A forwarded proposal or read may return to its sender, and `MsgTransferLeader` names the transferee in `from`. No other message
        // from the network may claim to come from this member.
        let may_be_own = has_no_term(kind) || kind == MessageType::MsgTransferLeader;
        if !may_be_own && (message.from == self.id || message.from == 0) {
            return Err(Error::Malformed("not from another member"));
        }
        self.dispatch(kind, message)
    }

    /// Handles a peer's message, or this member's own vote or acknowledgement once that is durable.
    fn dispatch(&mut self, kind: MessageType, message: Message) -> Result<(), Error> {
        if is_response(kind) && self.tracker.progress(message.from).is_none() {
            return Err(Error::UnknownMember(MemberId(message.from)));
        }
        let is_vote = is_vote_request(kind);
        if message.term == 0 && (is_vote || is_from_leader(kind)) {
            return Err(Error::Malformed("no term"));
        }
        self.learn_missed_change(&message);
        let abstains = is_vote && self.abstains() && !self.defers_to(&message);
        if abstains || kind == MessageType::MsgPreVote && self.is_electing() {
            return Ok(());
        }
        // A message without a term is local or forwarded, and skips the term checks.
        if message.term > self.term {
            if !self.take_up_term(kind, &message) {
                return Ok(());
            }
        } else if message.term != 0 && message.term < self.term {
            self.answer_from_newer_term(kind, &message);
            return Ok(());
        }
        if is_vote {
            self.answer_vote_request(kind, &message);
            return Ok(());
        }
        match self.role {
            Role::Leader => self.step_leader(kind, message),
            Role::PreCandidate | Role::Candidate => self.step_candidate(kind, message),
            Role::Follower => self.step_follower(kind, message),
        }
    }

    /// Handles a message with a higher term, usually by becoming a follower. Returns false if the message must be ignored.
    fn take_up_term(&mut self, kind: MessageType, message: &Message) -> bool {
        let is_request = is_vote_request(kind);
        if is_request && self.is_lease_valid() && !Self::is_from_transfer(message) {
            let remaining_ticks = self.config.election_ticks - self.election_elapsed;
            self.record(EventKind::VoteIgnored { request: message.into(), remaining_ticks });
            return false;
        }
        // A pre-vote request and its grant carry a future term, which must not be adopted.
        let is_about_future =
            kind == MessageType::MsgPreVote || kind == MessageType::MsgPreVoteResp && !message.reject;
        if !is_about_future {
            self.record(EventKind::HigherTerm(message.into()));
            let leader = if is_from_leader(kind) { message.from } else { 0 };
            self.become_follower(message.term, leader);
        }
        true
    }

    /// Whether the leader lease holds: a leader was heard from within the election timeout, so vote requests are ignored.
    pub(crate) fn is_lease_valid(&self) -> bool {
        self.config.checks_quorum && self.leader != 0 && self.election_elapsed < self.config.election_ticks
    }

    /// Tells a sender of an older term about the newer one where it could not learn of it otherwise.
    fn answer_from_newer_term(&mut self, kind: MessageType, received: &Message) {
        let knows_leases = self.config.checks_quorum || self.config.has_pre_vote;
        match kind {
            MessageType::MsgHeartbeat | MessageType::MsgApp if knows_leases => {
                self.send(message(MessageType::MsgAppResp, received.from));
            }
            MessageType::MsgPreVote => {
                let rejection = message(MessageType::MsgPreVoteResp, received.from);
                self.send(Message { term: self.term, reject: true, ..rejection });
                self.record(EventKind::Voted { request: received.into(), is_granted: false });
            }
            _ => self.record(EventKind::LowerTerm(received.into())),
        }
    }

    /// Proposes a request; a follower forwards it to the leader. It is committed once [`Raft::take_committed`] returns it, and may be lost
    /// silently before that.
    ///
    /// # Errors
    /// [`Error::NoLeader`] or [`Error::TooMuchUncommitted`].
    pub fn propose(&mut self, data: Bytes) -> Result<(), Error> {
        self.propose_together([data])
    }

    /// Proposes several requests. A log that has one of them has the earlier ones too.
    ///
    /// # Errors
    /// As [`Raft::propose`].
    pub fn propose_together(&mut self, requests: impl IntoIterator<Item = Bytes>) -> Result<(), Error> {
        self.propose_entries(EntryType::EntryNormal, requests)
    }

    /// Proposes what a leader decided in `term`; it is never forwarded (contract C15).
    ///
    /// # Errors
    /// [`Error::NoLeader`] if this member does not lead that term, or [`Error::TooMuchUncommitted`].
    pub fn propose_as_leader(&mut self, term: Term, data: Bytes) -> Result<(), Error> {
        if self.role != Role::Leader || self.term != term.0 {
            return Err(Error::NoLeader);
        }
        self.propose(data)
    }

    /// Proposes a change of the configuration. While another one may be in flight it becomes an empty entry.
    ///
    /// # Errors
    /// As [`Raft::propose`].
    pub fn propose_conf_change(&mut self, change: &ConfChange) -> Result<(), Error> {
        self.propose_entries(EntryType::EntryConfChange, [change.encode_to_vec().into()])
    }

    /// Whether [`Raft::propose_conf_change`] has an effect now, as far as this member knows.
    pub fn takes_conf_change(&self) -> bool {
        self.role != Role::Leader || self.pending_conf_index <= self.log.applied()
    }

    fn propose_entries(
        &mut self,
        kind: EntryType,
        data: impl IntoIterator<Item = Bytes>,
    ) -> Result<(), Error> {
        let entry = |data| Entry { r#type: kind as i32, term: 0, index: 0, data: Some(data) };
        let entries = data.into_iter().map(entry).collect();
        match self.role {
            Role::Leader => self.append_proposals(entries),
            Role::Follower if self.leader != 0 => {
                let forwarded = message(MessageType::MsgProp, self.leader);
                self.send(Message { entries, ..forwarded });
                Ok(())
            }
            _ => Err(Error::NoLeader),
        }
    }

    /// Requests a read index. [`Raft::take_reads`] returns it with `context`, unless the request is lost.
    pub fn read_index(&mut self, context: Bytes) {
        let entry = Entry { data: Some(context), ..Entry::default() };
        match self.role {
            Role::Leader => {
                self.lead_read(ReadRequest { from: self.id, entries: vec![entry], is_follower: false })
            }
            // The leader would count this member towards the quorum that confirms the read.
            Role::Follower if self.leader != 0 && !self.abstains() => {
                let forwarded = message(MessageType::MsgReadIndex, self.leader);
                self.send(Message { entries: vec![entry], ..forwarded });
            }
            _ => self.record(EventKind::ReadIndexDropped),
        }
    }

    /// Takes the `MsgReadIndex` of a member that does not follow this leader, and responds only once a quorum has confirmed
    /// it by heartbeats. [`Raft::step`] may count the sender towards that quorum. A member that does not lead drops it.
    pub fn prove_leadership(&mut self, request: Message) {
        if self.role == Role::Leader {
            self.lead_read(ReadRequest { from: request.from, entries: request.entries, is_follower: false });
        }
    }

    /// Transfers the leadership to `to` once that member has caught up. The transfer is aborted after an election timeout.
    pub fn transfer_leader(&mut self, to: MemberId) {
        match self.role {
            Role::Leader => self.begin_transfer(to.0),
            Role::Follower => self.pass_on_transfer(to.0),
            _ => {}
        }
    }

    /// Makes a follower forget its leader without campaigning, so that it can grant votes at once. Call it when the leader is known to be
    /// gone. The next message from a leader makes it follow again.
    pub fn forget_leader(&mut self) {
        if self.role == Role::Follower {
            self.leader = 0;
        }
    }

    /// Reports that messages to a member are being lost.
    pub fn report_unreachable(&mut self, id: MemberId) {
        if self.role == Role::Leader {
            self.peer_unreachable(id.0);
        }
    }

    /// Reports whether a snapshot was delivered to a member.
    pub fn report_snapshot(&mut self, id: MemberId, is_delivered: bool) {
        if self.role == Role::Leader {
            self.snapshot_ended(id.0, is_delivered);
        }
    }

    /// Takes the messages that need not wait for an fsync, in order.
    pub fn take_messages(&mut self) -> Vec<Message> {
        std::mem::take(&mut self.messages)
    }

    /// Takes the confirmed read indexes.
    pub fn take_reads(&mut self) -> Vec<ReadState> {
        std::mem::take(&mut self.read_states)
    }

    /// Whether [`Raft::take_persist`] has more than a new commit index, which can be learned again from others.
    pub fn needs_persist(&self) -> bool {
        self.log.has_entries_to_persist()
            || self.log.has_snapshot_to_persist()
            || self.is_vote_new()
            || !self.messages_after_persist.is_empty()
    }

    fn is_vote_new(&self) -> bool {
        (self.term, self.vote) != (self.taken_hard_state.term, self.taken_hard_state.vote)
    }

    /// Takes the next batch to persist. Several batches may be in flight, and must become durable in order.
    pub fn take_persist(&mut self) -> Option<Persist> {
        let hard_state = self.hard_state();
        let is_new = hard_state != self.taken_hard_state;
        if !self.needs_persist() && !is_new {
            return None;
        }
        let is_vote_new = self.is_vote_new();
        assert!(hard_state.commit >= self.taken_hard_state.commit, "the commit index never decreases");
        self.taken_hard_state = hard_state;
        let entries = self.log.take_entries_to_persist();
        let snapshot = self.log.take_snapshot_to_persist();
        let last = self.log.has_volatile_entries().then(|| {
            let last = self.log.last_id();
            (Term(last.term), LogIndex(last.index))
        });
        Some(Persist {
            hard_state: is_new.then_some(hard_state),
            must_sync: is_vote_new || !entries.is_empty() || snapshot.is_some(),
            entries,
            completion: Completion {
                term: Term(self.term),
                last,
                snapshot: snapshot.as_ref().map(|snapshot| LogIndex(snapshot.metadata.index)),
                messages: std::mem::take(&mut self.messages_after_persist),
            },
            snapshot,
        })
    }

    /// Reports that a [`Persist`] is durable, and returns the messages to peers that waited for it.
    ///
    /// Its entries count as durable only if the term is unchanged and the Raft log still has the last of them (contract C3): a new leader
    /// may have replaced them meanwhile. A new term causes another `Persist`, whose completion covers them.
    ///
    /// # Errors
    /// A fatal error, as from [`Raft::step`].
    pub fn persisted(&mut self, completion: Completion) -> Result<Vec<Message>, Error> {
        let Completion { term, last, snapshot, messages } = completion;
        let mut outgoing = Vec::new();
        for message in messages {
            self.note_durable(&message);
            if message.to != self.id {
                outgoing.push(message);
            } else if let Err(error) = self.dispatch(message.r#type(), message)
                && error.is_fatal()
            {
                return Err(error);
            }
        }
        if let Some((last_term, index)) = last
            && term.0 >= self.term
        {
            self.log.persisted(EntryId { term: last_term.0, index: index.0 });
        }
        if let Some(index) = snapshot {
            self.log.snapshot_persisted(index.0);
        }
        self.evict();
        Ok(outgoing)
    }

    /// Takes the next committed entries, each once. Without pipelining, only locally durable entries are returned. At most
    /// [`Config::applying_bytes_max`] are handed out and not yet reported to [`Raft::applied`].
    pub fn take_committed(&mut self) -> Vec<Entry> {
        if !self.committed_from_disk.is_empty() {
            return std::mem::take(&mut self.committed_from_disk);
        }
        match self.log.take_committed() {
            Slice::Here(entries) => entries,
            Slice::OnDisk => {
                self.apply_waits_for_disk = true;
                Vec::new()
            }
        }
    }

    /// Reports that the entries up to `index` are applied. Call [`Raft::apply_conf_change`] for their configuration changes first.
    pub fn applied(&mut self, index: LogIndex) {
        let had_change = self.log.has_unapplied_conf_change();
        let payload = self.log.applied_to(index.0);
        // The change no longer holds back the entries after it; see `commit_limit`.
        if had_change && self.pipeline.is_some() && self.role == Role::Leader {
            self.maybe_commit();
            self.release_early_reads();
        }
        self.uncommitted_bytes = self.uncommitted_bytes.saturating_sub(payload);
        self.evict();
    }

    /// Changes the configuration by a committed change. One that was rejected when it was applied is reported with
    /// `node_id` 0.
    ///
    /// # Errors
    /// [`Error::Configuration`]: the member must stop.
    pub fn apply_conf_change(&mut self, change: &ConfChange) -> Result<ConfState, Error> {
        self.tracker.apply(change, self.log.last())?;
        self.record(EventKind::Configured(self.conf_state()));
        self.configuration_changed();
        Ok(self.tracker.conf_state())
    }

    /// Records `snapshot` as available for followers, and drops the entries up to `until` from the Raft log.
    pub fn compact(&mut self, snapshot: Snapshot, until: LogIndex) {
        self.log.compact(snapshot, until.0);
        // A follower that waits for a WAL read may need entries that were just dropped.
        self.send_instead_of_compacted();
    }

    /// Takes a request to read evicted entries back from the WAL. There is no further request until [`Raft::entries_read`].
    pub fn take_disk_read(&mut self) -> Option<DiskRead> {
        if self.disk_read_from.is_some() {
            return None;
        }
        let from_apply = self.apply_waits_for_disk.then(|| self.log.applying() + 1);
        let waiting = self.tracker.members().iter().filter(|progress| progress.waits_for_disk);
        let from = from_apply.or_else(|| waiting.map(|progress| progress.next).min())?;
        self.disk_read_from = Some(from);
        let bytes_max = self.config.message_bytes_max.max(self.config.applying_bytes_max);
        let until = self.log.durable();
        let terms = self.log.terms(from, until);
        Some(DiskRead { from: LogIndex(from), until: LogIndex(until), bytes_max, terms })
    }

    /// Delivers the result of a [`DiskRead`]. Empty `entries` means that they were purged, so waiting followers get a snapshot.
    ///
    /// # Errors
    /// [`Error::BrokenLog`] if entries that are not applied yet are gone.
    pub fn entries_read(&mut self, entries: &[Entry]) -> Result<(), Error> {
        let from = self.disk_read_from.take().unwrap_or_default();
        // The log may have changed meanwhile.
        let count = entries.iter().take_while(|entry| self.log.matches(EntryId::of(entry))).count();
        let is_gone = entries.is_empty();
        let entries = &entries[..count];
        // If this read was for a follower and starts elsewhere, apply keeps waiting for a read of its own.
        let index = self.log.applying() + 1;
        if self.apply_waits_for_disk && from == index {
            self.apply_waits_for_disk = false;
            if is_gone {
                return Err(Error::BrokenLog(format!("entry {index} is committed and not on disk any more")));
            }
            self.committed_from_disk = self.log.take_committed_from(entries);
        }
        if self.role == Role::Leader {
            self.send_from_disk(entries, is_gone.then_some(from));
        }
        Ok(())
    }

    /// Queues a message. Votes and acknowledgements are held until the state that they depend on is durable (contract C3).
    pub(crate) fn send(&mut self, mut message: Message) {
        let kind = message.r#type();
        if message.from == 0 {
            message.from = self.id;
        }
        if has_no_term(kind) {
            message.term = 0;
        } else if message.term == 0 {
            message.term = self.term;
        }
        if self.abstains() {
            self.withhold_promises(&mut message);
        }
        self.attach_commit(&mut message);
        // With pipelining, vote requests are held too. Otherwise a candidate could win a term, forget it in a crash, and win it again with
        // other entries. It also keeps a member with a hung disk from disrupting elections.
        let is_held = self.pipeline.is_some() && is_vote_request(kind);
        if !waits_for_disk(kind) && !is_held {
            assert_ne!(message.to, self.id, "only acknowledgements and votes go to oneself");
            self.messages.push(message);
            return;
        }
        // Entries that become durable together are acknowledged once.
        if kind == MessageType::MsgAppResp
            && (message.to == self.id || self.pipeline.is_some())
            && let Some(last) = self.messages_after_persist.last_mut()
            && (last.to, last.r#type, last.term) == (message.to, message.r#type, message.term)
            && !last.reject
            && !message.reject
        {
            last.index = last.index.max(message.index);
            return;
        }
        if message.to == self.id
            || self.pipeline.is_none()
            || self.messages_after_persist.len() < HELD_MESSAGES_MAX
        {
            self.messages_after_persist.push(message);
        }
    }

    /// Enters `term`, and clears the state of the previous term or role.
    pub(crate) fn reset(&mut self, term: u64) {
        assert!(term >= self.term, "the term never decreases");
        if self.term != term {
            self.term = term;
            self.vote = 0;
        }
        self.leader = 0;
        self.election_elapsed = 0;
        self.heartbeat_elapsed = 0;
        self.election_timeout = self.config.election_ticks + self.prng.below(self.config.election_ticks);
        self.transferee = 0;
        self.tracker.forget_votes();
        self.tracker.reset(self.id, self.log.last());
        self.own_term_start = u64::MAX;
        self.pending_conf_index = 0;
        self.uncommitted_bytes = 0;
        self.reads = ReadQueue::default();
        if let Some(pipeline) = &mut self.pipeline {
            *pipeline = Pipeline::default();
        }
    }

    /// Drops from memory what is on disk and not needed soon.
    pub(crate) fn evict(&mut self) {
        let bytes_max = self.config.cache_bytes_max;
        // A member without peers need not cache entries for followers.
        let is_alone = self.tracker.members().len() <= 1 && bytes_max != u64::MAX;
        let until = if is_alone { self.log.applying() } else { 0 };
        self.log.evict(bytes_max, until);
        if self.pipeline.is_some() {
            self.log.trim(bytes_max / SPARE_CACHE_DIVISOR, self.last_unneeded());
        }
    }

    /// The last entry that is applied and, on a leader, replicated to all followers.
    fn last_unneeded(&self) -> u64 {
        let followers = self.tracker.members().iter().filter(|_| self.role == Role::Leader);
        followers.map(|progress| progress.matched).fold(self.log.applied(), u64::min)
    }
}

/// Entries that nothing waits for may take this part of the cache. They spare the next leader a read of its WAL.
const SPARE_CACHE_DIVISOR: u64 = 8;

fn snapshot_of(id: EntryId, conf_state: &ConfState) -> Snapshot {
    let metadata =
        proto::raftpb::SnapshotMetadata { conf_state: conf_state.clone(), index: id.index, term: id.term };
    Snapshot { data: None, metadata }
}

/// For comparisons with another implementation.
impl Raft {
    /// The randomized election timeout in ticks. It is drawn again whenever the term or role changes.
    pub fn election_timeout(&self) -> u64 {
        self.election_timeout
    }

    /// Drops the events and restarts the random numbers, so that a model checker finds equal states equal.
    #[doc(hidden)]
    pub fn forget_history(&mut self) {
        self.events.clear();
        self.reported_leader = self.leader;
        self.prng = Prng::new(self.config.seed);
    }

    /// The internal state under the names of Go's Raft library, which tests compare after every step.
    pub fn describe(&self) -> crate::describe::Description<'_> {
        crate::describe::Description(self)
    }
}
