//! Counting revisions by prefix. Keys and prefixes are kept as hashes, so memory does not depend on their length.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use types::Revision;

/// Which keys count, and under which prefix.
pub(super) struct Grouping {
    pub prefix: Vec<u8>,
    /// Components after `prefix`.
    pub depth: usize,
}

/// One revision of a key.
pub(super) struct Record<'a> {
    pub revision: Revision,
    pub is_tombstone: bool,
    pub key: &'a [u8],
    /// As stored: key, value, revisions and lease.
    pub bytes: u64,
}

/// The records of some keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    /// Those that are not deleted.
    pub keys: u64,
    /// Of their newest revisions.
    pub live_bytes: u64,
    /// Deletions included.
    pub revisions: u64,
    /// Of all revisions.
    pub total_bytes: u64,
}

/// The keys with one prefix.
pub(super) struct Group {
    /// Its oldest record, which has its name.
    pub first: Revision,
    pub counts: Counts,
}

/// Takes records in the order of their revisions.
pub(super) struct Tally<'a> {
    grouping: &'a Grouping,
    hashers: [RandomState; 2],
    /// The bytes of the newest record of each live key.
    live: HashMap<Hash, u64>,
    groups: HashMap<Hash, Group>,
}

/// 128 bits with a random key: no file can be made to collide.
type Hash = [u64; 2];

impl Grouping {
    /// `None` if the key does not count. A key with fewer components than the depth has those that it has.
    pub fn prefix_of<'k>(&self, key: &'k [u8]) -> Option<&'k [u8]> {
        // A restore with --bump-revision leaves a record without a key.
        let rest = key.strip_prefix(self.prefix.as_slice()).filter(|_| !key.is_empty())?;
        let rest = &rest[..rest.len().min(PREFIX_BYTES_MAX)];
        let len = extapi::usage::prefix::components(rest).take(self.depth).last().unwrap_or(rest.len());
        Some(&key[..self.prefix.len() + len])
    }
}

impl<'a> Tally<'a> {
    pub fn new(grouping: &'a Grouping) -> Self {
        Self { grouping, hashers: Default::default(), live: HashMap::new(), groups: HashMap::new() }
    }

    pub fn add(&mut self, record: &Record<'_>) {
        let Some(prefix) = self.grouping.prefix_of(record.key) else { return };
        let hash = |bytes: &[u8]| self.hashers.each_ref().map(|hasher| hasher.hash_one(bytes));
        let (prefix, key) = (hash(prefix), hash(record.key));
        let new = Group { first: record.revision, counts: Counts::default() };
        let counts = &mut self.groups.entry(prefix).or_insert(new).counts;
        counts.revisions += 1;
        counts.total_bytes += record.bytes;
        let replaced = if record.is_tombstone {
            self.live.remove(&key)
        } else {
            counts.keys += 1;
            counts.live_bytes += record.bytes;
            self.live.insert(key, record.bytes)
        };
        if let Some(bytes) = replaced {
            counts.keys -= 1;
            counts.live_bytes -= bytes;
        }
    }

    /// The groups, largest first.
    pub fn finish(self) -> Vec<Group> {
        drop(self.live);
        let mut groups: Vec<Group> = self.groups.into_values().collect();
        groups.sort_unstable_by_key(|group| (Reverse(group.counts.total_bytes), group.first));
        groups
    }
}

impl std::iter::Sum for Counts {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), |sum, more| Self {
            keys: sum.keys + more.keys,
            live_bytes: sum.live_bytes + more.live_bytes,
            revisions: sum.revisions + more.revisions,
            total_bytes: sum.total_bytes + more.total_bytes,
        })
    }
}

/// After `--prefix`.
const PREFIX_BYTES_MAX: usize = 512;

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;
    use stdx::prng::Prng;

    #[test]
    fn random_histories_are_counted_as_a_plain_model_counts_them() {
        for seed in 0..10 {
            let (mut random, grouping) = (Prng::new(seed), Grouping { prefix: b"/a/".to_vec(), depth: 1 });
            let mut tally = Tally::new(&grouping);
            let mut histories = BTreeMap::<(u64, u64), Vec<(bool, u64)>>::new();
            let mut directories = Vec::new();
            for main in 0..2000 {
                let (top, directory, name) =
                    (["a", "b"][random.below(2) as usize], random.below(5), random.below(30));
                let (is_tombstone, bytes) = (random.chance(1, 3), 1 + random.below(500));
                let key = format!("/{top}/{directory}/x/{name}");
                tally.add(&Record {
                    revision: Revision::new(main, 0),
                    is_tombstone,
                    key: key.as_bytes(),
                    bytes,
                });
                directories.push(directory);
                if top == "a" {
                    histories.entry((directory, name)).or_default().push((is_tombstone, bytes));
                }
            }
            let groups = tally.finish();
            assert_eq!(groups.len(), 5);
            assert!(groups.is_sorted_by_key(|group| Reverse(group.counts.total_bytes)));
            for group in groups {
                let directory = directories[group.first.main as usize];
                let of_key = |(_, history): (_, &Vec<(bool, u64)>)| {
                    let live = history.last().filter(|(is_tombstone, _)| !is_tombstone);
                    Counts {
                        keys: u64::from(live.is_some()),
                        live_bytes: live.map_or(0, |(_, bytes)| *bytes),
                        revisions: history.len() as u64,
                        total_bytes: history.iter().map(|(_, bytes)| bytes).sum(),
                    }
                };
                let expected =
                    histories.range((directory, 0)..(directory + 1, 0)).map(of_key).sum::<Counts>();
                assert_eq!(group.counts, expected, "seed {seed}");
            }
        }
    }
}
