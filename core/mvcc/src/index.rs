//! The key index: which revisions each key has, in memory.
//!
//! It has one writer (apply) and many readers. A reader names its main revision and ignores newer changes, so it needs no copy. Only a
//! compaction removes data, which readers detect (contract C4).
//!
//! Work on many keys runs in bounded steps ([`Scan`], [`Compaction`], [`HashKeep`]). Writes between the steps have higher revisions, and do
//! not change the result.
//!
//! The tree ([`tree`]) is a packed one, which readers enter without a lock; they take that of one leaf at a time.
//! Source: `docs/internals/formats/backend.md 3`.

mod changes;
mod compaction;
mod deleted;
mod generations;
mod key_range;
mod keys;
mod leaf;
mod lent_keys;
#[cfg(test)]
mod model_test;
mod orphans;
mod replaced;
mod restore;
mod restore_sort;
mod revisions;
mod scan;
mod shared;
#[cfg(test)]
mod threads_test;
mod tree;
#[cfg(test)]
mod tree_test;

pub use changes::Changes;
pub(crate) use compaction::HashKeep;
pub use compaction::{Compaction, KeepSet};
pub use generations::Found;
pub(crate) use generations::NotFound;
pub use key_range::KeyRange;
pub use keys::SplitKey;
pub(crate) use replaced::{Replaced, ReplacedScan};
pub use restore::{OutOfOrder, Record, Records, Restorer};
pub use scan::Scan;

use backend::KeyBlock;
use bytes::Bytes;
use orphans::Orphans;
use parking_lot::Mutex;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use tree::Tree;
use types::Revision;

/// Keys looked at in one step by the calls that do all their steps at once.
const STEP_KEYS: usize = 1024;

/// The index of all keys; see the module.
#[derive(Debug, Default)]
pub struct Index {
    tree: Tree,
    /// Keys that are alive now.
    live_keys: AtomicUsize,
    orphans: Mutex<Orphans>,
    /// The revision of the last compaction that this index has finished, or 0.
    compacted_at: AtomicI64,
}

impl Index {
    /// An index without keys.
    pub fn new() -> Self {
        Self::default()
    }

    /// Number of keys, including deleted ones that compaction has not dropped yet.
    pub fn len(&self) -> usize {
        self.tree.len()
    }

    /// Number of keys that are alive now.
    pub fn live_keys(&self) -> usize {
        self.live_keys.load(Ordering::Relaxed)
    }

    /// Whether there is no key at all.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Adds a put of `key` at `revision`, and returns the key's new state. `record_len` is the size of its record, or 0 if unknown.
    ///
    /// # Panics
    /// If `revision` is not above every earlier one of the key: apply is the only writer and only counts up.
    pub fn put(&self, key: &[u8], revision: Revision, record_len: u32) -> Found {
        let found = self.tree.put(key, revision, record_len);
        if found.version == 1 {
            self.live_keys.store(self.live_keys() + 1, Ordering::Relaxed);
        }
        found
    }

    /// Adds a deletion of `key` at `revision`.
    ///
    /// # Errors
    /// [`NotFound`] if the key is not alive; nothing changes then.
    ///
    /// # Panics
    /// As [`Index::put`].
    pub(crate) fn tombstone(&self, key: &[u8], revision: Revision) -> Result<(), NotFound> {
        self.tree.change(key, |history| history.tombstone(revision)).ok_or(NotFound)??;
        self.live_keys.store(self.live_keys() - 1, Ordering::Relaxed);
        Ok(())
    }

    /// As [`Index::tombstone`]; returns where the key's bytes are, for the write buffer to refer to.
    pub(crate) fn tombstone_lending(
        &self,
        key: &[u8],
        revision: Revision,
    ) -> Result<(Arc<dyn KeyBlock>, usize), NotFound> {
        let lent = self.tree.change_in_leaf(key, |leaf, at| {
            leaf.change(at, |history| history.tombstone(revision)).map(|()| (leaf.lend_keys(), at))
        });
        let (keys, position) = lent.ok_or(NotFound)??;
        self.live_keys.store(self.live_keys() - 1, Ordering::Relaxed);
        Ok((keys, position))
    }

    /// The state of `key` at main revision `at`; `None` if it was not alive then.
    pub fn get(&self, key: &[u8], at: i64) -> Option<Found> {
        self.tree.get(key, |history| history.get(at))?
    }

    /// Appends to `out` the keys of `range` that were alive at main revision `at`, in order, at most `limit` of them
    /// (0: all).
    pub fn range(&self, range: &KeyRange, at: i64, limit: usize, out: &mut Vec<(Bytes, Found)>) {
        let end = if limit == 0 { usize::MAX } else { out.len().saturating_add(limit) };
        let mut scan = Scan::new(range.clone(), at);
        while !scan.is_done() && out.len() < end {
            scan.step(self, STEP_KEYS, |key, found| {
                out.push((key.to_bytes(), found));
                if out.len() < end { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            });
        }
    }

    /// Number of keys of `range` that were alive at main revision `at`.
    pub fn count(&self, range: &KeyRange, at: i64) -> usize {
        let mut count = 0;
        let mut scan = Scan::new(range.clone(), at);
        while !scan.is_done() {
            count += scan.count(self, STEP_KEYS).1;
        }
        count
    }

    /// Compacts at main revision `at` in one go; [`Compaction`] does it in steps. Returns [`backend::Garbage::kept`].
    pub fn compact(&self, at: i64) -> KeepSet {
        let mut compaction = Compaction::new(at);
        loop {
            if let Some(garbage) = compaction.step(self, STEP_KEYS) {
                return garbage.kept.into_iter().collect();
            }
        }
    }

    /// Returns the revisions at or below `compact_revision` that a hash at `revision` covers; `HashKeep` does the same in steps.
    pub fn hash_keep(&self, revision: i64, compact_revision: i64) -> KeepSet {
        let mut keep = HashKeep::new(revision, compact_revision);
        loop {
            if let Some(keep) = keep.step(self, STEP_KEYS) {
                return keep;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rev(main: i64, sub: i64) -> Revision {
        Revision::new(main, sub)
    }

    fn found(modified: Revision, created: Revision, version: i64) -> Option<Found> {
        Some(Found { modified, created, version, record_len: 0 })
    }

    #[test]
    fn a_key_lives_from_put_to_tombstone() {
        let index = Index::new();
        assert_eq!(index.tombstone(b"k", rev(2, 0)), Err(NotFound));
        assert_eq!(index.put(b"k", rev(2, 0), 0).version, 1);
        assert_eq!(index.put(b"k", rev(4, 1), 0).version, 2);
        assert_eq!(index.tombstone(b"k", rev(5, 0)), Ok(()));
        assert_eq!(index.tombstone(b"k", rev(6, 0)), Err(NotFound));
        assert_eq!(index.put(b"k", rev(7, 0), 0), found(rev(7, 0), rev(7, 0), 1).unwrap());
        assert_eq!(index.get(b"k", 1), None);
        assert_eq!(index.get(b"k", 3), found(rev(2, 0), rev(2, 0), 1));
        assert_eq!(index.get(b"k", 4), found(rev(4, 1), rev(2, 0), 2));
        assert_eq!(index.get(b"k", 6), None);
        assert_eq!(index.get(b"k", 7), found(rev(7, 0), rev(7, 0), 1));
        assert_eq!(index.live_keys(), 1);
        assert_eq!(index.tombstone(b"k", rev(8, 0)), Ok(()));
        assert_eq!((index.live_keys(), index.len()), (0, 1));
    }

    #[test]
    fn a_tombstone_at_the_compacted_revision_is_kept_until_the_next_compaction() {
        let index = Index::new();
        index.put(b"k", rev(2, 0), 0);
        index.tombstone(b"k", rev(3, 0)).unwrap();
        assert_eq!(index.compact(3).as_slice(), [rev(3, 0)]);
        assert_eq!((index.get(b"k", 3), index.len()), (None, 0), "its key takes no memory");
        assert!(index.compact(4).is_empty());
        assert!(index.is_empty());
    }

    #[test]
    fn a_resumed_compaction_keeps_the_tombstones_whose_keys_were_not_restored() {
        let mut restorer = Restorer::new();
        for (revision, key) in [(rev(2, 0), b"z"), (rev(3, 0), b"a"), (rev(3, 1), b"b"), (rev(3, 3), b"c")] {
            let record = Record { revision, is_tombstone: true, key, create_revision: 0, version: 0, len: 0 };
            restorer.record(&record).unwrap();
        }
        let index = restorer.finish();
        assert!(index.is_empty());
        assert_eq!(index.compact(3).as_slice(), [rev(3, 0), rev(3, 1), rev(3, 3)]);
    }

    #[test]
    fn compaction_keeps_the_live_record_of_a_delete_and_put_in_one_transaction() {
        let index = Index::new();
        index.put(b"k", rev(2, 0), 0);
        index.tombstone(b"k", rev(5, 0)).unwrap();
        index.put(b"k", rev(5, 1), 0);
        assert_eq!(index.get(b"k", 4), found(rev(2, 0), rev(2, 0), 1));
        assert_eq!(index.get(b"k", 5), found(rev(5, 1), rev(5, 0), 1));
        assert_eq!(index.hash_keep(5, 5).as_slice(), [rev(5, 1)]);
        assert_eq!(index.compact(5).as_slice(), [rev(5, 0), rev(5, 1)]);
        assert_eq!(index.get(b"k", 5), found(rev(5, 1), rev(5, 0), 1));
        assert_eq!(index.compact(6).as_slice(), [rev(5, 1)]);
    }

    #[test]
    fn a_limit_counts_what_is_appended() {
        let index = Index::new();
        for key in [b"a", b"b", b"c"] {
            index.put(key, rev(2, 0), 0);
        }
        let mut out = Vec::new();
        for expected in [2, 4] {
            index.range(&KeyRange::all(), 2, 2, &mut out);
            assert_eq!(out.len(), expected);
        }
        assert_eq!(index.count(&KeyRange::all(), 2), 3);
        assert_eq!(index.count(&KeyRange::all(), 1), 0);
    }
}
