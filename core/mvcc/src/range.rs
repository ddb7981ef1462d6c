//! Reads a range in bounded steps, directly into the encoded response.

use crate::answer::{Pairs, RangeAnswer, RecordLocation, Unread};
use crate::budget::Budget;
use crate::index::{Found, KeyRange, Scan, SplitKey};
use crate::key_pair::{KeyPair, PackedKeys};
use crate::sort::{Direction, RANKED_BYTES, Rank, Sort};
use crate::view::View;
use crate::{Error, Result};
use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::mvccpb::KeyValue;
use std::ops::ControlFlow;

/// How sorting and the limit are applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Plan {
    /// Key order; the limit is applied during the scan.
    Natural,
    /// The limit is applied in key order, then the KVs are sorted (sort order NONE with a target other than KEY).
    CutThenSort,
    /// The whole range is read, filtered and sorted, then the limit is applied.
    Whole,
}

/// A range read in progress. Each [`RangeRead::step`] handles a bounded number of keys and bytes (contract C9).
pub struct RangeRead {
    view: View,
    request: RangeRequest,
    scan: Scan,
    revision: i64,
    is_explicit: bool,
    plan: Plan,
    limit: usize,
    /// KVs to be sorted, or those of which only the keys are wanted.
    found: Vec<(Bytes, Found)>,
    /// Records to be copied, in the order of the response.
    places: Vec<RecordLocation>,
    pairs: Pairs,
    packed: PackedKeys,
    unread: Unread,
    /// Bytes that are copied before the rest is packed or left unread.
    copied_max: usize,
    count: usize,
    /// KVs that have passed the filters so far, before the limit is applied.
    matched: usize,
    /// KVs that a long read will gather, known before it allocates for them; 0 if they were not counted.
    expected: usize,
    /// Bytes of keys and values that were copied to be sorted.
    sorted_bytes: usize,
    phase: Phase,
}

enum Phase {
    Index,
    /// Counts the keys that the index phase has not reached.
    Count(Box<Scan>),
    /// Gives each of the `left` KVs its rank.
    Rank {
        sort: Sort,
        left: std::vec::IntoIter<(Bytes, Found)>,
    },
    Merge(Sort),
    /// Writes KVs without values.
    Keys {
        next: usize,
    },
    /// Copies records.
    Values {
        next: usize,
    },
    /// Measures the records that are left unread.
    Lengths {
        next: usize,
    },
    Done,
}

impl RangeRead {
    /// Starts the read of `request` on `view`. The caller has validated the request's key and sort options.
    ///
    /// # Errors
    /// [`Error::FutureRevision`], [`Error::Compacted`].
    pub fn new(view: View, request: RangeRequest) -> Result<Self> {
        let revision = view.read_revision(request.revision)?;
        let is_explicit = request.revision > 0;
        let range = KeyRange::new(&request.key, &request.range_end);
        let limit = usize::try_from(request.limit).unwrap_or(0);
        let plan = plan(&request);
        Ok(Self {
            view,
            request,
            scan: Scan::new(range, revision),
            revision,
            is_explicit,
            plan,
            limit,
            found: Vec::new(),
            places: Vec::new(),
            pairs: Pairs::default(),
            packed: PackedKeys::default(),
            unread: Unread::default(),
            copied_max: usize::MAX,
            count: 0,
            matched: 0,
            expected: 0,
            sorted_bytes: 0,
            phase: Phase::Index,
        })
    }

    /// Makes the read copy only about `copied_max` bytes. The rest of the response is produced in pieces ([`RangeAnswer::next_piece`]), so
    /// that its values are not held in memory (contract C21).
    #[must_use]
    pub fn deferring(self, copied_max: usize) -> Self {
        Self { copied_max, ..self }
    }

    /// Lowers the limit of [`RangeRead::deferring`] between two steps.
    pub fn copy_at_most(&mut self, copied_max: usize) {
        self.copied_max = self.copied_max.min(copied_max);
    }

    /// Makes the read see only the first `changes` changes of the transaction at its revision.
    #[must_use]
    pub fn amid_txn(mut self, changes: i64) -> Self {
        self.scan.stop_after(changes);
        self
    }

    /// Makes the read encode its KVs as the `prev_kvs` of a `DeleteRangeResponse`.
    #[must_use]
    pub fn as_deleted(mut self) -> Self {
        self.pairs.are_deleted = true;
        self
    }

    /// Whether it reads a range, and not one key.
    pub fn is_list(&self) -> bool {
        !self.request.range_end.is_empty()
    }

    /// An estimate of the read's peak memory use, including its next step.
    pub fn held_bytes(&self) -> usize {
        let is_sorted = self.request.sort_target() != SortTarget::Key;
        let per_pair = match (is_sorted, self.request.keys_only) {
            (true, _) => size_of::<(Bytes, Found)>() + RANKED_BYTES + size_of::<RecordLocation>(),
            (false, true) if self.plan == Plan::Natural => 0,
            (false, true) => size_of::<(Bytes, Found)>(),
            (false, false) => size_of::<RecordLocation>(),
        };
        let pairs = self.matched.max(self.expected).min(self.best_max().unwrap_or(usize::MAX));
        pairs * per_pair + self.sorted_bytes + self.pairs.len() + self.packed.held_bytes()
    }

    /// Does a bounded part of the work, of about `keys` keys; as [`RangeRead::advance`] with a budget of its own.
    ///
    /// # Errors
    /// As [`RangeRead::advance`].
    pub fn step(&mut self, keys: usize) -> Result<Option<RangeAnswer>> {
        self.advance(&mut Budget::new(keys))
    }

    /// Continues until `budget` is spent. Returns the response at the end.
    ///
    /// # Errors
    /// [`Error::Compacted`] or [`Error::Overtaken`] if a compaction has passed the read's revision; [`Error::Backend`] if a record cannot
    /// be read.
    ///
    /// # Panics
    /// If it has ended, with a response or an error.
    pub fn advance(&mut self, budget: &mut Budget) -> Result<Option<RangeAnswer>> {
        assert!(!matches!(self.phase, Phase::Done), "a read that has ended is not stepped");
        while !budget.is_spent() {
            self.phase = match std::mem::replace(&mut self.phase, Phase::Done) {
                Phase::Index => self.read_index(budget)?,
                Phase::Count(rest) => self.count_rest(rest, budget),
                Phase::Rank { sort, left } => self.rank(sort, left, budget)?,
                Phase::Merge(sort) => self.merge(sort, budget)?,
                Phase::Keys { next } => self.write_keys(next, budget)?,
                Phase::Values { next } => self.read_values(next, budget)?,
                Phase::Lengths { next } => self.measure(next, budget)?,
                Phase::Done => unreachable!("asserted above"),
            };
            if matches!(self.phase, Phase::Done) {
                return Ok(Some(RangeAnswer {
                    pairs: std::mem::take(&mut self.pairs),
                    packed: std::mem::take(&mut self.packed),
                    unread: std::mem::take(&mut self.unread),
                    more: self.limit > 0 && self.matched > self.limit,
                    count: i64::try_from(self.count).unwrap_or(i64::MAX),
                    kv_count: self.wanted(),
                }));
            }
        }
        Ok(None)
    }

    /// Runs all steps one after the other; errors as [`RangeRead::step`]. The index is locked
    /// during one step only.
    pub fn run(mut self) -> Result<RangeAnswer> {
        loop {
            if let Some(answer) = self.step(RUN_STEP_KEYS)? {
                return Ok(answer);
            }
        }
    }

    /// Gathers keys until there are enough, then only counts.
    fn read_index(&mut self, budget: &mut Budget) -> Result<Phase> {
        // In key order, the keys beyond the limit only need to be counted.
        let has_all = self.plan == Plan::Natural && self.limit > 0 && self.matched > self.limit;
        let (seen, copied) = if self.request.count_only || has_all {
            let (seen, count) = self.scan.count(&self.view.index, budget.keys());
            self.count += count;
            (seen, 0)
        } else {
            self.gather(budget.keys())
        };
        budget.spend(seen, copied);
        self.view.check_not_compacted(self.revision, self.is_explicit)?;
        self.keep_best();
        if !self.scan.is_done() {
            if self.expected == 0 && self.matched >= COUNTED_FROM && self.gathers_all() {
                self.expected = self.matched;
                return Ok(Phase::Count(Box::new(self.scan.clone())));
            }
            return Ok(Phase::Index);
        }
        Ok(match self.plan {
            _ if self.request.count_only => Phase::Done,
            Plan::Natural if self.request.keys_only => Phase::Done,
            Plan::CutThenSort | Plan::Whole if self.request.sort_target() != SortTarget::Key => {
                let left = std::mem::take(&mut self.found).into_iter();
                Phase::Rank { sort: Sort::new(self.direction()), left }
            }
            _ if self.request.keys_only => Phase::Keys { next: 0 },
            _ => {
                if self.is_backward() {
                    self.places.reverse();
                }
                Phase::Values { next: 0 }
            }
        })
    }

    /// Whether every key of the range gets an entry in `found` or `places`.
    fn gathers_all(&self) -> bool {
        let is_packed = self.plan == Plan::Natural && self.request.keys_only;
        (self.limit == 0 || self.plan == Plan::Whole)
            && !is_packed
            && !has_filters(&self.request)
            && self.best_max().is_none()
    }

    /// The limit, if the read sorts by version or revision and need keep only that many KVs. Lock waiters send such requests.
    fn best_max(&self) -> Option<usize> {
        let is_by_number = !matches!(self.request.sort_target(), SortTarget::Key | SortTarget::Value);
        (self.plan == Plan::Whole && is_by_number && (1..=BEST_MAX).contains(&self.limit))
            .then_some(self.limit)
    }

    fn keep_best(&mut self) {
        let Some(limit) = self.best_max().filter(|limit| self.found.len() > *limit) else { return };
        let (target, direction) = (self.request.sort_target(), self.direction());
        // Stable: equal KVs stay in key order.
        self.found.sort_by(|(_, a), (_, b)| {
            let ascending = number_of(target, a).cmp(&number_of(target, b));
            if direction == Direction::Ascending { ascending } else { ascending.reverse() }
        });
        self.found.truncate(limit);
        self.found.shrink_to_fit();
        self.sorted_bytes = self.found.iter().map(|(key, _)| key.len()).sum();
    }

    fn count_rest(&mut self, mut rest: Box<Scan>, budget: &mut Budget) -> Phase {
        let (seen, count) = rest.count(&self.view.index, budget.keys());
        self.expected += count;
        // The step ends with the count, so that the caller can reserve memory for it.
        budget.spend(if rest.is_done() { usize::MAX } else { seen }, 0);
        if rest.is_done() { Phase::Index } else { Phase::Count(rest) }
    }

    /// One step through the index, for a response that has KVs. Returns the number of keys and bytes handled.
    fn gather(&mut self, keys_max: usize) -> (usize, usize) {
        let wanted = match (self.limit, self.plan) {
            (0, _) | (_, Plan::Whole) => usize::MAX,
            (limit, Plan::Natural) => limit,
            // One more than the limit tells whether there are more.
            (limit, Plan::CutThenSort) => limit.saturating_add(1),
        };
        let is_sorted = self.request.sort_target() != SortTarget::Key;
        let more = self.expected.saturating_sub(self.matched);
        if is_sorted || self.request.keys_only {
            self.found.reserve_exact(more);
        } else {
            self.places.reserve_exact(more);
        }
        let Self { found, places, pairs, packed, copied_max, count, matched, request, plan, .. } = self;
        let mut copied = 0;
        let seen = self.scan.step(&self.view.index, keys_max, |key, state| {
            *count += 1;
            if *matched >= wanted && *plan != Plan::Natural || !passes(request, &state) {
                return ControlFlow::Continue(());
            }
            *matched += 1;
            if *matched > wanted {
                return ControlFlow::Break(());
            }
            if is_sorted || (request.keys_only && *plan != Plan::Natural) {
                let key = if request.keys_only { key.to_bytes() } else { Bytes::new() };
                copied += key.len();
                found.push((key, state));
            } else if request.keys_only {
                copied += key.len();
                add_key(&KeyPair::new(key, &state, 0), pairs, packed, *copied_max);
            } else {
                places.push(RecordLocation::of(&state));
            }
            if copied < STEP_BYTES_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        if is_sorted || self.plan != Plan::Natural {
            self.sorted_bytes += copied;
        }
        (seen, copied)
    }

    fn direction(&self) -> Direction {
        match self.request.sort_order() {
            SortOrder::Descend => Direction::Descending,
            SortOrder::None | SortOrder::Ascend => Direction::Ascending,
        }
    }

    /// A descending order of keys needs no sort.
    fn is_backward(&self) -> bool {
        self.request.sort_target() == SortTarget::Key && self.direction() == Direction::Descending
    }

    fn rank(
        &mut self,
        mut sort: Sort,
        mut left: std::vec::IntoIter<(Bytes, Found)>,
        budget: &mut Budget,
    ) -> Result<Phase> {
        let mut ranked = Vec::new();
        while !budget.is_spent() {
            let Some((key, found)) = left.next() else { break };
            let mut bytes = 0;
            let rank = match self.request.sort_target() {
                SortTarget::Value => {
                    let value = self.view.data.value(found.modified)?;
                    bytes = value.len();
                    Rank::Value(decode(&self.view.data, &found, value)?.value)
                }
                target => Rank::Number(number_of(target, &found)),
            };
            budget.spend(1, bytes);
            self.sorted_bytes += bytes;
            ranked.push((rank, (key, found)));
        }
        sort.take(ranked);
        Ok(if left.len() == 0 { Phase::Merge(sort) } else { Phase::Rank { sort, left } })
    }

    fn merge(&mut self, mut sort: Sort, budget: &mut Budget) -> Result<Phase> {
        while !budget.is_spent() {
            let is_wanted = self.found.len() + self.places.len() < self.wanted();
            let Some((key, found)) = (if is_wanted { sort.next() } else { None }) else {
                return Ok(if self.request.keys_only {
                    Phase::Keys { next: 0 }
                } else {
                    Phase::Values { next: 0 }
                });
            };
            if self.request.keys_only {
                self.found.push((key, found));
            } else {
                self.places.push(RecordLocation::of(&found));
            }
            budget.spend(1, 0);
        }
        Ok(Phase::Merge(sort))
    }

    /// KVs in the response.
    fn wanted(&self) -> usize {
        if self.limit == 0 { self.matched } else { self.limit.min(self.matched) }
    }

    fn write_keys(&mut self, next: usize, budget: &mut Budget) -> Result<Phase> {
        let is_backward = self.is_backward();
        for position in next..self.wanted() {
            if budget.is_spent() {
                return Ok(Phase::Keys { next: position });
            }
            let (key, found) =
                &self.found[if is_backward { self.found.len() - 1 - position } else { position }];
            let (mut lease, mut bytes) = (0, key.len());
            // etcd 3.7 serves keys_only from the index, which has no lease, unless it sorts by value.
            if self.request.sort_target() == SortTarget::Value {
                let value = self.view.data.value(found.modified)?;
                bytes += value.len();
                lease = decode(&self.view.data, found, value)?.lease;
            }
            let pair = KeyPair::new(SplitKey::whole(key), found, lease);
            add_key(&pair, &mut self.pairs, &mut self.packed, self.copied_max);
            budget.spend(1, bytes);
        }
        Ok(Phase::Done)
    }

    fn read_values(&mut self, next: usize, budget: &mut Budget) -> Result<Phase> {
        let wanted = self.wanted();
        let Self { view, places, pairs, .. } = self;
        if next == wanted {
            return Ok(Phase::Done);
        }
        if pairs.len() >= self.copied_max {
            places.truncate(wanted);
            places.drain(..next);
            return Ok(Phase::Lengths { next: 0 });
        }
        let before = pairs.len();
        let Some(revisions) =
            budget.next_batch(&view.data, places[next..wanted].iter(), self.copied_max - before)
        else {
            return Ok(Phase::Values { next });
        };
        view.data.with_each(&revisions, |value| pairs.push_stored(value))?;
        budget.spend(revisions.len(), pairs.len() - before);
        Ok(Phase::Values { next: next + revisions.len() })
    }

    fn measure(&mut self, next: usize, budget: &mut Budget) -> Result<Phase> {
        for (place, position) in self.places[next..].iter_mut().zip(next..) {
            if budget.is_spent() {
                return Ok(Phase::Lengths { next: position });
            }
            place.measure(&self.view.data)?;
            budget.spend(1, 0);
        }
        self.unread = Unread::new(std::mem::take(&mut self.places));
        Ok(Phase::Done)
    }
}

/// Adds a KV as it is sent, or packs it once `copied_max` bytes are copied.
fn add_key(pair: &KeyPair<'_>, pairs: &mut Pairs, packed: &mut PackedKeys, copied_max: usize) {
    if pairs.len() < copied_max { pair.append_to(pairs) } else { packed.push(pair) }
}

fn number_of(target: SortTarget, found: &Found) -> i64 {
    match target {
        SortTarget::Version => found.version,
        SortTarget::Create => found.created.main,
        SortTarget::Mod => found.modified.main,
        SortTarget::Key | SortTarget::Value => unreachable!("keys and values are no numbers"),
    }
}

/// Whether the request's filters let a key through.
fn passes(request: &RangeRequest, found: &Found) -> bool {
    let within = |value: i64, min: i64, max: i64| (min == 0 || value >= min) && (max == 0 || value <= max);
    within(found.modified.main, request.min_mod_revision, request.max_mod_revision)
        && within(found.created.main, request.min_create_revision, request.max_create_revision)
}

/// Decodes a stored KV.
pub(crate) fn decode(data: &backend::Data, found: &Found, value: Bytes) -> Result<KeyValue> {
    KeyValue::decode(value).map_err(|error| Error::bad_record(data, found.modified, error.to_string()))
}

fn has_filters(request: &RangeRequest) -> bool {
    request.min_mod_revision != 0
        || request.max_mod_revision != 0
        || request.min_create_revision != 0
        || request.max_create_revision != 0
}

fn plan(request: &RangeRequest) -> Plan {
    let (order, target) = (request.sort_order(), request.sort_target());
    match (has_filters(request), order, target) {
        (true, ..) => Plan::Whole,
        (_, SortOrder::None | SortOrder::Ascend, SortTarget::Key) => Plan::Natural,
        (_, SortOrder::None, _) => Plan::CutThenSort,
        _ => Plan::Whole,
    }
}

/// Bytes of values after which a step of a read ends. The last value may exceed the limit.
pub const STEP_BYTES_MAX: usize = 256 << 10;
/// A read that has gathered this many KVs counts the rest, instead of growing by reallocation.
const COUNTED_FROM: usize = 4096;
/// Beyond this limit, sorting the best KVs again in each step would cost more than the step.
const BEST_MAX: usize = 2000;
/// Keys in a step of [`RangeRead::run`].
const RUN_STEP_KEYS: usize = 1000;
