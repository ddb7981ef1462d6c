//! The rules file of a run, and the recount of what its ledger claims (contract C35).

use crate::state::records;
use admission::prefix::{Amounts, PrefixRule, PrefixRules, Resource};
use mvcc::{HistoryCount, RecordHead};
use node::{BootConfig, Input, View};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::Revision;

/// Each prefix that this matches has [`LIMITS`].
pub const LIMITED: &str = "episode-quota/*/";
pub const LIMITS: Amounts<Option<i64>> = Amounts::new(Some(600), Some(4), None);
/// Two sets of further patterns, without limits. Between them they cover the keys of all clients, nested and in groups.
const PATTERNS: [&[&str]; 2] = [&["", "e", "k", "l", "*/"], &["b", "episode", "h", "key", "*/", "*/*/"]];
/// A member's rules change after so many views, so that counts begin in the middle of everything else.
const VIEWS_PER_CHANGE: u64 = 150;
/// So small that a count of the history spans writes and compactions.
const HISTORY_STEP: usize = 7;

pub fn rules(set: usize) -> Arc<PrefixRules> {
    let mut rules = PrefixRules::default();
    for pattern in PATTERNS[set] {
        rules.add(pattern, PrefixRule::default()).expect("it is well-formed");
    }
    rules.add(LIMITED, PrefixRule { limits: LIMITS, is_kubernetes: true }).expect("it is well-formed");
    Arc::new(rules)
}

/// Plays the threads that reload the file and count the history.
#[derive(Default)]
pub(crate) struct Counter {
    count: Option<HistoryCount>,
    views: u64,
}

impl Counter {
    /// Takes a step on a new view, and may return new rules.
    pub fn see(&mut self, view: &View, config: &BootConfig) -> Option<Input> {
        config.prefix_rules.as_ref()?;
        self.step(view);
        self.views += 1;
        let set = (self.views / VIEWS_PER_CHANGE) as usize % PATTERNS.len();
        self.views.is_multiple_of(VIEWS_PER_CHANGE).then(|| Input::PrefixRules(rules(set)))
    }

    /// Returns whether more is left.
    pub fn step(&mut self, view: &View) -> bool {
        let store = &view.state.store;
        let count = HistoryCount::begin(store).or(self.count.take());
        self.count = count.and_then(|mut count| count.step(store, HISTORY_STEP).then_some(count));
        self.count.is_some()
    }
}

/// Compares the ledger of `view`, which must be the newest of an idle member, with a count of its records.
pub(crate) fn verify(view: &View) -> Result<(), String> {
    let store = &view.state.store;
    let Some(ledger) = store.ledger() else { return Ok(()) };
    let (rules, mut prefixes) = (ledger.rules(), Vec::new());
    let (mut live, mut expected) = (BTreeMap::<Vec<u8>, i64>::new(), BTreeMap::<Vec<u8>, Amounts>::new());
    for (at, record) in records(view)? {
        let (revision, is_tombstone) = Revision::from_key(&at).ok_or("a record has no revision")?;
        let (key, len) =
            (RecordHead::parse(&record).ok_or("a record is malformed")?.key, record.len() as i64);
        // A restore with a raised revision leaves one.
        if key.is_empty() {
            continue;
        }
        let old = if is_tombstone { live.remove(key) } else { live.insert(key.to_vec(), len) };
        let (new, tombstone) = if is_tombstone { (None, len) } else { (Some(len), 0) };
        let mut change = Amounts::new(
            new.unwrap_or(0) - old.unwrap_or(0),
            i64::from(new.is_some()) - i64::from(old.is_some()),
            old.unwrap_or(0) + tombstone,
        );
        if revision.main <= store.compact_revision() {
            change[Resource::History] = 0;
        }
        rules.find(key, &mut prefixes);
        prefixes.iter().for_each(|(len, _)| *expected.entry(key[..*len].to_vec()).or_default() += change);
    }
    let mut found: BTreeMap<_, _> =
        ledger.fullest(usize::MAX).into_iter().map(|row| (row.prefix.to_vec(), row.used)).collect();
    for sums in [&mut found, &mut expected] {
        sums.retain(|_, used| *used != Amounts::default());
    }
    match found.keys().chain(expected.keys()).find(|prefix| found.get(*prefix) != expected.get(*prefix)) {
        None if ledger.is_counted() => Ok(()),
        None => Err("the count of an idle member has not ended".to_owned()),
        Some(prefix) => Err(format!(
            "the ledger has {:?} under \"{}\", and the records {:?}",
            found.get(prefix),
            prefix.escape_ascii(),
            expected.get(prefix)
        )),
    }
}
