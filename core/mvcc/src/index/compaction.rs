//! Compaction of the index, and the sets of revisions that compaction and hashing keep.

use super::Index;
use super::generations::KeyGenerations;
use backend::Garbage;
use std::ops::{Bound, ControlFlow};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use types::Revision;

/// Revisions whose records stay. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeepSet {
    /// Ascending, without duplicates.
    revisions: Arc<Vec<Revision>>,
}

impl KeepSet {
    pub(super) fn new(mut revisions: Vec<Revision>) -> Self {
        revisions.sort_unstable();
        revisions.dedup();
        Self { revisions: revisions.into() }
    }

    /// Whether `revision` is in the set.
    pub fn contains(&self, revision: Revision) -> bool {
        self.revisions.binary_search(&revision).is_ok()
    }

    /// Number of revisions.
    pub fn len(&self) -> usize {
        self.revisions.len()
    }

    /// Whether the set has no revision.
    pub fn is_empty(&self) -> bool {
        self.revisions.is_empty()
    }

    /// The revisions, ascending.
    pub fn as_slice(&self) -> &[Revision] {
        &self.revisions
    }
}

impl FromIterator<Revision> for KeepSet {
    fn from_iter<I: IntoIterator<Item = Revision>>(revisions: I) -> Self {
        Self::new(revisions.into_iter().collect())
    }
}

/// A compaction of the index in progress.
#[derive(Debug)]
pub struct Compaction {
    at: i64,
    garbage: Garbage,
    /// The last key looked at.
    last: Option<Vec<u8>>,
}

impl Compaction {
    /// A compaction at main revision `at`: every key keeps the newest revision at or below `at`, unless it is a tombstone
    /// below `at`, and everything above.
    pub fn new(at: i64) -> Self {
        Self { at, garbage: Garbage::default(), last: None }
    }

    /// The main revision of the compaction.
    pub fn revision(&self) -> i64 {
        self.at
    }

    /// Compacts the next `keys_max` keys (at least one). It skips leaves that have not changed since the previous compaction, and
    /// counts each as one key. After the last key, returns what the backend must delete. The backend writer sorts those lists,
    /// as they may have millions of revisions.
    pub fn step(&mut self, index: &Index, keys_max: usize) -> Option<Garbage> {
        let Self { at, garbage: Garbage { from, dropped, kept, keeps_any }, last } = self;
        if last.is_none() {
            *from = index.compacted_at.load(Ordering::Relaxed);
            // Reserve once, because a reallocation would need twice the memory. Untouched pages cost none.
            kept.reserve(index.len());
            dropped.reserve(index.len());
        }
        // Any leaf may hold the only record that stays.
        let changed_from = if *keeps_any { *from } else { 0 };
        *last = index.tree.retain(last.as_deref(), keys_max, changed_from, |history| {
            // The previous compaction has left at most one revision below its own.
            let mut old = Some(history.oldest()).filter(|oldest| oldest.main < *from);
            history.kept_by_compaction(*at, |revision| {
                *keeps_any = true;
                if old.take_if(|old| *old == revision).is_none() {
                    kept.push(revision);
                }
            });
            dropped.extend(old);
            history.compact(*at)
        });
        if last.is_some() {
            return None;
        }
        index.orphans.lock().compact(*at, kept);
        *keeps_any |= !kept.is_empty();
        index.compacted_at.store(*at, Ordering::Relaxed);
        Some(std::mem::take(&mut self.garbage))
    }
}

/// Finds the records at or below the compacted revision that HashKV covers.
///
/// etcd hashes those of the keys that are alive at the hashed revision. If no key is alive, it hashes all that the compaction has not
/// deleted yet. That would depend on timing, so oxetcd hashes what the finished compaction leaves.
/// Source: `docs/internals/formats/backend.md 3.2`, `3.3` and `6.1`; `docs/internals/differences.md`, HashKV.
#[derive(Debug)]
pub(crate) struct HashKeep {
    revision: i64,
    compact_revision: i64,
    /// Revisions at or below `compact_revision` of keys that live at `revision`.
    alive: Vec<Revision>,
    /// What a compaction at `compact_revision` keeps; gathered until a live key is found.
    settled: Option<Vec<Revision>>,
    /// The last key looked at.
    last: Option<Vec<u8>>,
}

impl HashKeep {
    /// The search for the hash at main revision `revision` of a store compacted at `compact_revision` (-1: never).
    pub fn new(revision: i64, compact_revision: i64) -> Self {
        Self { revision, compact_revision, alive: Vec::new(), settled: Some(Vec::new()), last: None }
    }

    /// Looks at the next `keys_max` keys (at least one) and returns, after the last one, the revisions at or below the
    /// compacted one that are fed.
    pub fn step(&mut self, index: &Index, keys_max: usize) -> Option<KeepSet> {
        let last = self.last.take();
        if last.is_none() {
            self.alive.reserve(index.live_keys());
        }
        let bounds = (last.as_deref().map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        (_, self.last) = index.tree.step(bounds, keys_max, |leaf, at| {
            self.look_at(leaf.history(at));
            ControlFlow::Continue(())
        });
        if self.last.is_some() {
            return None;
        }
        let alive = std::mem::take(&mut self.alive);
        Some(KeepSet::new(self.settled.take().unwrap_or(alive)))
    }

    fn look_at(&mut self, history: &KeyGenerations) {
        if let Some(found) = history.get(self.revision) {
            self.settled = None;
            if found.modified.main <= self.compact_revision {
                self.alive.push(found.modified);
            }
        }
        if let Some(settled) = &mut self.settled {
            history.kept_by_compaction(self.compact_revision, |revision| settled.push(revision));
        }
    }
}
