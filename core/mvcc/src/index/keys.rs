//! Sorted keys, with their common prefix stored once.

use bytes::Bytes;
use std::cmp::Ordering;
use std::ops::Range;

/// A key as the index keeps it.
#[derive(Clone, Copy, Debug)]
pub struct SplitKey<'a> {
    /// The prefix that it shares with its neighbours.
    pub shared: &'a [u8],
    /// The suffix after that prefix.
    pub rest: &'a [u8],
}

impl<'a> SplitKey<'a> {
    /// A key that shares nothing.
    pub fn whole(key: &'a [u8]) -> Self {
        Self { shared: &[], rest: key }
    }

    /// Number of bytes.
    pub fn len(&self) -> usize {
        self.shared.len() + self.rest.len()
    }

    /// Whether it has no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The key in one piece.
    pub fn to_bytes(&self) -> Bytes {
        [self.shared, self.rest].concat().into()
    }
}

/// Keys in ascending order, without duplicates, in two allocations.
#[derive(Clone, Debug, Default)]
pub(super) struct Keys {
    /// The common prefix, followed by the suffix of each key.
    bytes: Vec<u8>,
    shared_len: usize,
    /// Where each rest ends in `bytes`.
    ends: Vec<u32>,
}

impl Keys {
    /// Number of keys.
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// Bytes that the keys take.
    pub fn byte_len(&self) -> usize {
        self.bytes.len()
    }

    /// Bytes that they would take with nothing shared.
    pub fn whole_len(&self) -> usize {
        self.bytes.len() + self.shared_len * self.len().saturating_sub(1)
    }

    /// Where `key` is (`Ok`), or would have to be inserted (`Err`), as in a search of a slice.
    pub fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let shared = &self.bytes[..self.shared_len];
        let common = key.len().min(shared.len());
        match key[..common].cmp(&shared[..common]) {
            Ordering::Less => return Err(0),
            Ordering::Greater => return Err(self.len()),
            Ordering::Equal if common < shared.len() => return Err(0),
            Ordering::Equal => {}
        }
        let rest = &key[common..];
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = (low + high) / 2;
            match self.rest(middle).cmp(rest) {
                Ordering::Less => low = middle + 1,
                Ordering::Greater => high = middle,
                Ordering::Equal => return Ok(middle),
            }
        }
        Err(low)
    }

    /// Overwrites `key` with the key at `at`.
    pub fn copy_to(&self, at: usize, key: &mut Vec<u8>) {
        key.clear();
        key.extend_from_slice(&self.bytes[..self.shared_len]);
        key.extend_from_slice(self.rest(at));
    }

    /// Borrows the key at `at`, as prefix and suffix.
    pub fn split(&self, at: usize) -> SplitKey<'_> {
        SplitKey { shared: &self.bytes[..self.shared_len], rest: self.rest(at) }
    }

    /// The key at `at`.
    pub fn get(&self, at: usize) -> Vec<u8> {
        [&self.bytes[..self.shared_len], self.rest(at)].concat()
    }

    /// What [`Keys::byte_len`] would be with `key` inserted.
    pub fn byte_len_with(&self, key: &[u8]) -> usize {
        if self.ends.is_empty() {
            return key.len();
        }
        let kept = common_len(&self.bytes[..self.shared_len], key);
        self.bytes.len() + (self.len() - 1) * (self.shared_len - kept) + key.len() - kept
    }

    /// Inserts `key` at `at`, where [`Keys::search`] has missed it.
    pub fn insert(&mut self, at: usize, key: &[u8]) {
        if self.ends.is_empty() {
            self.bytes = key.to_vec();
            self.shared_len = key.len();
            self.ends = vec![position(key.len())];
            return;
        }
        let kept = common_len(&self.bytes[..self.shared_len], key);
        if kept < self.shared_len {
            self.share_less(kept);
        }
        let rest = &key[kept..];
        let start = self.start(at);
        let (old_len, moved) = (self.bytes.len(), start + rest.len());
        reserve(&mut self.bytes, rest.len());
        self.bytes.resize(old_len + rest.len(), 0);
        self.bytes.copy_within(start..old_len, moved);
        self.bytes[start..moved].copy_from_slice(rest);
        reserve(&mut self.ends, 1);
        self.ends.insert(at, position(start));
        self.ends[at..].iter_mut().for_each(|end| *end = position(*end as usize + rest.len()));
    }

    /// Appends `key`, which is above all others, with nothing shared: for keys that [`Keys::select`] packs afterwards.
    pub fn push_whole(&mut self, key: &[u8]) {
        debug_assert_eq!(self.shared_len, 0);
        self.bytes.extend_from_slice(key);
        self.ends.push(position(self.bytes.len()));
    }

    /// Forgets all keys and keeps the memory.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
        self.shared_len = 0;
    }

    /// The keys at `positions`, which ascend, packed as tightly as they can be.
    pub fn select(&self, positions: impl DoubleEndedIterator<Item = usize> + Clone) -> Self {
        let (Some(first), Some(last)) = (positions.clone().next(), positions.clone().next_back()) else {
            return Self::default();
        };
        let more = common_len(self.rest(first), self.rest(last));
        let shared_len = self.shared_len + more;
        let (mut rests_len, mut count) = (0, 0);
        for at in positions.clone() {
            rests_len += self.rest(at).len() - more;
            count += 1;
        }
        let mut bytes = Vec::with_capacity(shared_len + rests_len);
        bytes.extend_from_slice(&self.bytes[..self.shared_len]);
        bytes.extend_from_slice(&self.rest(first)[..more]);
        let mut ends = Vec::with_capacity(count);
        for at in positions {
            bytes.extend_from_slice(&self.rest(at)[more..]);
            ends.push(position(bytes.len()));
        }
        Self { bytes, shared_len, ends }
    }

    fn start(&self, at: usize) -> usize {
        at.checked_sub(1).map_or(self.shared_len, |before| self.ends[before] as usize)
    }

    fn range(&self, at: usize) -> Range<usize> {
        self.start(at)..self.ends[at] as usize
    }

    fn rest(&self, at: usize) -> &[u8] {
        &self.bytes[self.range(at)]
    }

    /// Shortens the common prefix to `shared_len`, and moves the removed part into each suffix.
    fn share_less(&mut self, shared_len: usize) {
        let (shared, moved) = self.bytes[..self.shared_len].split_at(shared_len);
        let mut bytes = Vec::with_capacity(self.bytes.len() + moved.len() * self.len());
        bytes.extend_from_slice(shared);
        let mut ends = Vec::with_capacity(self.ends.capacity());
        for at in 0..self.len() {
            bytes.extend_from_slice(moved);
            bytes.extend_from_slice(self.rest(at));
            ends.push(position(bytes.len()));
        }
        *self = Self { bytes, shared_len, ends };
    }
}

/// How many bytes two keys have in common at their beginning.
pub(super) fn common_len(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}

/// Makes room for `more` items, with little to spare: there are very many of these vectors, and they are short.
pub(super) fn reserve<T>(items: &mut Vec<T>, more: usize) {
    if items.capacity() - items.len() < more {
        items.reserve_exact(more + items.len() / 8 + 4);
    }
}

fn position(len: usize) -> u32 {
    u32::try_from(len).expect("several keys together are kept short, and a message is below 4 GiB")
}

#[cfg(test)]
mod tests {
    use super::*;
    use stdx::prng::Prng;

    fn random_key(prng: &mut Prng) -> Vec<u8> {
        (0..prng.below(7)).map(|_| b"ab\xff"[prng.below(3) as usize]).collect()
    }

    #[test]
    fn behaves_as_a_sorted_vector() {
        for seed in 0..300 {
            let mut prng = Prng::new(seed);
            let (mut keys, mut model) = (Keys::default(), Vec::<Vec<u8>>::new());
            for _ in 0..60 {
                let key = random_key(&mut prng);
                assert_eq!(keys.search(&key), model.binary_search(&key));
                if let Err(at) = model.binary_search(&key) {
                    let byte_len = keys.byte_len_with(&key);
                    keys.insert(at, &key);
                    model.insert(at, key);
                    assert_eq!(keys.byte_len(), byte_len);
                }
                if prng.chance(1, 8) {
                    let chosen: Vec<usize> = (0..model.len()).filter(|_| prng.chance(2, 3)).collect();
                    keys = keys.select(chosen.iter().copied());
                    model = chosen.into_iter().map(|at| model[at].clone()).collect();
                }
                let found: Vec<Vec<u8>> = (0..keys.len()).map(|at| keys.get(at)).collect();
                assert_eq!(found, model, "seed {seed}");
            }
        }
    }

    #[test]
    fn selected_keys_share_all_that_they_have_in_common() {
        let mut keys = Keys::default();
        for key in [&b"/pods/a1"[..], b"/pods/a2", b"/pods/b"] {
            keys.push_whole(key);
        }
        assert_eq!(keys.select(0..3).bytes, b"/pods/a1a2b");
        assert_eq!(keys.select(0..2).bytes, b"/pods/a12");
        assert_eq!(keys.select(2..3).bytes, b"/pods/b");
        assert_eq!(keys.select(0..0).len(), 0);
    }
}
