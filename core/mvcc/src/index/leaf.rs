//! A leaf of the key index: adjacent keys with their histories.

use super::generations::KeyGenerations;
use super::keys::{Keys, common_len, reserve};
use super::lent_keys::LendableKeys;
use std::ops::{Bound, Range};
use std::sync::Arc;

/// Up to [`Leaf::KEYS_MAX`] keys in order.
#[derive(Debug, Default)]
pub(super) struct Leaf {
    keys: LendableKeys,
    histories: Vec<KeyGenerations>,
    /// Keys that are alive.
    live: usize,
    /// An upper bound on the main revisions of all changes in this leaf.
    newest: i64,
}

impl Leaf {
    /// Most keys in a leaf.
    const KEYS_MAX: usize = 64;
    /// Most bytes of several keys in a leaf; a single one may have more.
    const KEY_BYTES_MAX: usize = 32 << 10;
    /// Most keys in a leaf of two joined ones, so that it is not split again at once.
    const JOINED_KEYS_MAX: usize = Self::KEYS_MAX * 3 / 4;
    /// Most keys in a leaf that is built at once: a few more fit.
    const BUILT_KEYS_MAX: usize = Self::KEYS_MAX * 7 / 8;

    /// Number of keys.
    pub fn len(&self) -> usize {
        self.histories.len()
    }

    /// Number of keys that are alive.
    pub fn live_len(&self) -> usize {
        self.live
    }

    /// Number of keys that were alive at main revision `revision`, if that can be told without looking at them.
    pub fn live_len_at(&self, revision: i64) -> Option<usize> {
        (revision >= self.newest).then_some(self.live)
    }

    /// Whether a key may have changed at main revision `from` or later.
    pub fn may_have_changed(&self, from: i64) -> bool {
        self.newest >= from
    }

    /// Whether there is no key.
    pub fn is_empty(&self) -> bool {
        self.histories.is_empty()
    }

    /// Whether it is worth joining with another one.
    pub fn is_small(&self) -> bool {
        self.len() <= Self::JOINED_KEYS_MAX / 2
    }

    /// The keys.
    pub fn keys(&self) -> &Keys {
        &self.keys
    }

    /// The keys as they are now, without a copy.
    pub fn lend_keys(&mut self) -> Arc<Keys> {
        self.keys.lend()
    }

    /// The history of the key at `at`.
    pub fn history(&self, at: usize) -> &KeyGenerations {
        &self.histories[at]
    }

    /// Applies `change` to the history of the key at `at`, and updates the leaf's counters.
    pub fn change<R>(&mut self, at: usize, change: impl FnOnce(&mut KeyGenerations) -> R) -> R {
        let history = &mut self.histories[at];
        let was_alive = history.is_alive();
        let outcome = change(history);
        self.live = self.live + usize::from(history.is_alive()) - usize::from(was_alive);
        self.newest = self.newest.max(history.newest().main);
        outcome
    }

    /// The history of the key at `at`, for a compaction. The caller must not change whether the key is alive.
    pub fn compact(&mut self, at: usize) -> &mut KeyGenerations {
        &mut self.histories[at]
    }

    /// The positions of the keys within two bounds.
    pub fn positions(&self, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> Range<usize> {
        let start = match lower {
            Bound::Included(key) => self.keys.search(key).unwrap_or_else(|at| at),
            Bound::Excluded(key) => self.keys.search(key).map_or_else(|at| at, |at| at + 1),
            Bound::Unbounded => 0,
        };
        let end = match upper {
            Bound::Included(key) => self.keys.search(key).map_or_else(|at| at, |at| at + 1),
            Bound::Excluded(key) => self.keys.search(key).unwrap_or_else(|at| at),
            Bound::Unbounded => self.len(),
        };
        start..end
    }

    /// Whether `key` can be inserted.
    pub fn has_room(&self, key: &[u8]) -> bool {
        self.is_empty() || self.len() < Self::KEYS_MAX && self.keys.byte_len_with(key) <= Self::KEY_BYTES_MAX
    }

    /// Inserts a key at `at`, where the search has missed it.
    pub fn insert(&mut self, at: usize, key: &[u8], history: KeyGenerations) {
        self.keys.insert(at, key);
        self.live += usize::from(history.is_alive());
        self.newest = self.newest.max(history.newest().main);
        reserve(&mut self.histories, 1);
        self.histories.insert(at, history);
    }

    /// Inserts a key at `at` for which there is no room, and returns the two or three leaves that this makes.
    pub fn insert_and_split(mut self, at: usize, key: &[u8], history: KeyGenerations) -> Vec<Self> {
        let has_bytes = self.keys.byte_len_with(key) <= Self::KEY_BYTES_MAX;
        if has_bytes && (1..self.len()).contains(&at) {
            let half = self.len() / 2;
            let mut right = self.split_off(half);
            let (side, at) = if at <= half { (&mut self, at) } else { (&mut right, at - half) };
            side.insert(at, key, history);
            return vec![self, right];
        }
        // Keys that only ascend leave full leaves behind, and a huge one gets a leaf of its own.
        let mut right = self.split_off(at);
        let mut middle = Self::default();
        if !self.is_empty() && self.has_room(key) {
            self.insert(at, key, history);
        } else if !right.is_empty() && right.has_room(key) {
            right.insert(0, key, history);
        } else {
            middle.insert(0, key, history);
        }
        [self, middle, right].into_iter().filter(|leaf| !leaf.is_empty()).collect()
    }

    /// Removes the keys at `dead`, which ascends.
    pub fn remove(&mut self, dead: &[usize]) {
        let left: Vec<usize> = (0..self.len()).filter(|at| dead.binary_search(at).is_err()).collect();
        self.keys = self.keys.select(left.iter().copied()).into();
        let mut at = 0;
        self.histories.retain(|_| {
            at += 1;
            dead.binary_search(&(at - 1)).is_err()
        });
        self.histories.shrink_to_fit();
    }

    /// Appends the keys of `next`, all of which are above those here; gives it back if both have too many.
    pub fn append(&mut self, next: Self) -> Result<(), Self> {
        if self.len() + next.len() > Self::JOINED_KEYS_MAX
            || self.keys.whole_len() + next.keys.whole_len() > Self::KEY_BYTES_MAX
        {
            return Err(next);
        }
        let mut both = LeafReader::new(vec![std::mem::take(self), next]);
        let mut joined = LeafBuilder::default();
        while let Some(history) = both.next_if(|_| true) {
            joined.push(both.key(), history);
        }
        *self = joined.finish().pop().unwrap_or_default();
        Ok(())
    }

    /// The shortest bound between this leaf and `before`, the one before it: above all keys there, above none here.
    pub fn lower_bound(&self, before: &Self) -> Vec<u8> {
        let (last, mut first) = (before.keys.get(before.len() - 1), self.keys.get(0));
        first.truncate(common_len(&last, &first) + 1);
        first
    }

    /// The keys from `at` on.
    fn split_off(&mut self, at: usize) -> Self {
        let keys = self.keys.select(at..self.len()).into();
        self.keys = self.keys.select(0..at).into();
        let histories = self.histories.split_off(at);
        self.histories.shrink_to_fit();
        self.live = live_len(&self.histories);
        Self { live: live_len(&histories), keys, histories, newest: self.newest }
    }
}

/// Takes the keys from `key` on out of `leaves`, which are in order and not empty.
pub(super) fn split_leaves(leaves: &mut Vec<Leaf>, key: &[u8]) -> Vec<Leaf> {
    let smaller = |leaf: &Leaf| leaf.keys.search(key).unwrap_or_else(|at| at);
    let mut upper = leaves.split_off(leaves.partition_point(|leaf| smaller(leaf) > 0));
    if let Some(last) = leaves.last_mut().filter(|last| smaller(last) < last.len()) {
        upper.insert(0, last.split_off(smaller(last)));
    }
    upper
}

fn live_len(histories: &[KeyGenerations]) -> usize {
    histories.iter().filter(|history| history.is_alive()).count()
}

/// Makes leaves of keys that come in order.
#[derive(Debug, Default)]
pub(super) struct LeafBuilder {
    done: Vec<Leaf>,
    /// Those of the next leaf, with nothing shared.
    keys: Keys,
    histories: Vec<KeyGenerations>,
}

impl LeafBuilder {
    /// Adds a key, which is above all others.
    pub fn push(&mut self, key: &[u8], history: KeyGenerations) {
        let has_bytes = self.keys.byte_len() + key.len() <= Leaf::KEY_BYTES_MAX;
        if !self.histories.is_empty() && (!has_bytes || self.histories.len() >= Leaf::BUILT_KEYS_MAX) {
            self.end_leaf();
        }
        self.keys.push_whole(key);
        self.histories.push(history);
    }

    /// The leaves of all keys, none of them empty.
    pub fn finish(mut self) -> Vec<Leaf> {
        if !self.histories.is_empty() {
            self.end_leaf();
        }
        self.done
    }

    fn end_leaf(&mut self) {
        let keys = self.keys.select(0..self.keys.len()).into();
        self.keys.clear();
        let mut histories = Vec::with_capacity(self.histories.len());
        histories.append(&mut self.histories);
        let newest = histories.iter().map(|history| history.newest().main).max().unwrap_or_default();
        self.done.push(Leaf { live: live_len(&histories), keys, histories, newest });
    }
}

/// Takes the keys out of leaves, in order.
pub(super) struct LeafReader {
    leaves: std::vec::IntoIter<Leaf>,
    keys: Keys,
    histories: std::vec::IntoIter<KeyGenerations>,
    key: Vec<u8>,
    /// `key` is that of the next history, not of the last one taken.
    has_next: bool,
}

impl LeafReader {
    pub fn new(leaves: Vec<Leaf>) -> Self {
        let (leaves, histories) = (leaves.into_iter(), Vec::new().into_iter());
        Self { leaves, keys: Keys::default(), histories, key: Vec::new(), has_next: false }
    }

    /// The key that was taken last.
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// Takes the next key if there is one and `accept` does.
    pub fn next_if(&mut self, accept: impl FnOnce(&[u8]) -> bool) -> Option<KeyGenerations> {
        if !self.has_next {
            while self.histories.len() == 0 {
                let leaf = self.leaves.next()?;
                (self.keys, self.histories) = (leaf.keys.into_owned(), leaf.histories.into_iter());
            }
            self.keys.copy_to(self.keys.len() - self.histories.len(), &mut self.key);
            self.has_next = true;
        }
        if !accept(&self.key) {
            return None;
        }
        self.has_next = false;
        self.histories.next()
    }
}
