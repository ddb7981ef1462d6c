//! The size of all stored revisions by prefix, in bounded memory.

use crate::usage::prefix;
use std::collections::BTreeMap;

/// Sums up records that come in any order, by lossy counting: when the table is full, its lighter half is dropped.
///
/// Invariants: a sum is a lower bound that misses at most `floor_bytes`, which is under 0.5% of all bytes. A prefix in the
/// table has its parents there, with at least its sum.
#[derive(Clone, Debug, Default)]
pub struct Stored {
    prefixes: BTreeMap<Vec<u8>, Sum>,
    /// No prefix outside the table has more.
    floor_bytes: u64,
    /// Exact.
    pub(crate) total_bytes: u64,
}

#[derive(Clone, Copy, Debug)]
struct Sum {
    /// Since the prefix entered the table.
    bytes: u64,
    /// The floor at that time.
    missed_bytes_max: u64,
}

impl Stored {
    /// Adds a revision of `key` whose record has `bytes`.
    pub fn add(&mut self, key: &[u8], bytes: u64) {
        self.total_bytes = self.total_bytes.saturating_add(bytes);
        for prefix in prefix::levels(key) {
            if let Some(sum) = self.prefixes.get_mut(prefix) {
                sum.bytes = sum.bytes.saturating_add(bytes);
            } else {
                self.prefixes.insert(prefix.to_vec(), Sum { bytes, missed_bytes_max: self.floor_bytes });
            }
        }
        if self.prefixes.len() >= PREFIXES_MAX {
            let mut bounds: Vec<u64> = self.prefixes.values().map(Sum::bytes_max).collect();
            let median = bounds.len() - PREFIXES_MAX / 2;
            self.floor_bytes = *bounds.select_nth_unstable(median).1;
            self.prefixes.retain(|_, sum| sum.bytes_max() > self.floor_bytes);
        }
    }

    pub(crate) fn sums(&self) -> impl Iterator<Item = (&[u8], u64)> {
        self.prefixes.iter().map(|(prefix, sum)| (prefix.as_slice(), sum.bytes))
    }
}

impl Sum {
    fn bytes_max(&self) -> u64 {
        self.bytes.saturating_add(self.missed_bytes_max)
    }
}

/// A key has at most five prefixes, so the floor is at most 5/1024 of all bytes.
const PREFIXES_MAX: usize = 2048;

#[cfg(test)]
mod tests {
    use super::*;
    use stdx::prng::Prng;

    #[test]
    fn sums_are_close_lower_bounds_however_many_prefixes_there_are() {
        for seed in 0..5 {
            let (mut random, mut stored) = (Prng::new(seed), Stored::default());
            let (mut exact, mut total) = (BTreeMap::<Vec<u8>, u64>::new(), 0);
            for number in 0..20_000 {
                // The hot key begins late, in a full table, and with small records.
                let key = if number > 10_000 && random.chance(1, 10) {
                    "/hot/key".to_owned()
                } else {
                    format!("/jobs/{:x}/{}/state", random.below(5000), random.below(3))
                };
                let bytes = 1 + random.below(1000);
                stored.add(key.as_bytes(), bytes);
                total += bytes;
                for prefix in prefix::levels(key.as_bytes()) {
                    *exact.entry(prefix.to_vec()).or_default() += bytes;
                }
                assert!(stored.prefixes.len() < PREFIXES_MAX);
            }
            assert!((1..total / 200).contains(&stored.floor_bytes), "seed {seed}");
            let sums: BTreeMap<_, _> = stored.sums().collect();
            let sum_of = |prefix: &[u8]| sums.get(prefix).copied().unwrap_or(0);
            for (prefix, bytes) in &exact {
                let sum = sum_of(prefix);
                assert!((sum..=sum + stored.floor_bytes).contains(bytes), "seed {seed}: {prefix:?}");
                assert!(
                    prefix::levels(prefix).all(|parent| sum_of(parent) >= sum),
                    "seed {seed}: {prefix:?}"
                );
            }
        }
    }
}
