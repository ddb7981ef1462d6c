//! Building the index from the records on disk (contract C22).

use super::generations::KeyGenerations;
use super::leaf::{Leaf, LeafBuilder, LeafReader, split_leaves};
use super::orphans::Orphans;
use super::restore_sort::order;
use super::tree::Tree;
use super::{Found, Index};
use std::sync::atomic::AtomicUsize;
use types::Revision;
use vfs::Workers;

/// One record of the `key` bucket, as far as the index needs it.
#[derive(Clone, Copy, Debug)]
pub struct Record<'a> {
    /// Where the record is.
    pub revision: Revision,
    /// It is a deletion.
    pub is_tombstone: bool,
    /// The key.
    pub key: &'a [u8],
    /// The record's `create_revision`.
    pub create_revision: i64,
    /// The record's `version`.
    pub version: i64,
    /// Its length in bytes.
    pub len: u32,
}

/// The records do not come in revision order, so the bucket they were read from is corrupt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("record {revision} follows record {previous} in the key bucket")]
pub struct OutOfOrder {
    /// The record's revision.
    pub revision: Revision,
    /// The revision of the record before it.
    pub previous: Revision,
}

/// Takes the records of the `key` bucket in revision order and makes an index of them.
///
/// Records are gathered, sorted by key, and merged into the sorted keys so far whenever they outnumber these. So the
/// work is that of a few sorts and merges, the tree is built at once from sorted keys, and what is gathered takes no more
/// memory than the index. A merge is cut into key ranges, *shards*, that fit a CPU cache and are independent of each other.
#[derive(Debug, Default)]
pub struct Restorer {
    workers: Workers,
    /// What the process may use, if that is known.
    memory_bytes: Option<usize>,
    /// In revision order.
    gathered: Vec<Records>,
    gathered_records: usize,
    gathered_key_bytes: usize,
    /// In the order of their keys.
    leaves: Vec<Leaf>,
    orphans: Orphans,
    /// Keys in `leaves`.
    merged_keys: usize,
    newest: Option<Revision>,
}

/// Consecutive records, collected apart from their [`Restorer`].
#[derive(Debug, Default)]
pub struct Records {
    records: Vec<Gathered>,
    /// Their keys, concatenated.
    key_bytes: Vec<u8>,
}

#[derive(Clone, Copy, Debug)]
struct Gathered {
    revision: Revision,
    create_revision: i64,
    version: i64,
    key_end: usize,
    record_len: u32,
    is_tombstone: bool,
}

fn check_order(previous: Option<Revision>, revision: Revision) -> Result<(), OutOfOrder> {
    previous
        .filter(|previous| *previous >= revision)
        .map_or(Ok(()), |previous| Err(OutOfOrder { revision, previous }))
}

impl Records {
    /// Takes the next record; errors as [`Restorer::record`].
    pub fn push(&mut self, record: &Record<'_>) -> Result<(), OutOfOrder> {
        let Record { revision, is_tombstone, key, create_revision, version, len: record_len } = *record;
        check_order(self.newest(), revision)?;
        self.key_bytes.extend_from_slice(key);
        let key_end = self.key_bytes.len();
        self.records.push(Gathered { revision, create_revision, version, key_end, record_len, is_tombstone });
        Ok(())
    }

    /// The revision of the last record.
    pub fn newest(&self) -> Option<Revision> {
        self.records.last().map(|record| record.revision)
    }

    fn key(&self, at: usize) -> &[u8] {
        let start = at.checked_sub(1).map_or(0, |before| self.records[before].key_end);
        &self.key_bytes[start..self.records[at].key_end]
    }

    /// Groups the records by shard, each in revision order. Shard `n` ends before `bounds[n]`.
    fn into_shards(self, bounds: &[Vec<u8>]) -> Sharded {
        let shard = |at| {
            let key = self.key(at);
            bounds.partition_point(|bound| bound.as_slice() <= key)
        };
        let shards: Vec<usize> = (0..self.records.len()).map(shard).collect();
        // A counting sort. Each shard's end moves down to its start.
        let mut starts = vec![0; bounds.len() + 2];
        shards.iter().for_each(|shard| starts[*shard] += 1);
        (1..starts.len()).for_each(|shard| starts[shard] += starts[shard - 1]);
        let mut order = vec![0; shards.len()];
        for (at, shard) in shards.into_iter().enumerate().rev() {
            starts[shard] -= 1;
            order[starts[shard]] = at;
        }
        let mut key_bytes = Vec::with_capacity(self.key_bytes.len());
        let moved = |at| {
            key_bytes.extend_from_slice(self.key(at));
            Gathered { key_end: key_bytes.len(), ..self.records[at] }
        };
        Sharded { all: Self { records: order.into_iter().map(moved).collect(), key_bytes }, starts }
    }
}

struct Sharded {
    all: Records,
    /// Where each shard starts in `all`, and where the last one ends.
    starts: Vec<usize>,
}

impl Sharded {
    fn shard(&self, shard: usize) -> impl Iterator<Item = (&[u8], &Gathered)> {
        (self.starts[shard]..self.starts[shard + 1]).map(|at| (self.all.key(at), &self.all.records[at]))
    }
}

impl Restorer {
    const MERGE_RECORDS_MIN: usize = 1 << 16;
    const MERGE_KEY_BYTES_MIN: usize = 1 << 23;
    /// Longer keys take more memory than their records.
    const SHORT_KEY_BYTES: usize = 128;
    const MERGE_KEY_BYTES: usize = 1 << 28;
    /// The estimated memory of an indexed key, besides the key's own bytes.
    const INDEXED_KEY_BYTES: usize = 64;
    const SHARD_RECORDS: usize = 1 << 13;
    const SHARDS_MAX: usize = 256;
    const SAMPLES_PER_SHARD: usize = 8;

    /// A restorer without records.
    pub fn new() -> Self {
        Self::default()
    }

    /// A restorer that sorts and merges on `workers`. The index does not depend on them.
    pub fn with_workers(workers: Workers) -> Self {
        Self { workers, ..Self::default() }
    }

    /// Merges more often as the index nears `memory_bytes`, so that an index that fits can also be built.
    #[must_use]
    pub fn within(self, memory_bytes: Option<usize>) -> Self {
        Self { memory_bytes, ..self }
    }

    /// Takes the next record.
    ///
    /// # Errors
    /// [`OutOfOrder`] if its revision is not above that of the record before.
    pub fn record(&mut self, record: &Record<'_>) -> Result<(), OutOfOrder> {
        check_order(self.newest, record.revision)?;
        self.newest = Some(record.revision);
        self.make_room(1, record.key.len());
        if self.gathered.last().is_none_or(|last| last.records.len() >= Self::SHARD_RECORDS) {
            self.gathered.push(Records::default());
        }
        self.gathered.last_mut().expect("pushed above if there was none").push(record)
    }

    /// Takes the next records; errors as [`Restorer::record`].
    pub fn append(&mut self, mut records: Records) -> Result<(), OutOfOrder> {
        let Some(first) = records.records.first() else { return Ok(()) };
        check_order(self.newest, first.revision)?;
        self.newest = records.newest();
        self.make_room(records.records.len(), records.key_bytes.len());
        records.records.shrink_to_fit();
        records.key_bytes.shrink_to_fit();
        self.gathered.push(records);
        Ok(())
    }

    /// The index of all records taken.
    pub fn finish(mut self) -> Index {
        self.merge(Self::SHARD_RECORDS);
        let live_keys = self.leaves.iter().map(Leaf::live_len).sum();
        Index {
            tree: Tree::build(self.leaves),
            live_keys: AtomicUsize::new(live_keys),
            orphans: self.orphans.into(),
            compacted_at: 0.into(),
        }
    }

    fn make_room(&mut self, records: usize, key_bytes: usize) {
        let key_len = self.gathered_key_bytes / self.gathered_records.max(1);
        let key_bytes_max = self.merged_keys.saturating_mul(Self::SHORT_KEY_BYTES.max(key_len / 4));
        // A merge holds what is gathered about three times.
        let is_short = self.memory_bytes.is_some_and(|memory| {
            let free = (memory / 2).saturating_sub(self.merged_keys * (Self::INDEXED_KEY_BYTES + key_len));
            self.gathered_records * (size_of::<Gathered>() + key_len) >= (free / 3).max(memory / 64)
        });
        if is_short
            || self.gathered_records >= self.merged_keys.max(Self::MERGE_RECORDS_MIN)
            || self.gathered_key_bytes
                >= key_bytes_max.clamp(Self::MERGE_KEY_BYTES_MIN, Self::MERGE_KEY_BYTES)
        {
            self.merge(Self::SHARD_RECORDS);
        }
        self.gathered_records += records;
        self.gathered_key_bytes += key_bytes;
    }

    /// Keys that cut the gathered records into shards of about `shard_records`, from a sample.
    fn bounds(&self, shard_records: usize) -> Vec<Vec<u8>> {
        let stride = shard_records.max(self.gathered_records / Self::SHARDS_MAX) / Self::SAMPLES_PER_SHARD;
        let all = self.gathered.iter().flat_map(|part| (0..part.records.len()).map(move |at| (part, at)));
        let mut sample: Vec<&[u8]> = all.step_by(stride | 1).map(|(part, at)| part.key(at)).collect();
        sample.sort_unstable();
        sample.into_iter().step_by(Self::SAMPLES_PER_SHARD).skip(1).map(<[u8]>::to_vec).collect()
    }

    fn merge(&mut self, shard_records: usize) {
        let bounds = self.bounds(shard_records);
        let parts = self.workers.map(self.gathered.drain(..), |part| part.into_shards(&bounds));
        let mut known: Vec<_> =
            bounds.iter().rev().map(|bound| split_leaves(&mut self.leaves, bound)).collect();
        known.push(std::mem::take(&mut self.leaves));
        let merged = self.workers.map(known.into_iter().rev().enumerate(), |(shard, known)| {
            let (keys, records): (Vec<_>, Vec<_>) = parts.iter().flat_map(|part| part.shard(shard)).unzip();
            merge_shard(known, &keys, &records)
        });
        for (mut leaves, orphans) in merged {
            self.leaves.append(&mut leaves);
            self.orphans.append(orphans);
        }
        self.merged_keys = self.leaves.iter().map(Leaf::len).sum();
        (self.gathered_records, self.gathered_key_bytes) = (0, 0);
    }
}

/// Adds `records`, which have `keys` and are in revision order, to `leaves`.
fn merge_shard(mut leaves: Vec<Leaf>, keys: &[&[u8]], records: &[&Gathered]) -> (Vec<Leaf>, Orphans) {
    let mut orphans = Orphans::default();
    let mut sorted = order(keys).map(|at| (keys[at], records[at])).peekable();
    let Some((first_key, _)) = sorted.peek() else { return (leaves, orphans) };
    let mut known = LeafReader::new(split_leaves(&mut leaves, first_key));
    let mut merged = LeafBuilder::default();
    while let Some((key, first)) = sorted.next() {
        while let Some(smaller) = known.next_if(|other| other < key) {
            merged.push(known.key(), smaller);
        }
        let mut history = match known.next_if(|other| other == key) {
            Some(mut history) => {
                first.add_to(&mut history, &mut orphans);
                history
            }
            None if first.is_tombstone => {
                orphans.push(first.revision);
                continue;
            }
            None => KeyGenerations::restored(first.state()),
        };
        while let Some((_, record)) = sorted.next_if(|(other, _)| *other == key) {
            record.add_to(&mut history, &mut orphans);
        }
        merged.push(key, history);
    }
    while let Some(history) = known.next_if(|_| true) {
        merged.push(known.key(), history);
    }
    leaves.append(&mut merged.finish());
    (leaves, orphans)
}

impl Gathered {
    fn state(&self) -> Found {
        let created = Revision::new(self.create_revision, 0);
        Found { modified: self.revision, created, version: self.version, record_len: self.record_len }
    }

    fn add_to(&self, history: &mut KeyGenerations, orphans: &mut Orphans) {
        if self.is_tombstone {
            // A tombstone of a key that is already deleted changes nothing. Go etcd logs it and continues.
            if history.tombstone(self.revision).is_err() {
                orphans.note_unindexed(self.revision.main);
            }
        } else {
            history.restore_put(self.state());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(main: i64, key: &[u8], create_revision: i64, version: i64) -> Record<'_> {
        Record {
            revision: Revision::new(main, 0),
            is_tombstone: version == 0,
            key,
            create_revision,
            version,
            len: 9,
        }
    }

    #[test]
    fn a_key_whose_first_records_were_compacted_keeps_creation_and_version() {
        let mut restorer = Restorer::new();
        restorer.record(&record(7, b"k", 3, 4)).unwrap();
        restorer.record(&record(9, b"k", 3, 5)).unwrap();
        let index = restorer.finish();
        let created = Revision::new(3, 0);
        assert_eq!(index.get(b"k", 6), None);
        assert_eq!(
            index.get(b"k", 8),
            Some(Found { modified: Revision::new(7, 0), created, version: 4, record_len: 0 })
        );
        assert_eq!(
            index.get(b"k", 9),
            Some(Found { modified: Revision::new(9, 0), created, version: 5, record_len: 9 })
        );
        assert_eq!(index.live_keys(), 1);
    }

    #[test]
    fn a_lone_tombstone_is_a_dead_key() {
        let mut restorer = Restorer::new();
        restorer.record(&record(7, b"k", 0, 0)).unwrap();
        restorer.record(&record(8, b"k", 0, 0)).unwrap();
        let index = restorer.finish();
        assert_eq!((index.get(b"k", 9), index.len(), index.live_keys()), (None, 0, 0));
        assert_eq!(index.compact(7).as_slice(), [Revision::new(7, 0)]);
        assert_eq!(index.put(b"k", Revision::new(9, 0), 9).version, 1);
    }

    #[test]
    fn records_out_of_order_are_an_error() {
        let mut restorer = Restorer::new();
        restorer.record(&record(7, b"k", 7, 1)).unwrap();
        let (revision, previous) = (Revision::new(7, 0), Revision::new(7, 0));
        assert_eq!(restorer.record(&record(7, b"l", 7, 1)), Err(OutOfOrder { revision, previous }));
        assert!(restorer.record(&record(6, b"l", 6, 1)).is_err());
        let mut records = Records::default();
        records.push(&record(7, b"l", 7, 1)).unwrap();
        assert!(records.push(&record(7, b"m", 7, 1)).is_err());
        assert_eq!(restorer.append(records), Err(OutOfOrder { revision, previous }));
    }

    #[test]
    fn merging_in_parts_makes_the_same_index() {
        let keys: Vec<Vec<u8>> = (0..50_u8).map(|number| vec![number.wrapping_mul(77), number % 3]).collect();
        let restore = |merge_every: i64| {
            let mut restorer = Restorer::new();
            for main in 2..500_i64 {
                let key = &keys[usize::try_from(main * main % 50).unwrap()];
                restorer.record(&record(main, key, main, i64::from(main % 5 != 0))).unwrap();
                if main % merge_every == 0 {
                    restorer.merge(8);
                }
            }
            restorer.finish().tree.pairs()
        };
        let whole = restore(1000);
        assert_eq!(whole, restore(150));
        assert_eq!(whole, restore(23));
        assert_eq!(whole, restore(7));
        assert_eq!(whole, restore(1));
    }

    #[test]
    fn a_long_history_of_few_keys_is_gathered_a_little_at_a_time() {
        for (key_len, records) in [(10, 200_000), (1000, 30_000)] {
            let mut restorer = Restorer::new();
            for main in 2..records {
                let (key, revision) = (format!("{:0key_len$}", main % 100), Revision::new(main, 0));
                let (key, is_tombstone) = (key.as_bytes(), false);
                restorer
                    .record(&Record { revision, is_tombstone, key, create_revision: 2, version: 1, len: 0 })
                    .unwrap();
                assert!(
                    restorer.gathered_key_bytes + restorer.gathered_records * size_of::<Gathered>()
                        < 10 << 20
                );
            }
            assert_eq!(restorer.finish().live_keys(), 100);
        }
    }
}
