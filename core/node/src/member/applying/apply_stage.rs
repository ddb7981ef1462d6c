//! The apply stage: applies committed entries, and schedules backend commits, compactions and snapshots.

mod commits;
mod maintenance;
mod snapshots;

use crate::config::BootConfig;
use crate::event::{Event, Events};
use crate::io::{Failure, Reply};
use crate::member::applying::compactions::Compactions;
use crate::member::applying::growth::Growth;
use crate::member::durability::wal_budget::WalBudget;
use crate::member::integrity::history::digest::{Digest, Lineage, Point, access_of};
use crate::member::queues::Queues;
use apply::auth::Tokens;
use apply::lease::Lessor;
use apply::{Answer, Applier, Effect, Refusal, TokensOf};
use backend::{FileState, Task};
use commits::Barrier;
use maintenance::Defragmentations;
use proto::raftpb::{ConfChange, Entry, EntryType};
use snapshots::{Described, PendingSnapshot};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use stdx::Instant;
use types::{LeaseId, LogIndex, MemberId, Term};

/// Feeds committed entries to the `Applier`, and produces the tasks of the backend writer.
pub(crate) struct ApplyStage {
    applier: Applier,
    config: BootConfig,
    own: MemberId,
    waiting: VecDeque<Entry>,
    tasks: Vec<Task>,
    commits_in_flight: usize,
    /// Time at which the oldest change in the buffer was made; `None` while it is empty.
    dirty_since: Option<Instant>,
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
    /// See [`crate::Node::take_costliest`]; with its operations and its size.
    costliest: Option<((usize, usize), Entry, Outcome)>,
    /// What [`ApplyStage::lease_keys`] has encoded since the last run: many requests for a large lease cost as much as one.
    lease_keys: BTreeMap<LeaseId, Answer>,
    /// Rules that take effect after the present entry.
    pub(crate) new_prefix_rules: Option<Arc<admission::prefix::PrefixRules>>,
}

/// The bytes of an entry's response without its header, or its error.
type Outcome = Result<usize, Refusal>;

/// `keys` of `LeaseTimeToLiveResponse`.
const LEASE_KEYS_FIELD: u32 = 5;

impl ApplyStage {
    /// The stage over `applier`; the newest snapshot in the WAL is at `last_snapshot`.
    pub fn new(applier: Applier, config: BootConfig, own: MemberId, last_snapshot: LogIndex) -> Self {
        let lessor = Lessor::new(config.checkpoints_leases).with_keys(applier.leases().attached().clone());
        for lease in applier.leases().iter() {
            // As in etcd, whose members may have had other timing flags before.
            let ttl = lease.ttl.max(applier.min_lease_ttl());
            lessor.grant(LeaseId(lease.id), ttl, lease.remaining_ttl, Instant::ZERO);
        }
        let tokens = Arc::new(Tokens::new(config.token_ttl));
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
            new_prefix_rules: config.prefix_rules.clone(),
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
    pub fn run(&mut self, now: Instant) -> apply::Result<Vec<Reply>> {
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

    /// Its part of [`crate::Node::queues`].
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

    /// Returns whether new rules have taken effect, which the next view must show.
    pub fn take_prefix_rules(&mut self) -> bool {
        let Some(rules) = self.new_prefix_rules.take_if(|_| !self.applier.is_amid_entry()) else {
            return false;
        };
        self.applier.set_prefix_rules(rules);
        true
    }

    /// Does a bounded part of the count for those rules; true while more is left (contract C9).
    pub fn step_usage(&mut self) -> bool {
        self.applier.step_usage(STEP_OPERATIONS) || self.new_prefix_rules.is_some()
    }

    /// Returns a view of the applied state for readers.
    pub fn publish(&mut self) -> apply::View {
        self.applier.publish()
    }

    fn follow_up(&mut self, now: Instant) {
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
}

/// Keys read or written after which the remaining entries wait for the member's next pass.
const STEP_OPERATIONS: usize = 5000;
