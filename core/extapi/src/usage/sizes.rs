//! The size of the live keys by prefix, and of their history, in bounded memory.

use crate::usage::report::PrefixSize;
use crate::usage::{ROWS_MAX, Stored, prefix, text};
use std::collections::BTreeMap;

/// Sums up keys that come in ascending order. A prefix is complete when the keys have passed it, so small ones can be
/// dropped without an error in the others.
#[derive(Debug, Default)]
pub struct Sizes {
    /// The prefixes of the last key, shortest first.
    open: Vec<(Vec<u8>, Size)>,
    passed: BTreeMap<Vec<u8>, Size>,
    /// Prefixes up to this size are dropped.
    floor_bytes: u64,
    /// The size of all revisions, live ones included. These prefixes are never dropped.
    stored: BTreeMap<Vec<u8>, u64>,
    /// All that is stored, less the keys so far.
    history_bytes: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Size {
    keys: u64,
    bytes: u64,
    /// It has no parent that would account for it, or is among the stored prefixes, and is never dropped.
    is_kept: bool,
}

impl Sizes {
    /// Sizes that also rank by history: what a prefix has `stored` beyond its live keys.
    pub fn with_stored(stored: &Stored) -> Self {
        let history_bytes = stored.total_bytes;
        let stored = stored.sums().map(|(prefix, bytes)| (prefix.to_vec(), bytes)).collect();
        Self { stored, history_bytes, ..Self::default() }
    }

    /// Adds a key whose record has `bytes`.
    pub fn add(&mut self, key: &[u8], bytes: u64) {
        self.history_bytes = self.history_bytes.saturating_sub(bytes);
        for (depth, prefix) in prefix::levels(key).enumerate() {
            if self.open.get(depth).is_none_or(|(open, _)| open != prefix) {
                self.close(depth);
                let is_kept = depth == 0 || self.stored.contains_key(prefix);
                self.open.push((prefix.to_vec(), Size { is_kept, ..Size::default() }));
            }
            let size = &mut self.open[depth].1;
            (size.keys, size.bytes) = (size.keys + 1, size.bytes.saturating_add(bytes));
        }
    }

    /// The size of all history, once every key is added.
    pub fn history_bytes(&self) -> u64 {
        self.history_bytes
    }

    /// The largest prefixes, each with the bytes of its history. Each row includes the longer prefixes under it.
    pub fn finish(mut self) -> Vec<PrefixSize> {
        self.close(0);
        // All keys of these may be deleted.
        for prefix in self.stored.keys() {
            self.passed.entry(prefix.clone()).or_default();
        }
        let total =
            |prefix: &[u8], live: &Size| live.bytes.max(self.stored.get(prefix).copied().unwrap_or(0));
        let weights: Vec<_> =
            self.passed.iter().map(|(prefix, live)| (prefix.as_slice(), total(prefix, live))).collect();
        let row = |position: usize| {
            let (prefix, total_bytes) = weights[position];
            let Size { keys, bytes, .. } = self.passed[prefix];
            PrefixSize {
                prefix: text::shorten(prefix),
                keys,
                bytes,
                history_bytes: Some(total_bytes - bytes),
            }
        };
        prefix::select(&weights, ROWS_MAX).into_iter().map(row).collect()
    }

    /// Closes the open prefixes from `depth` on.
    fn close(&mut self, depth: usize) {
        for (prefix, size) in self.open.drain(depth..) {
            if size.is_kept || size.bytes > self.floor_bytes {
                // Paths can sort between the flat keys of one prefix, which then comes in parts.
                let sum = self.passed.entry(prefix).or_default();
                *sum =
                    Size { keys: sum.keys + size.keys, bytes: sum.bytes.saturating_add(size.bytes), ..size };
            }
        }
        if self.passed.len() >= PREFIXES_MAX + self.stored.len() {
            let mut sizes: Vec<u64> = self.passed.values().map(|size| size.bytes).collect();
            let cut = sizes.len() - PREFIXES_MAX / 2;
            self.floor_bytes = self.floor_bytes.max(*sizes.select_nth_unstable(cut).1);
            self.passed.retain(|_, size| size.is_kept || size.bytes > self.floor_bytes);
        }
    }
}

/// Half of them, the 512 top prefixes and the stored ones survive a pruning.
const PREFIXES_MAX: usize = 2048;

#[cfg(test)]
mod tests {
    use super::*;
    use stdx::prng::Prng;

    #[test]
    fn rows_are_exact_however_many_prefixes_there_are() {
        for seed in 0..5 {
            let mut random = Prng::new(seed);
            let mut keys = BTreeMap::from([("/registry/a.io/certs/big/one".to_owned(), 3_000_000)]);
            for number in 0..20_000 {
                let key = match random.below(3) {
                    0 => format!("/jobs/{:x}/state", random.next_u64()),
                    1 => format!("/registry/pods/ns{}/pod{number}", random.below(5)),
                    _ => format!("key{number}"),
                };
                keys.insert(key, 1 + random.below(1000));
            }
            let mut sizes = Sizes::default();
            for (key, bytes) in &keys {
                sizes.add(key.as_bytes(), *bytes);
                assert!(sizes.passed.len() < PREFIXES_MAX);
            }
            assert!(sizes.floor_bytes > 0);
            let rows = sizes.finish();
            assert!(rows.is_sorted_by(|a, b| a.bytes >= b.bytes) && rows.len() <= ROWS_MAX);
            for row in &rows {
                let under = keys.iter().filter(|(key, _)| key.starts_with(&row.prefix));
                let exact = under.fold((0, 0), |(keys, sum), (_, bytes)| (keys + 1, sum + bytes));
                assert_eq!((row.keys, row.bytes), exact, "seed {seed}: {}", row.prefix);
            }
            for prefix in ["/jobs/", "key", "/registry/a.io/certs/big/", "/registry/pods/ns4/"] {
                assert!(rows.iter().any(|row| row.prefix == prefix), "seed {seed}: {prefix} in {rows:?}");
            }
        }
    }

    #[test]
    fn random_binary_keys_are_grouped_by_their_first_byte() {
        let mut random = Prng::new(3);
        let mut keys: Vec<_> = (0..20_000).map(|_| (random.next_u64() >> 6).to_be_bytes()).collect();
        keys.sort_unstable();
        let mut sizes = Sizes::default();
        keys.iter().for_each(|key| sizes.add(key, 100));
        assert_eq!(sizes.finish().iter().take(4).map(|row| row.keys).sum::<u64>(), 20_000);
    }

    #[test]
    fn history_ranks_a_small_key_and_a_deleted_one_above_many_live_keys() {
        let mut live: BTreeMap<_, _> = (0..8000).map(|number| (format!("/ns/{number}/key"), 4000)).collect();
        live.insert("/ns/9hot/key".to_owned(), 1000);
        let mut stored = Stored::default();
        (0..153_000).for_each(|_| stored.add(b"/ns/9hot/key", 1000));
        stored.add(b"/gone/key", 40_000_000);
        live.iter().for_each(|(key, bytes)| stored.add(key.as_bytes(), *bytes));
        let mut sizes = Sizes::with_stored(&stored);
        live.iter().for_each(|(key, bytes)| sizes.add(key.as_bytes(), *bytes));
        assert!(sizes.floor_bytes > 1000, "by its live size, the hot prefix would be dropped");
        assert_eq!(sizes.history_bytes(), 193_000_000);
        let rows = sizes.finish();
        let rows: Vec<_> =
            rows.iter().map(|row| (&*row.prefix, row.keys, row.bytes, row.history_bytes.unwrap())).collect();
        let expected = [
            ("/ns/", 8001, 32_001_000, 153_000_000),
            ("/ns/9hot/", 1, 1000, 153_000_000),
            ("/gone/", 0, 0, 40_000_000),
        ];
        assert_eq!(rows[..3], expected);
    }
}
