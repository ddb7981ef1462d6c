//! The apply stage: applies committed entries, and schedules backend commits, compactions and snapshots.

use crate::config::BootConfig;
use crate::event::{Event, Events};
use crate::io::{Failure, Reply};
use crate::member::applying::compactions::Compactions;
use crate::member::applying::growth::{Growth, Sizes, Wait};
use crate::member::durability::wal_budget::WalBudget;
use crate::member::integrity::history::digest::{Digest, Lineage, Point, access_of, stamp_of};
use crate::member::integrity::history::file::Checkpoint;
use crate::member::internal::alarms::FIRST_TERM;
use crate::member::queues::Queues;
use apply::{Answer, Applier, Effect, Refusal, TokensOf};
use auth::Tokens;
use backend::{CompactionHash, FileState, Task};
use lease::Lessor;
use proto::raftpb::{self, ConfChange, ConfState, Entry, EntryType, SnapshotMetadata};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use types::{LeaseId, LogIndex, MemberId, RequestId, Term};

/// A snapshot that waits for the backend to hold its state durably.
struct PendingSnapshot {
    index: LogIndex,
    snapshot: Described,
}

/// A snapshot, and the history digest at its last entry.
type Described = (raftpb::Snapshot, Checkpoint);

/// An action that waits until the backend has committed all entries up to `index` (contract C8).
struct Barrier {
    index: LogIndex,
    then: Then,
}

/// What happens after a [`Barrier`].
enum Then {
    Answer(RequestId),
    Reply(Reply),
    /// Pin the committed state as the image of this snapshot for a peer.
    TakeImage(Box<Described>),
}

/// The requests that wait for a defragmentation.
#[derive(Default)]
struct Defragmentations {
    in_progress: Vec<RequestId>,
    /// Requests for the next defragmentation, which has not started yet.
    waiting: Vec<RequestId>,
    /// The compacted revision when the last waiting request arrived.
    after_revision: i64,
    /// Whether a client sent one of the waiting requests. Only then may writes be delayed to keep disk space for the copy.
    is_requested: bool,
}

/// Feeds committed entries to the `Applier`, and produces the tasks of the backend writer.
pub struct ApplyStage {
    applier: Applier,
    config: BootConfig,
    own: MemberId,
    waiting: VecDeque<Entry>,
    tasks: Vec<Task>,
    commits_in_flight: usize,
    /// Time at which the oldest change in the buffer was made, in nanoseconds; `None` while it is empty.
    dirty_since: Option<u64>,
    compactions: Compactions,
    /// `None` in tools, which commit after each step anyway.
    pub(crate) growth: Option<Growth>,
    /// Whether the last commit has asked the writer not to pause.
    has_hurried: bool,
    snapshot: Option<PendingSnapshot>,
    barriers: VecDeque<Barrier>,
    image: Option<(Described, FileState)>,
    defragmentations: Defragmentations,
    last_snapshot: LogIndex,
    /// Forces a snapshot, even at the index of the last one.
    pub(crate) is_snapshot_requested: bool,
    pub(crate) wal_budget: WalBudget,
    /// The history digest of the applied entries. Boot replaces the initial value with one that peers can compare.
    pub(crate) digest: Digest,
    wants_no_space_alarm: bool,
    changes: Vec<ConfChange>,
    lessor: Arc<Lessor>,
    tokens: Arc<Tokens>,
    /// See [`crate::Booted::drops_v2_keys`].
    pub(crate) drops_v2_keys: bool,
    pub(crate) events: Events,
    /// [`Event::Applied`], if it is wanted. It has its own queue, so that it displaces no other event.
    pub(crate) applied_events: Option<Events>,
    /// The entry that apply has begun and not finished.
    unfinished: Option<Entry>,
    /// See [`crate::Member::take_costliest`]; with its operations and its size.
    costliest: Option<((usize, usize), Entry, Outcome)>,
    /// What [`ApplyStage::lease_keys`] has encoded since the last run: many requests for a large lease cost as much as one.
    lease_keys: BTreeMap<LeaseId, Answer>,
}

/// The bytes of an entry's response without its header, or its error.
type Outcome = Result<usize, Refusal>;

/// `keys` of `LeaseTimeToLiveResponse`.
const LEASE_KEYS_FIELD: u32 = 5;

impl ApplyStage {
    pub fn limit_buffer(&mut self, limits: backend::Limits) {
        self.config.limits = limits;
    }

    /// The stage over `applier`; the newest snapshot in the WAL is at `last_snapshot`.
    pub fn new(applier: Applier, config: BootConfig, own: MemberId, last_snapshot: LogIndex) -> Self {
        let lessor = Lessor::new(config.checkpoints_leases).with_keys(applier.leases().attached().clone());
        for lease in applier.leases().iter() {
            // As in etcd, whose members may have had other timing flags before.
            let ttl = lease.ttl.max(applier.min_lease_ttl());
            lessor.grant(LeaseId(lease.id), ttl, lease.remaining_ttl, 0);
        }
        let tokens = Arc::new(Tokens::new(config.token_life_ns));
        let ((LogIndex(index), Term(term)), revision) = (applier.applied(), applier.revision());
        Self {
            digest: Digest::new(Lineage::default(), Point { index, term, revision, ..Point::default() }),
            applier,
            own,
            waiting: VecDeque::new(),
            tasks: Vec::new(),
            commits_in_flight: 0,
            dirty_since: None,
            compactions: Compactions::default(),
            growth: None,
            has_hurried: false,
            snapshot: None,
            barriers: VecDeque::new(),
            image: None,
            defragmentations: Defragmentations::default(),
            last_snapshot,
            is_snapshot_requested: false,
            wal_budget: WalBudget::unlimited(),
            wants_no_space_alarm: false,
            changes: Vec::new(),
            lessor: Arc::new(lessor),
            tokens,
            drops_v2_keys: false,
            events: Events::default(),
            applied_events: config.reports_applied.then(Events::default),
            config,
            unfinished: None,
            costliest: None,
            lease_keys: BTreeMap::new(),
        }
    }

    /// Queues committed entries for apply.
    pub fn take(&mut self, entries: Vec<Entry>) {
        self.waiting.extend(entries);
    }

    /// The committed entries that apply has not begun, in order.
    pub fn waiting(&self) -> impl Iterator<Item = &Entry> {
        self.waiting.iter()
    }

    pub fn defer_responses(&mut self, responses: Arc<apply::DeferredResponses>) {
        self.applier.defer_responses(responses);
    }

    /// Whether entries wait, or one is not done yet.
    pub fn has_entries(&self) -> bool {
        self.applier.is_amid_entry() || !self.waiting.is_empty()
    }

    /// Applies queued entries until [`ApplyStage::is_held_up`] or until it has done [`STEP_OPERATIONS`]. Returns the replies.
    ///
    /// # Errors
    /// An entry cannot be applied; the member must stop.
    pub fn run(&mut self, now: u64) -> apply::Result<Vec<Reply>> {
        let mut replies = Vec::with_capacity(self.waiting.len());
        let mut operations = 0;
        self.lease_keys.clear();
        while !self.is_held_up() && operations < STEP_OPERATIONS && self.prepare_next(&[]) {
            let before = self.applier.buffered_operations();
            let is_resumed = self.applier.is_amid_entry();
            let Some(entry) = self.unfinished.take().or_else(|| self.waiting.pop_front()) else { break };
            let voters_before = (entry.r#type() == EntryType::EntryConfChange).then(|| self.other_voters());
            let reply = if is_resumed { self.applier.go_on()? } else { self.applier.apply(&entry)? };
            let earlier_replies = replies.len();
            let mut outcome = Ok(0);
            if let Some(reply) = reply {
                outcome = reply.result.as_ref().map(|answer| answer.body.len()).map_err(|refusal| *refusal);
                if let Err(refusal) = reply.result {
                    self.record_failure(&entry, refusal);
                }
                replies.push(Reply { id: reply.id, result: reply.result.map_err(Failure::Refused) });
            }
            if self.applier.is_amid_entry() {
                self.unfinished = Some(entry);
                break;
            }
            let effort = self.applier.take_effort().max(self.applier.buffered_operations() - before);
            operations += effort;
            self.record_applied(entry, effort, outcome);
            self.follow_up(now);
            if self.applier.buffered_operations() > 0 {
                self.dirty_since.get_or_insert(now);
            }
            if voters_before.is_some_and(|before| self.other_voters() < before) {
                self.commit_removal(replies.split_off(earlier_replies));
            }
            self.cut_if_due(now);
            self.snapshot_if_due(now);
            if is_resumed {
                // Flushes and snapshots for followers could not start during this entry. Let them run before the next one.
                if self.barriers.back().is_some_and(|barrier| barrier.index > self.applier.frozen_index()) {
                    self.cut();
                }
                break;
            }
        }
        Ok(replies)
    }

    fn other_voters(&self) -> usize {
        self.applier.cluster().voter_set().without(self.own).len()
    }

    /// Commits the removal of another voter at once, and holds its reply until then, as etcd does. The WAL fsyncs no commit
    /// index, so after a crash this member would otherwise need a quorum of the old voters, which may no longer exist.
    fn commit_removal(&mut self, replies: Vec<Reply>) {
        self.cut();
        let index = self.applier.applied().0;
        self.barriers.extend(replies.into_iter().map(|reply| Barrier { index, then: Then::Reply(reply) }));
    }

    /// Returns false if the next entry needs a release marker that is neither among the waiting entries nor in `later`,
    /// which follows them.
    pub fn prepare_next(&mut self, later: &[Entry]) -> bool {
        let next = self.waiting.front().filter(|_| !self.applier.is_amid_entry());
        next.is_none_or(|next| self.applier.prepare(next, self.waiting.iter().skip(1).chain(later)))
    }

    /// Mutable access to the state machine, for callers that decide how the next entry is applied.
    pub fn applier_mut(&mut self) -> &mut Applier {
        &mut self.applier
    }

    #[cold]
    fn record_failure(&mut self, entry: &Entry, refusal: Refusal) {
        if entry.r#type() == EntryType::EntryConfChange {
            self.events.push(Event::ConfChangeInvalid(refusal));
        } else if refusal != Refusal::Compacted && self.events.takes_failures() {
            self.events.push(Event::ApplyFailed { request: apply::summarize(entry), refusal });
        }
    }

    fn record_applied(&mut self, entry: Entry, effort: usize, outcome: Outcome) {
        if let Some(events) = &mut self.applied_events {
            events.push(Event::Applied(Box::new(entry.clone())));
        }
        if let Some(event) = self.applier.take_auth_event() {
            self.events.push(Event::Auth(*event));
        }
        self.wal_budget.applied(&entry);
        let bytes = entry.data.as_ref().map_or(0, |data| data.len());
        self.growth.iter_mut().for_each(|growth| growth.applied(LogIndex(entry.index), bytes as u64));
        self.digest.push(&entry, self.applier.revision(), access_of(&self.applier));
        let cost = (effort, bytes);
        if self.costliest.as_ref().is_none_or(|(most, ..)| cost > *most) {
            self.costliest = Some((cost, entry, outcome));
        }
    }

    pub fn take_costliest(&mut self) -> Option<(Entry, Outcome)> {
        self.costliest.take().map(|(_, entry, outcome)| (entry, outcome))
    }

    /// The index of the newest snapshot in the WAL.
    pub fn last_snapshot(&self) -> LogIndex {
        self.last_snapshot
    }

    /// Whether apply must wait for the backend writer (contract C7). It never waits within an entry, because the backend commits only whole
    /// entries.
    pub fn is_held_up(&self) -> bool {
        !self.applier.is_amid_entry() && (self.is_buffer_full() || self.growth_wait().is_some())
    }

    fn is_buffer_full(&self) -> bool {
        self.applier.buffered_bytes() >= self.config.limits.bytes_hard as u64 || self.borrows_much()
    }

    fn growth_wait(&self) -> Option<Wait> {
        let next = self.waiting.front().filter(|_| !self.applier.is_amid_entry())?;
        let entry_bytes = next.data.as_ref().map_or(0, |data| data.len() as u64);
        self.growth.as_ref()?.wait(Sizes::of(&self.applier), entry_bytes, self.has_maintenance())
    }

    pub fn waits_for_maintenance(&self) -> bool {
        self.growth_wait() == Some(Wait::Maintenance)
    }

    /// Whether a compaction or a defragmentation is about to free space.
    pub fn has_maintenance(&self) -> bool {
        self.compactions.will_free_pages() || !self.defragmentations.in_progress.is_empty()
    }

    /// The entries up to `commit` were committed before this member had them, or before it started.
    pub fn catches_up_to(&mut self, commit: LogIndex) {
        if let Some(growth) = self.growth.as_mut().filter(|_| commit > self.applier.applied().0) {
            growth.catches_up_to(commit, Sizes::of(&self.applier));
        }
    }

    /// Whether the index must not change until a commit is done, because that could copy too much of it.
    fn borrows_much(&self) -> bool {
        self.applier.borrowed_bytes() >= self.config.limits.bytes_hard
    }

    /// Starts a backend commit or a snapshot if one is due.
    pub fn tick(&mut self, now: u64) {
        if !self.applier.is_amid_entry() {
            self.cut_if_due(now);
            self.snapshot_if_due(now);
            if !self.has_hurried && self.is_in_a_hurry() {
                self.cut();
            }
        }
    }

    /// Whether entries or a client's defragmentation wait for work that the writer does with pauses.
    fn is_in_a_hurry(&self) -> bool {
        let is_queued = !self.defragmentations.waiting.is_empty() && self.compactions.is_in_backend();
        is_queued || self.waits_for_maintenance()
    }

    /// When [`ApplyStage::tick`] is due, in nanoseconds.
    pub fn wake_at(&self) -> Option<u64> {
        // A commit in progress needs no timer: its completion wakes the stage.
        let cut_at = self.dirty_since.filter(|_| self.commits_in_flight == 0);
        let cut_at = cut_at.map(|since| since + self.config.limits.interval_ns);
        cut_at.into_iter().chain(self.compactions.wake_at()).min()
    }

    /// Does a bounded part of a compaction's index work; true while more is left (contract C9).
    pub fn step_compaction(&mut self, now: u64) -> bool {
        self.begin_next_compaction();
        let limits = (self.borrows_much(), self.config.compaction_batch_limit);
        if let Some(task) = self.compactions.step(&mut self.applier, &mut self.events, limits, now) {
            self.tasks.push(Task::Compact(task));
            self.start_defragmentation();
        }
        self.compactions.has_index_work()
    }

    /// At boot: repeats a compaction that was interrupted.
    pub fn resume_compaction(&mut self, revision: i64) {
        self.compactions.accept(revision, None, LogIndex(0), None);
        self.begin_next_compaction();
    }

    fn begin_next_compaction(&mut self) {
        if self.applier.is_amid_entry() {
            return;
        }
        let Some(entry) = self.compactions.begin_next(&mut self.events) else { return };
        // The commit of the compaction's own entry goes first (contract C6).
        if self.applier.frozen_index() < entry {
            self.cut();
        }
        self.maintenance_begins();
    }

    fn maintenance_begins(&mut self) {
        self.growth.iter_mut().for_each(|growth| growth.maintenance_begins(Sizes::of(&self.applier)));
    }

    /// As [`ApplyStage::defragment`], for a client.
    pub fn defragment_on_request(&mut self, id: RequestId) {
        self.defragmentations.is_requested = true;
        self.defragment(id);
    }

    /// Defragments the backend, after the compactions accepted so far.
    pub fn defragment(&mut self, id: RequestId) {
        self.defragmentations.waiting.push(id);
        self.defragmentations.after_revision = self.applier.compact_revision();
        self.start_defragmentation();
    }

    pub fn is_defragmenting(&self) -> bool {
        !self.defragmentations.in_progress.is_empty() || !self.defragmentations.waiting.is_empty()
    }

    fn start_defragmentation(&mut self) {
        let Defragmentations { in_progress, waiting, after_revision, is_requested } =
            &mut self.defragmentations;
        if in_progress.is_empty()
            && !waiting.is_empty()
            && self.compactions.are_submitted_up_to(*after_revision)
        {
            *in_progress = std::mem::take(waiting);
            if std::mem::take(is_requested)
                && let Some(growth) = &mut self.growth
            {
                growth.reserve_room_for_copy(Sizes::of(&self.applier));
            }
            self.tasks.push(Task::Defragment(self.config.defragmentation));
            self.maintenance_begins();
        }
    }

    /// Replies to the requests that waited for the defragmentation, and starts one for those that came meanwhile.
    fn end_defragmentation(&mut self, outcome: Result<Answer, Failure>) -> Vec<Reply> {
        let done = std::mem::take(&mut self.defragmentations.in_progress);
        assert!(!done.is_empty(), "C6: the writer ends only a defragmentation that it was given");
        self.growth.iter_mut().for_each(Growth::copy_ended);
        self.start_defragmentation();
        done.into_iter().map(|id| Reply { id, result: outcome.clone() }).collect()
    }

    /// The hashes of the last compactions, oldest first.
    pub fn compaction_hashes(&self) -> &Arc<[CompactionHash]> {
        self.compactions.hashes()
    }

    /// Takes an event of the writer; returns replies that waited for it.
    pub fn backend_event(&mut self, event: backend::Event) -> Vec<Reply> {
        match event {
            backend::Event::Committed { file, index } => {
                self.commits_in_flight -= 1;
                let (before, has_maintenance) = (Sizes::of(&self.applier), self.has_maintenance());
                self.applier.committed(file, index);
                if let Some(growth) = self.growth.as_mut().filter(|_| has_maintenance) {
                    growth.committed(before, Sizes::of(&self.applier));
                }
                self.pass_barriers()
            }
            backend::Event::CompactionBatch { file, revision, .. } => {
                self.applier.compacted(file, revision);
                Vec::new()
            }
            backend::Event::Compacted { file, revision, hash, .. } => {
                self.applier.compacted(file, revision);
                let (done, answer) = (self.compactions.finished(revision, hash), self.empty_answer());
                done.into_iter().map(|id| Reply { id, result: Ok(answer.clone()) }).collect()
            }
            backend::Event::Defragmented { file } => {
                self.applier.file_replaced(file);
                // A compaction may follow, in a file of another size.
                self.maintenance_begins();
                self.end_defragmentation(Ok(self.empty_answer()))
            }
            backend::Event::NotDefragmented { error } => {
                self.end_defragmentation(Err(Failure::NotDefragmented(error.to_string().into())))
            }
        }
    }

    /// Tasks for the writer, in order, up to the first commit that would put the backend ahead of the WAL (contract C3).
    pub fn take_tasks(&mut self, wal_index: LogIndex) -> Vec<Task> {
        let is_ahead =
            |task: &Task| matches!(task, Task::Commit(frozen) if frozen.consistent.index > wal_index);
        let ready = self.tasks.iter().position(is_ahead).unwrap_or(self.tasks.len());
        self.tasks.drain(..ready).collect()
    }

    /// A snapshot whose state is durable in the backend now, to be written into the WAL.
    pub fn take_snapshot(&mut self) -> Option<Described> {
        let durable = self.applier.durable_index();
        self.snapshot.take_if(|pending| pending.index <= durable).map(|pending| {
            assert!(pending.index >= self.last_snapshot, "C2: the snapshot index never decreases");
            self.last_snapshot = pending.index;
            pending.snapshot
        })
    }

    /// Commits the backend up to the last applied entry, then replies to `id`; returns the replies that are due now.
    pub fn flush(&mut self, id: RequestId) -> Vec<Reply> {
        self.put_barrier(Then::Answer(id))
    }

    /// Requests an image of the applied state for a peer's snapshot, unless one is pending or an entry is partly applied.
    pub fn begin_image(&mut self) {
        let is_in_progress = self.barriers.iter().any(|barrier| matches!(barrier.then, Then::TakeImage(_)));
        if self.image.is_none() && !is_in_progress && !self.applier.is_amid_entry() {
            let (index, term) = self.applier.applied();
            let snapshot = Box::new(self.make_snapshot(index, term));
            let answers = self.put_barrier(Then::TakeImage(snapshot));
            assert!(answers.is_empty(), "earlier barriers were passed when their commit finished");
        }
    }

    /// Takes the image once it is committed.
    pub fn take_image(&mut self) -> Option<(Described, FileState)> {
        self.image.take()
    }

    /// Freezes the write buffer, and schedules `then` for when the backend has committed the last applied entry.
    fn put_barrier(&mut self, then: Then) -> Vec<Reply> {
        self.cut_rest();
        self.barriers.push_back(Barrier { index: self.applier.applied().0, then });
        self.pass_barriers()
    }

    /// Completes the barriers that the backend has reached. This runs after every commit, so an image is at exactly the index of its
    /// snapshot (contract C8).
    fn pass_barriers(&mut self) -> Vec<Reply> {
        let durable = self.applier.durable_index();
        let mut replies = Vec::new();
        while let Some(barrier) = self.barriers.pop_front_if(|barrier| barrier.index <= durable) {
            match barrier.then {
                Then::Answer(id) => replies.push(Reply { id, result: Ok(self.empty_answer()) }),
                Then::Reply(reply) => replies.push(reply),
                Then::TakeImage(snapshot) => {
                    assert_eq!(
                        snapshot.0.metadata.index, durable.0,
                        "C8: an image is at the index that it claims"
                    );
                    self.image = Some((*snapshot, self.applier.file().clone()));
                }
            }
        }
        replies
    }

    fn empty_answer(&self) -> Answer {
        Answer { revision: self.applier.revision(), body: Default::default() }
    }

    /// Returns and clears the request to propose a NOSPACE alarm.
    pub fn take_no_space_alarm(&mut self) -> bool {
        std::mem::take(&mut self.wants_no_space_alarm)
    }

    /// The changes of the configuration that were applied or rejected since the last call (contract C13).
    pub fn take_changes(&mut self) -> Vec<ConfChange> {
        std::mem::take(&mut self.changes)
    }

    /// Starts a backend commit if anything was applied since the last one, unless an entry is partly applied.
    pub fn cut_rest(&mut self) {
        let has_rest =
            self.applier.buffered_operations() > 0 || self.applier.applied().0 > self.applier.frozen_index();
        if has_rest && !self.applier.is_amid_entry() {
            self.cut();
        }
    }

    /// Whether all frozen buffers are committed.
    pub fn is_settled(&self) -> bool {
        self.commits_in_flight == 0
    }

    /// Its part of [`crate::Member::queues`].
    pub fn queues(&self) -> Queues {
        let bytes = |entry: &Entry| entry.data.as_ref().map_or(0, |data| data.len() as u64);
        let Defragmentations { in_progress, waiting, .. } = &self.defragmentations;
        Queues {
            committed_bytes: self.waiting.iter().rev().skip(1).map(bytes).sum(),
            buffered_bytes: self.applier.buffered_bytes(),
            buffered_bytes_max: self.config.limits.bytes_hard as u64,
            commits: self.commits_in_flight,
            waiting_requests: self.barriers.len() + in_progress.len() + waiting.len(),
            maintenance_tasks: self.tasks.iter().filter(|task| !matches!(task, Task::Commit(_))).count(),
            ..Queues::default()
        }
    }

    /// The state machine.
    pub fn applier(&self) -> &Applier {
        &self.applier
    }

    pub fn set_min_lease_ttl(&mut self, seconds: i64) {
        self.applier.set_min_lease_ttl(seconds);
    }

    /// The lease deadlines.
    pub fn lessor(&self) -> &Arc<Lessor> {
        &self.lessor
    }

    /// The simple auth tokens.
    pub fn tokens(&self) -> &Arc<Tokens> {
        &self.tokens
    }

    /// Takes over the simple tokens of the previous boot.
    pub fn replace_tokens(&mut self, tokens: Arc<Tokens>) {
        self.tokens = tokens;
    }

    /// Takes over the v2 watchers of the previous boot.
    pub fn inherit_v2(&mut self, shared: Arc<apply::v2::Shared>) {
        self.drops_v2_keys |= shared.store().has_user_data() && !self.applier.v2_store().was_used();
        self.applier.inherit_v2(shared);
    }

    /// The keys attached to a lease, as the fields of a response.
    pub fn lease_keys(&mut self, lease: LeaseId) -> Result<Answer, Refusal> {
        if let Some(answer) = self.lease_keys.get(&lease) {
            return Ok(answer.clone());
        }
        if !self.applier.leases().contains(lease.0) {
            return Err(Refusal::LeaseNotFound);
        }
        let mut body = Vec::new();
        self.applier.leases().attached().read(lease, |keys| {
            keys.iter().for_each(|key| prost::encoding::bytes::encode(LEASE_KEYS_FIELD, key, &mut body));
        });
        let answer = Answer { revision: self.applier.revision(), body: body.into() };
        Ok(self.lease_keys.entry(lease).or_insert(answer).clone())
    }

    /// Returns a view of the applied state for readers.
    pub fn publish(&mut self) -> apply::View {
        self.applier.publish()
    }

    fn follow_up(&mut self, now: u64) {
        for effect in self.applier.take_effects() {
            match effect {
                Effect::Compact { revision, previous, waits } => {
                    self.compactions.accept(revision, Some(previous), self.applier.applied().0, waits);
                    self.begin_next_compaction();
                }
                Effect::RaiseNoSpace => self.wants_no_space_alarm = true,
                Effect::ConfApplied(change) => self.changes.push(change),
                Effect::LeaseGranted(lease) => {
                    self.lessor.grant(LeaseId(lease.id), lease.ttl, lease.remaining_ttl, now);
                }
                Effect::LeaseRevoked(id) => self.lessor.revoke(id),
                Effect::LeaseKept(id) => self.lessor.retry(id, now),
                Effect::LeaseCheckpointed(lease) => {
                    self.lessor.checkpoint(LeaseId(lease.id), lease.remaining_ttl, now);
                }
                Effect::TokenGiven { letters, user } => self.tokens.add(letters, user, now),
                Effect::TokensTaken(TokensOf::User(user)) => self.tokens.forget(&user),
                Effect::TokensTaken(TokensOf::Everybody) => self.tokens.clear(),
            }
        }
    }

    fn cut_if_due(&mut self, now: u64) {
        let Some(since) = self.dirty_since else { return };
        let limits = &self.config.limits;
        let is_old = now >= since + limits.interval_ns;
        let is_large = self.applier.buffered_operations() >= limits.operations
            || self.applier.buffered_bytes() >= limits.bytes_soft as u64;
        // Changes that arrive during a commit wait for it to finish, even if the buffer is full. Otherwise each finished commit
        // would make room for just one of its own size, and a queue of small commits, with two fsyncs each, would never drain.
        if self.commits_in_flight == 0
            && (is_old || is_large || self.is_buffer_full() || self.growth_wait().is_some())
        {
            self.cut();
        }
    }

    /// Freezes the write buffer, even if it is empty, and queues its commit. Call it only between entries (contract C5).
    pub fn cut(&mut self) {
        self.has_hurried = self.is_in_a_hurry();
        if self.has_hurried {
            self.applier.hurry_maintenance();
        }
        self.applier.set_stamp(stamp_of(self.own, self.digest.anchor));
        let frozen = self.applier.freeze();
        self.dirty_since = None;
        self.commits_in_flight += 1;
        self.tasks.push(Task::Commit(frozen));
    }

    fn snapshot_if_due(&mut self, now: u64) {
        let (index, term) = self.applier.applied();
        let has_reached_count = index.0 - self.last_snapshot.0 > self.config.snapshot_count;
        let is_due = has_reached_count
            || self.wal_budget.needs_snapshot(now)
            || self.is_snapshot_requested
            || [self.applier.last_unreadable(), self.applier.last_unmarked()]
                .into_iter()
                .flatten()
                .any(|unreadable| self.last_snapshot < unreadable && unreadable <= index);
        // A snapshot of the first term marks a restored member. A founder with one would vote like a member that has its Raft log.
        let has_only_bootstrap = term.0 <= FIRST_TERM && self.last_snapshot == LogIndex(0);
        if self.snapshot.is_some() || !is_due || has_only_bootstrap {
            return;
        }
        if std::mem::take(&mut self.is_snapshot_requested) {
            self.cut_rest();
        } else {
            self.cut();
        }
        self.wal_budget.snapshot_begins();
        let (previous, is_forced) = (self.last_snapshot, !has_reached_count);
        self.events.push(Event::SnapshotTriggered { applied: index, previous, is_forced });
        self.snapshot = Some(PendingSnapshot { index, snapshot: self.make_snapshot(index, term) });
    }

    fn make_snapshot(&self, index: LogIndex, term: Term) -> Described {
        assert!(
            !self.applier.is_amid_entry(),
            "C27: a snapshot has the v2 store and the members after a whole entry"
        );
        let cluster = self.applier.cluster();
        let conf_state: ConfState = cluster.conf_state();
        let snapshot = raftpb::Snapshot {
            // Limit the v2 event history: its 1,000 events may be far larger than the keys, and saving makes several copies.
            data: Some(self.applier.v2_store().to_json_within(self.config.limits.bytes_hard).into()),
            metadata: SnapshotMetadata { conf_state, index: index.0, term: term.0 },
        };
        (snapshot, Checkpoint::of(&self.digest))
    }
}

/// Keys read or written after which the remaining entries wait for the member's next pass.
const STEP_OPERATIONS: usize = 5000;
