//! The part of the write buffer that readers share: records of the `key` bucket in order of revision.

use crate::tombstones::{KeyBlock, Tombstones};
use bytes::Bytes;
use parking_lot::RwLock;
use std::ops::ControlFlow;
use std::sync::Arc;
use types::Revision;

/// One change of one key.
#[derive(Clone, Debug)]
pub struct Record {
    /// The revision of the change.
    pub revision: Revision,
    /// A deletion.
    pub is_tombstone: bool,
    /// The encoded `mvccpb.KeyValue`.
    pub value: Bytes,
}

impl Record {
    /// Hands the record's key in the bucket to `use_key`.
    pub fn with_key<R>(&self, use_key: impl FnOnce(&[u8]) -> R) -> R {
        if self.is_tombstone {
            use_key(&self.revision.to_tombstone_key())
        } else {
            use_key(&self.revision.to_key())
        }
    }
}

/// Records between two freezes, append-only: one writer, any number of readers.
///
/// Invariant: revisions ascend strictly. Readers never ask for a revision above the one that was published when their
/// view was made, so an append that they happen to see changes nothing for them.
#[derive(Debug, Default)]
pub struct Segment {
    records: RwLock<Records>,
}

/// Ordinary records and packed tombstones. Their revisions interleave.
#[derive(Debug, Default)]
struct Records {
    plain: Vec<Record>,
    packed: Tombstones,
}

impl Records {
    fn assert_ascends(&self, revision: Revision) {
        let last = self.plain.last().map(|last| last.revision).max(self.packed.last_revision());
        assert!(last < Some(revision), "revision {revision} does not ascend");
    }
}

impl Segment {
    /// Appends a record; only the owner of the buffer does.
    ///
    /// # Panics
    /// If its revision is not above the last one.
    pub(crate) fn push(&self, record: Record) {
        let mut records = self.records.write();
        records.assert_ascends(record.revision);
        records.plain.push(record);
    }

    /// As [`Segment::push`], for the tombstone of the key at `position` of `keys`. Returns the bytes of memory that the
    /// segment newly refers to.
    pub(crate) fn push_tombstone(
        &self,
        revision: Revision,
        keys: Arc<dyn KeyBlock>,
        position: usize,
    ) -> usize {
        let mut records = self.records.write();
        records.assert_ascends(revision);
        records.packed.push(revision, keys, position)
    }

    /// The value of the record at `revision`.
    pub fn get(&self, revision: Revision) -> Option<Bytes> {
        let Records { plain: records, packed } = &*self.records.read();
        if let Some(tombstone) = packed.first_within(revision, Some(revision)) {
            return Some(tombstone.value);
        }
        let first = records.first()?.revision;
        if revision < first {
            return None;
        }
        // Most transactions have one change, so the position is nearly always the distance of the main revisions.
        let guess = usize::try_from(revision.main - first.main).ok()?;
        if let Some(record) = records.get(guess).filter(|record| record.revision == revision) {
            return Some(record.value.clone());
        }
        let position = records.binary_search_by_key(&revision, |record| record.revision).ok()?;
        Some(records[position].value.clone())
    }

    /// The revision of the first record.
    pub fn first_revision(&self) -> Option<Revision> {
        let Records { plain, packed } = &*self.records.read();
        plain.first().map(|record| record.revision).into_iter().chain(packed.first_revision()).min()
    }

    /// The record at `revision` or the first after it.
    pub(crate) fn at_or_after(&self, revision: Revision) -> Option<Record> {
        let Records { plain, packed } = &*self.records.read();
        let next = plain.get(plain.partition_point(|record| record.revision < revision));
        packed.first_within(revision, next.map(|next| next.revision)).or_else(|| next.cloned())
    }

    /// Number of records.
    pub fn len(&self) -> usize {
        let records = self.records.read();
        records.plain.len() + records.packed.len()
    }

    /// Whether it has no record.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Visits all records in order while `visit` says so.
    pub fn for_each(&self, mut visit: impl FnMut(&Record) -> ControlFlow<()>) {
        let records = self.records.read();
        if records.packed.len() == 0 {
            let _stopped = records.plain.iter().try_for_each(visit);
        } else {
            drop(records);
            let _stopped = self.iter().try_for_each(|record| visit(&record));
        }
    }

    /// Copies of all records, in order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Record> {
        let after = |Record { revision, .. }: &Record| {
            self.at_or_after(Revision::new(revision.main, revision.sub + 1))
        };
        std::iter::successors(self.at_or_after(Revision::default()), after)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicI64, Ordering};
    use stdx::prng::Prng;

    #[test]
    fn records_are_found_by_revision_with_and_without_gaps() {
        let segment = Segment::default();
        let revisions = [(2, 0), (3, 0), (5, 0), (5, 1), (5, 2), (6, 0), (9, 0)];
        for (main, sub) in revisions {
            let value = Bytes::from(format!("{main}.{sub}"));
            segment.push(Record { revision: Revision::new(main, sub), is_tombstone: false, value });
        }
        for (main, sub) in revisions {
            assert_eq!(segment.get(Revision::new(main, sub)).unwrap(), format!("{main}.{sub}"));
        }
        for (main, sub) in [(1, 0), (4, 0), (5, 3), (7, 0), (10, 0)] {
            assert_eq!(segment.get(Revision::new(main, sub)), None);
        }
        assert_eq!(segment.at_or_after(Revision::new(7, 0)).unwrap().revision, Revision::new(9, 0));
        assert!(segment.at_or_after(Revision::new(10, 0)).is_none());
    }

    #[derive(Debug)]
    struct Block(u64);

    impl KeyBlock for Block {
        fn tombstone(&self, position: usize) -> Bytes {
            format!("key {position} of block {}", self.0).into()
        }

        fn memory_bytes(&self) -> usize {
            0
        }
    }

    #[test]
    fn the_tombstones_of_large_transactions_are_found_like_any_record() {
        let (segment, mut rng, mut all) = (Segment::default(), Prng::new(1), Vec::new());
        let (mut block, mut position) = (Arc::new(Block(0)), 0);
        for main in 2..30 {
            for sub in 0..rng.below(300).cast_signed() {
                let revision = Revision::new(main, sub);
                if rng.chance(1, 30) {
                    block = Arc::new(Block(rng.next_u64()));
                }
                position = (position + rng.below(4) as usize) % 64;
                let (value, is_tombstone) = (block.tombstone(position), rng.chance(19, 20));
                all.push((revision, is_tombstone, value.clone()));
                if is_tombstone && rng.chance(19, 20) {
                    segment.push_tombstone(revision, block.clone(), position);
                } else {
                    segment.push(Record { revision, is_tombstone, value });
                }
            }
        }
        assert!(segment.records.read().packed.len() > all.len() / 2 && segment.len() == all.len());
        assert!(segment.iter().map(|it| (it.revision, it.is_tombstone, it.value)).eq(all.iter().cloned()));
        assert!(all.iter().all(|(revision, _, value)| segment.get(*revision).as_ref() == Some(value)));
    }

    /// The order of contract C5, on real threads: a record is there before its revision is shown.
    #[test]
    fn readers_find_every_record_up_to_the_revision_that_they_were_shown() {
        let (segment, shown) = (Segment::default(), AtomicI64::new(1));
        let last = 30_000;
        let value = |main: i64| Bytes::copy_from_slice(&main.to_be_bytes());
        let read = |seed| {
            let mut prng = Prng::new(seed);
            let mut newest = 1;
            while newest < last {
                newest = shown.load(Ordering::Acquire);
                let main = 1 + prng.below(newest.cast_unsigned()).cast_signed();
                let revision = Revision::new(main, 0);
                let found = segment.get(revision);
                assert_eq!(found, (main > 1).then(|| value(main)), "of {newest}");
                let next = segment.at_or_after(revision).map(|record| record.revision.main);
                assert!(next == Some(main.max(2)) || newest == 1, "{next:?} at or after {main}");
                assert!(segment.len() as i64 >= newest - 1);
            }
        };
        std::thread::scope(|scope| {
            scope.spawn(|| read(1));
            scope.spawn(|| read(2));
            for main in 2..=last {
                let revision = Revision::new(main, 0);
                segment.push(Record { revision, is_tombstone: false, value: value(main) });
                shown.store(main, Ordering::Release);
            }
        });
    }
}
