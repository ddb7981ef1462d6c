//! The deletes of a compaction, in batches. Their cost follows the garbage, not the size of the file.

use crate::hash::{CompactionHash, CompactionHasher};
use crate::schema::{Bucket, META_FINISHED_COMPACT};
use crate::spans::{Span, Spans};
use crate::{Error, Result};
use bytes::Bytes;
use types::Revision;

/// A compaction whose index part is done.
#[derive(Clone, Debug)]
pub struct Compaction {
    /// The revision compacted at.
    pub revision: i64,
    /// What it deletes.
    pub garbage: Garbage,
    /// Records deleted in one transaction (`--compaction-batch-limit`), above zero.
    pub batch_limit: usize,
    /// The revision compacted at before (-1: none), if a hash is wanted. If nothing is kept, all deletes of that
    /// compaction must be done when this one begins.
    pub hashes_from: Option<i64>,
}

/// Which records up to a compaction's revision are deleted. Each list has at most two revisions for each key that has
/// changed, in any order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Garbage {
    /// The revision of the previous compaction since boot, or 0.
    pub from: i64,
    /// Below `from`, only these are deleted.
    pub dropped: Vec<Revision>,
    /// From `from` on, all but these are deleted.
    pub kept: Vec<Revision>,
    /// Whether any record stays, also below `from`.
    pub keeps_any: bool,
}

/// These need sorted lists.
impl Garbage {
    fn contains(&self, revision: Revision) -> bool {
        if revision.main < self.from {
            self.dropped.binary_search(&revision).is_ok()
        } else {
            self.kept.binary_search(&revision).is_err()
        }
    }

    /// Whether all records of `span`, which begins at `start`, are known to stay.
    fn spares(&self, start: Revision, span: &Span) -> bool {
        let count = |list: &[Revision]| {
            list[list.partition_point(|it| *it < start)..].iter().take_while(|it| **it < span.end).count()
        };
        if span.records == 0 {
            false
        } else if span.end.main < self.from {
            count(&self.dropped) == 0
        } else {
            count(&self.kept) == span.records as usize
        }
    }
}

/// A compaction between two batches.
pub(crate) struct Progress {
    pub task: Compaction,
    /// The first revision that it has not passed.
    next: Revision,
    /// The spans of the records before `next` that stay.
    passed: Spans,
    hasher: Option<CompactionHasher>,
}

/// One transaction of a compaction.
#[derive(Default)]
pub(crate) struct Batch {
    pub changes: bolt::Batch,
    pub deleted: usize,
    /// The records that it has read and keeps, and their bytes.
    kept: usize,
    kept_bytes: usize,
    pub is_last: bool,
}

impl Progress {
    pub fn new(mut task: Compaction) -> Self {
        task.garbage.dropped.sort_unstable();
        task.garbage.kept.sort_unstable();
        let hasher = task.hashes_from.map(|previous| CompactionHasher::new(task.revision, previous));
        Self { task, next: Revision::default(), passed: Spans::default(), hasher }
    }

    /// Collects the next deletes from `root`, whose records from the compaction's position on are in `spans`. The last batch writes
    /// `finishedCompactRev` too, so boot repeats any compaction that did not get that far.
    pub fn next_batch(&mut self, root: &bolt::Root, spans: &mut Spans) -> Result<Batch> {
        let bucket =
            root.bucket(Bucket::Key.name().as_bytes()).ok_or(Error::MissingBucket(Bucket::Key.name()))?;
        let mut batch = Batch::default();
        batch.is_last = loop {
            let Some(span) = spans.first() else { break true };
            if self.task.garbage.spares(self.next, span) {
                if let Some(hasher) = &mut self.hasher {
                    hasher.feed_span(span);
                }
                self.passed.push(*span);
            } else if let Some(stopped_at) = self.read(&bucket, span.end, &mut batch)? {
                // The CRC of its remainder is unknown.
                span.records = 0;
                break stopped_at.main > self.task.revision;
            }
            self.next = span.end;
            spans.pop_first();
        };
        if batch.is_last {
            spans.prepend(std::mem::take(&mut self.passed));
            let finished = Bytes::copy_from_slice(&Revision::new(self.task.revision, 0).to_key());
            batch.changes.put(
                Bucket::Meta.name().as_bytes(),
                Bytes::from_static(META_FINISHED_COMPACT),
                finished,
            );
        }
        Ok(batch)
    }

    /// The hash, after the last batch.
    pub fn hash(&self) -> Option<CompactionHash> {
        self.hasher.map(CompactionHasher::finish)
    }

    /// Examines the records before `end`. Returns the revision of one that is beyond the batch or the compaction.
    fn read(
        &mut self,
        bucket: &bolt::Bucket<'_>,
        end: Revision,
        batch: &mut Batch,
    ) -> Result<Option<Revision>> {
        let Compaction { garbage, batch_limit, .. } = &self.task;
        let mut cursor = bucket.cursor(&self.next.to_key());
        while let Some((key, value)) = cursor.next()? {
            let Some((revision, is_tombstone)) = Revision::from_key(key) else { continue };
            if revision >= end {
                break;
            }
            let is_full = batch.deleted == *batch_limit
                || batch.kept >= *batch_limit && batch.kept_bytes >= KEPT_BYTES_MAX;
            if is_full || revision.main > self.task.revision {
                return Ok(Some(revision));
            }
            self.next = Revision::new(revision.main, revision.sub + 1);
            let is_garbage = garbage.contains(revision);
            if let Some(hasher) = &mut self.hasher {
                // If nothing is kept, etcd hashes whatever the compaction before has left.
                hasher.feed((revision, is_tombstone), is_garbage && garbage.keeps_any, key, value);
            }
            if is_garbage {
                batch.deleted += 1;
                batch.changes.delete(Bucket::Key.name().as_bytes(), Bytes::copy_from_slice(key));
            } else {
                batch.kept += 1;
                batch.kept_bytes += key.len() + value.len();
                self.passed.push_record(revision, key, value);
            }
        }
        Ok(None)
    }
}

/// A batch that deletes little ends after reading this much, so that commits do not wait long.
const KEPT_BYTES_MAX: usize = 4 << 20;
