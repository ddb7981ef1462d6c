//! The heaviest names of a stream in fixed memory: weighted Space-Saving, in sets of eight.

use crate::usage::text::{NAME_BYTES_MAX, Name};

/// A value for each of the heaviest names.
///
/// A name hashes to one set. If that is full, it replaces the lightest name there and inherits its weight, so that an
/// update takes constant time.
///
/// Invariants: a name that has more than an eighth of the weight of its set is in the table. A value holds only what was
/// added since its name came in: it is a lower bound, and exact while the set has not overflowed.
#[derive(Clone, Debug)]
pub(crate) struct HeavyHitters<V> {
    seed: u64,
    sets: [Set; SETS],
    /// Dense, so that a few names touch little memory.
    entries: Vec<(Name, V)>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Set {
    len: u8,
    /// Positions in `entries`.
    places: [u8; WAYS],
    tags: [u16; WAYS],
    weights: [u64; WAYS],
}

impl<V: Default> HeavyHitters<V> {
    /// An empty table. Clients that do not know `seed` cannot aim their names at one set.
    pub fn new(seed: u64) -> Self {
        Self { seed, sets: [Set::default(); SETS], entries: Vec::with_capacity(SETS * WAYS) }
    }

    /// Adds `weight` to the [`Name`] of `name`, and returns its value.
    #[inline]
    pub fn add(&mut self, name: &[u8], weight: u64) -> &mut V {
        let abbreviated;
        let name = if name.len() <= NAME_BYTES_MAX {
            name
        } else {
            abbreviated = Name::new(name);
            abbreviated.as_bytes()
        };
        let hash = hash(self.seed, name);
        let (set, tag) = (&mut self.sets[hash as usize % SETS], (hash >> 48) as u16);
        let entries = &mut self.entries;
        let is_it = |way: &usize| {
            set.tags[*way] == tag && entries[usize::from(set.places[*way])].0.as_bytes() == name
        };
        let way = (0..usize::from(set.len)).find(is_it).unwrap_or_else(|| set.admit(tag, name, entries));
        set.weights[way] = set.weights[way].saturating_add(weight);
        &mut entries[usize::from(set.places[way])].1
    }

    pub fn clear(&mut self) {
        self.sets.fill(Set::default());
        self.entries.clear();
    }

    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &V)> {
        self.entries.iter().map(|(name, value)| (name.as_bytes(), value))
    }
}

impl Set {
    /// Gives a new name a free way or that of the lightest name.
    fn admit<V: Default>(&mut self, tag: u16, name: &[u8], entries: &mut Vec<(Name, V)>) -> usize {
        let (entry, mut way) = ((Name::new(name), V::default()), usize::from(self.len));
        if way < WAYS {
            self.len += 1;
            self.places[way] = entries.len() as u8;
            entries.push(entry);
        } else {
            way = (0..WAYS).min_by_key(|way| self.weights[*way]).unwrap_or(0);
            entries[usize::from(self.places[way])] = entry;
        }
        self.tags[way] = tag;
        way
    }
}

/// A folded multiplication for every eight bytes. A collision costs accuracy, never time or memory.
#[inline]
fn hash(seed: u64, name: &[u8]) -> u64 {
    let mix = |state: u64, word: u64| {
        let product = u128::from(state ^ word) * 0x9e37_79b9_7f4a_7c15;
        product as u64 ^ (product >> 64) as u64
    };
    let (words, rest) = name.as_chunks::<8>();
    let state = words.iter().fold(seed, |state, word| mix(state, u64::from_le_bytes(*word)));
    let last = rest.iter().fold(rest.len() as u64, |word, byte| word << 8 | u64::from(*byte));
    mix(mix(state, last), seed)
}

const SETS: usize = 32;
const WAYS: usize = 8;
const _: () = assert!(SETS * WAYS <= 1 << u8::BITS, "a place is a byte");

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;
    use stdx::prng::Prng;

    #[test]
    fn the_bounds_of_space_saving_hold_against_an_exact_count() {
        for seed in 0..20 {
            let mut random = Prng::new(seed);
            let (mut table, mut exact) = (HeavyHitters::<u64>::new(seed), BTreeMap::<Vec<u8>, u64>::new());
            let memory = table.entries.capacity();
            for _ in 0..20_000 {
                let bits = random.below(24);
                let name = format!("user:{}", random.below(1 << bits)).into_bytes();
                let weight = if random.chance(1, 1000) { 100_000 } else { 1 + random.below(100) };
                *table.add(&name, weight) += weight;
                *exact.entry(name).or_default() += weight;
            }
            assert_eq!((table.entries.len(), table.entries.capacity()), (SETS * WAYS, memory));
            let set_of = |name: &[u8]| hash(seed, name) as usize % SETS;
            let mut totals = [0; SETS];
            exact.iter().for_each(|(name, weight)| totals[set_of(name)] += weight);
            let kept: BTreeMap<_, _> = table.iter().collect();
            for (name, weight) in &exact {
                let counted = kept.get(name.as_slice()).map_or(0, |counted| **counted);
                assert!(counted <= *weight, "seed {seed}");
                assert!(weight - counted <= totals[set_of(name)] / WAYS as u64, "seed {seed}");
            }
        }
    }

    #[test]
    fn similar_names_spread_over_the_sets() {
        for seed in 0..20 {
            let mut counts = [0; SETS];
            for number in 0..3200 {
                counts[hash(seed, format!("10.0.{}.{}", number / 256, number % 256).as_bytes()) as usize
                    % SETS] += 1;
            }
            assert!(counts.iter().all(|count| (50..150).contains(count)), "seed {seed}: {counts:?}");
        }
    }
}
