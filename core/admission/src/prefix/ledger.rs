//! What is stored under each prefix that has a rule, and what the writes in flight will add.

mod claims;
#[cfg(test)]
mod tests;

pub use claims::{Claim, Excess, Growth, Shortage};

use super::history::History;
use super::{Amounts, PrefixRules, Resource, UNLIMITED};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The usage of one store under one set of patterns. Apply updates it, and the request path claims room in it.
///
/// It starts empty, and the store's content is counted in steps. Until then every figure is a lower bound, so that no write is rejected wrongly.
#[derive(Debug)]
pub struct Ledger {
    /// The store's revision when the ledger began.
    began_at: i64,
    state: Mutex<State>,
}

/// Invariant: the history of a prefix is the sum of its entries in `history`.
#[derive(Debug, Default)]
struct State {
    rules: Arc<PrefixRules>,
    /// By ID. A rule without `*` has its number as its ID; the prefixes that patterns have found follow.
    prefixes: Vec<Prefix>,
    found: BTreeMap<Arc<[u8]>, usize>,
    free_ids: Vec<usize>,
    history: History,
    /// The compaction whose history is being freed, and the last one whose history is freed.
    freeing: i64,
    freed: i64,
    are_keys_counted: bool,
    history_count: Count,
    /// Reused by each search.
    matches: Vec<(usize, usize)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Count {
    #[default]
    Due,
    Running,
    Done,
}

/// Aligned, so that a write touches two cache lines of it and not three.
#[derive(Debug, Default)]
#[repr(align(64))]
struct Prefix {
    /// `None` for an ID that is not in use.
    text: Option<Arc<[u8]>>,
    limits: Amounts,
    used: Amounts,
    claimed: Amounts,
    /// The parts of claims that refer to it.
    claims: usize,
    /// The writes that wait for those claims to end.
    waiters: usize,
    rejected: u64,
}

/// What a change of one key does to the prefixes above it.
#[derive(Clone, Copy, Debug)]
pub struct Change<'a> {
    /// The key.
    pub key: &'a [u8],
    /// The main revision of the change. A compaction at it frees the history.
    pub revision: i64,
    /// What it adds or takes away.
    pub amounts: Amounts,
}

/// A prefix with its usage and limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrefixUsage {
    /// The prefix.
    pub prefix: Arc<[u8]>,
    /// What it stores.
    pub used: Amounts,
    /// `None` is no limit.
    pub limits: Amounts<Option<i64>>,
    /// The writes that this member has rejected for its quota.
    pub rejected: u64,
}

impl Ledger {
    /// An empty ledger for a store at `revision`.
    pub fn new(rules: Arc<PrefixRules>, revision: i64) -> Self {
        let prefix = |number| Prefix { text: rules.literal(number).map(Arc::from), ..Prefix::default() };
        let state = State { prefixes: (0..rules.len()).map(prefix).collect(), ..State::default() };
        let ledger = Self { began_at: revision, state: Mutex::new(state) };
        ledger.set_limits(rules);
        ledger
    }

    /// The changes up to this revision have to be counted. Apply reports the later ones.
    pub fn began_at(&self) -> i64 {
        self.began_at
    }

    /// The present rules.
    pub fn rules(&self) -> Arc<PrefixRules> {
        self.state.lock().rules.clone()
    }

    /// Takes the limits of `rules`, which have the same patterns as the present ones.
    pub fn set_limits(&self, rules: Arc<PrefixRules>) {
        let state = &mut *self.state.lock();
        for prefix in &mut state.prefixes {
            prefix.limits = prefix.text.as_ref().map(|text| rules.limits_of(text)).unwrap_or_default();
        }
        state.rules = rules;
    }

    /// Counts changes of keys. The history of one that is compacted is ignored.
    #[inline]
    pub fn add<'a>(&self, changes: impl IntoIterator<Item = Change<'a>>) {
        let state = &mut *self.state.lock();
        for Change { key, revision, mut amounts } in changes {
            if revision <= state.freeing {
                amounts[Resource::History] = 0;
            }
            state.for_each_prefix(key, |state, id| {
                state.prefixes[id].used += amounts;
                if amounts[Resource::History] > 0 {
                    state.history.push(revision, id, amounts[Resource::History]);
                }
                state.forget_if_idle(id);
            });
        }
    }

    /// Frees some of the history that a compaction at `revision` drops. Returns whether more is left.
    pub fn compact(&self, revision: i64) -> bool {
        let state = &mut *self.state.lock();
        state.freeing = revision;
        let mut history = std::mem::take(&mut state.history);
        let has_more = history.free_block(revision, |id, bytes| {
            state.prefixes[id].used[Resource::History] -= bytes;
            state.forget_if_idle(id);
        });
        state.history = history;
        if !has_more {
            state.freed = revision;
        }
        has_more
    }

    /// Notes that all live keys are counted.
    pub fn end_key_count(&self) {
        self.state.lock().are_keys_counted = true;
    }

    /// Returns true to the first caller, who must count the history up to [`Ledger::began_at`].
    pub fn begin_history_count(&self) -> bool {
        let count = &mut self.state.lock().history_count;
        let is_due = *count == Count::Due;
        if is_due {
            *count = Count::Running;
        }
        is_due
    }

    /// Notes that the history is counted.
    pub fn end_history_count(&self) {
        self.state.lock().history_count = Count::Done;
    }

    /// Whether the figures are exact.
    pub fn is_counted(&self) -> bool {
        let state = self.state.lock();
        state.are_keys_counted && state.history_count == Count::Done
    }

    /// At most `rows_max` prefixes: those closest to a limit first, then the largest.
    pub fn fullest(&self, rows_max: usize) -> Vec<PrefixUsage> {
        let mut rows = Vec::<PrefixUsage>::new();
        // A pattern may have found millions, and apply must not wait for all of them.
        for start in (0..).step_by(REPORT_STEP_PREFIXES) {
            let least = rows.last().filter(|_| rows.len() == rows_max).map(|row| rank(row.used, row.limits));
            let state = self.state.lock();
            let Some(rest) = state.prefixes.get(start..).filter(|rest| !rest.is_empty()) else { break };
            let is_ahead = |prefix: &&Prefix| Some(rank(prefix.used, prefix.finite_limits())) > least;
            rows.extend(rest.iter().take(REPORT_STEP_PREFIXES).filter(is_ahead).filter_map(Prefix::usage));
            drop(state);
            rows.sort_by_cached_key(|row| std::cmp::Reverse(rank(row.used, row.limits)));
            // An ID may have been freed, and its prefix found again, between two steps.
            let mut seen = std::collections::BTreeSet::new();
            rows.retain(|row| seen.len() < rows_max && seen.insert(row.prefix.clone()));
        }
        rows
    }
}

impl State {
    /// Calls `visit` with the ID of each prefix of `key` that has a rule. It must call [`State::forget_if_idle`] or add a claim.
    #[inline]
    fn for_each_prefix(&mut self, key: &[u8], mut visit: impl FnMut(&mut Self, usize)) {
        let mut matches = std::mem::take(&mut self.matches);
        self.rules.find(key, &mut matches);
        for &(len, rule) in &matches {
            let id = if self.prefixes[rule].text.is_some() { rule } else { self.id_of_found(&key[..len]) };
            visit(self, id);
        }
        self.matches = matches;
    }

    fn id_of_found(&mut self, text: &[u8]) -> usize {
        if let Some(id) = self.found.get(text) {
            return *id;
        }
        let id = self.free_ids.pop().unwrap_or_else(|| {
            self.prefixes.push(Prefix::default());
            self.prefixes.len() - 1
        });
        let text = Arc::<[u8]>::from(text);
        self.prefixes[id] =
            Prefix { limits: self.rules.limits_of(&text), text: Some(text.clone()), ..Prefix::default() };
        self.found.insert(text, id);
        id
    }

    /// A prefix that a pattern has found takes memory only while it has a record or a claim.
    #[inline]
    fn forget_if_idle(&mut self, id: usize) {
        let prefix = &mut self.prefixes[id];
        if id >= self.rules.len()
            && prefix.claims == 0
            && prefix.used == Amounts::default()
            && let Some(text) = prefix.text.take()
        {
            self.found.remove(&text);
            self.free_ids.push(id);
        }
    }
}

impl Prefix {
    fn finite_limits(&self) -> Amounts<Option<i64>> {
        Amounts::from_fn(|it| Some(self.limits[it]).filter(|limit| *limit != UNLIMITED))
    }

    fn usage(&self) -> Option<PrefixUsage> {
        let (used, limits, rejected) = (self.used, self.finite_limits(), self.rejected);
        Some(PrefixUsage { prefix: self.text.clone()?, used, limits, rejected })
    }
}

impl PrefixUsage {
    /// The largest part of any of its limits that it uses; 0 without limits.
    pub fn fullness(&self) -> f64 {
        fullness(self.used, self.limits)
    }
}

fn fullness(used: Amounts, limits: Amounts<Option<i64>>) -> f64 {
    let part = |it| limits[it].map_or(0.0, |limit: i64| used[it] as f64 / limit.max(1) as f64);
    Resource::ALL.into_iter().map(part).fold(0.0, f64::max)
}

/// Fullness, then size. The bits of numbers that are not negative have their order.
fn rank(used: Amounts, limits: Amounts<Option<i64>>) -> (u64, i64) {
    (fullness(used, limits).to_bits(), used[Resource::Bytes] + used[Resource::History])
}

const REPORT_STEP_PREFIXES: usize = 2048;
