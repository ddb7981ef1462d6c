//! The write buffer: applied changes that the backend has not committed yet.

use crate::schema::{Bucket, META_CONF_STATE, META_CONSISTENT_INDEX, META_TERM};
use crate::segment::{Record, Segment};
use crate::tombstones::KeyBlock;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;
use types::{LogIndex, Revision, Term};

/// When to freeze and commit the write buffer. The default interval and number of operations are etcd's.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Longest time that a change stays in the buffer (`--backend-batch-interval`).
    pub interval: Duration,
    /// The number of changes at which the buffer is frozen early (`--backend-batch-limit`).
    pub operations: usize,
    /// The size in bytes at which it is frozen early.
    pub bytes_soft: usize,
    /// Bytes, frozen ones included, at which apply takes no further entries until a commit is done (contract C7).
    pub bytes_hard: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            interval: Duration::from_millis(100),
            operations: 10_000,
            bytes_soft: 16 << 20,
            bytes_hard: 256 << 20,
        }
    }
}

/// The last entry whose effects a frozen buffer holds; written with them in one transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consistent {
    /// Its index.
    pub index: LogIndex,
    /// Its term; `None` up to cluster version 3.4, which does not store it.
    pub term: Option<Term>,
    /// The configuration as JSON, if it changed.
    pub conf_state: Option<Bytes>,
}

/// Changes of one bucket; `None` is a deletion.
pub(crate) type Changes = BTreeMap<Bucket, BTreeMap<Bytes, Option<Bytes>>>;

/// The write buffer of apply.
#[derive(Debug, Default)]
pub struct Buffer {
    segment: Arc<Segment>,
    changes: Changes,
    operations: usize,
    bytes: usize,
    borrowed_bytes: usize,
    hurries: bool,
    stamp: u64,
}

impl Buffer {
    /// Appends a record to the `key` bucket.
    pub fn push_record(&mut self, revision: Revision, is_tombstone: bool, value: Bytes) {
        self.operations += 1;
        self.bytes += RECORD_OVERHEAD + value.len();
        self.segment.push(Record { revision, is_tombstone, value });
    }

    /// Appends the tombstone of the key at `position` of `keys`, without a copy of the key. Its value has `value_len` bytes.
    pub fn push_tombstone(
        &mut self,
        revision: Revision,
        keys: Arc<dyn KeyBlock>,
        position: usize,
        value_len: usize,
    ) {
        self.operations += 1;
        self.bytes += RECORD_OVERHEAD + value_len;
        self.borrowed_bytes += self.segment.push_tombstone(revision, keys, position);
    }

    /// Sets a key of a bucket other than `key`.
    pub fn put(&mut self, bucket: Bucket, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.change(bucket, key.into(), Some(value.into()));
    }

    /// Deletes a key of a bucket other than `key`.
    pub fn delete(&mut self, bucket: Bucket, key: impl Into<Bytes>) {
        self.change(bucket, key.into(), None);
    }

    fn change(&mut self, bucket: Bucket, key: Bytes, value: Option<Bytes>) {
        assert!(bucket != Bucket::Key, "records of bucket key go through push_record");
        self.operations += 1;
        self.bytes += RECORD_OVERHEAD + key.len() + value.as_ref().map_or(0, Bytes::len);
        self.changes.entry(bucket).or_default().insert(key, value);
    }

    /// From the commit of this buffer to the next one, compactions and defragmentations do not pause.
    pub fn hurry_maintenance(&mut self) {
        self.hurries = true;
    }

    /// Sets the [stamp](bolt::Watermark::stamp) that the commit of this buffer records.
    pub fn set_stamp(&mut self, stamp: u64) {
        self.stamp = stamp;
    }

    /// The buffered records of the `key` bucket, which readers share.
    pub fn segment(&self) -> &Arc<Segment> {
        &self.segment
    }

    /// Changes since the last freeze.
    pub fn operations(&self) -> usize {
        self.operations
    }

    /// Estimate of the bytes that the changes will take in the file.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Bytes of the keys that its tombstones refer to. They cost memory only once their owner changes them.
    pub fn borrowed_bytes(&self) -> usize {
        self.borrowed_bytes
    }

    /// Empties the buffer, and returns its content together with the consistent index. Call it only between entries (contract C5).
    pub fn freeze(&mut self, consistent: Consistent) -> Arc<Frozen> {
        let mut taken = std::mem::take(self);
        let meta = taken.changes.entry(Bucket::Meta).or_default();
        if consistent.index > LogIndex(0) {
            meta.insert(META_CONSISTENT_INDEX.into(), Some(be64(consistent.index.0)));
            if let Some(term) = consistent.term.filter(|term| *term > Term(0)) {
                meta.insert(META_TERM.into(), Some(be64(term.0)));
            }
        }
        if let Some(json) = &consistent.conf_state {
            meta.insert(META_CONF_STATE.into(), Some(json.clone()));
        }
        let Self { segment, changes, bytes, borrowed_bytes, hurries, stamp, .. } = taken;
        Arc::new(Frozen { segment, changes, bytes, borrowed_bytes, hurries, stamp, consistent })
    }
}

fn be64(number: u64) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

/// A buffer that no longer changes: the content of one bolt transaction.
#[derive(Debug)]
pub struct Frozen {
    segment: Arc<Segment>,
    changes: Changes,
    bytes: usize,
    borrowed_bytes: usize,
    /// See [`Buffer::hurry_maintenance`].
    pub(crate) hurries: bool,
    stamp: u64,
    /// The last entry in it.
    pub consistent: Consistent,
}

impl Frozen {
    /// Estimate of its bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// As [`Buffer::borrowed_bytes`].
    pub fn borrowed_bytes(&self) -> usize {
        self.borrowed_bytes
    }

    /// Its part of the `key` bucket.
    pub fn segment(&self) -> &Arc<Segment> {
        &self.segment
    }

    /// Commits it as one transaction. The records of a large entry are written as they are read, in bounded memory.
    pub(crate) async fn commit(&self, db: &mut bolt::Db, cx: &vfs::Cx) -> bolt::Result<bolt::Root> {
        // If the database is lost, this shows how far the WAL must reach. A buffer without an index leaves the stored one.
        if self.consistent.index > LogIndex(0) {
            db.set_watermark(bolt::Watermark { index: self.consistent.index.0, stamp: self.stamp });
        }
        let (batch, batched) = self.to_batch();
        if batched == self.segment.len() {
            return db.commit(cx, batch).await;
        }
        let pair = |record: Record| (record.with_key(Bytes::copy_from_slice), record.value);
        let rest = &mut self.segment.iter().skip(batched).map(pair);
        db.commit_appending(cx, batch, Bucket::Key.name().as_bytes(), rest).await
    }

    /// Converts the buffer to a bolt batch, and returns how many records that holds. A large buffer contributes only its first records.
    fn to_batch(&self) -> (bolt::Batch, usize) {
        let mut batch = bolt::Batch::default();
        for (bucket, changes) in &self.changes {
            let name = bucket.name().as_bytes();
            for (key, value) in changes {
                match value {
                    Some(value) => batch.put(name, key.clone(), value.clone()),
                    None => batch.delete(name, key.clone()),
                }
            }
        }
        let name = Bucket::Key.name().as_bytes();
        // Other values are in memory anyway.
        let bytes_max = if self.borrowed_bytes > 0 { BATCH_COPIED_BYTES_MAX } else { usize::MAX };
        let (mut records, mut bytes) = (0, 0);
        self.segment.for_each(|record| {
            let key = record.with_key(Bytes::copy_from_slice);
            batch.put(name, key, record.value.clone());
            (records, bytes) = (records + 1, bytes + record.value.len());
            if records == BATCH_RECORDS_MAX || bytes >= bytes_max {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        });
        // Revisions only ascend, so no later record needs room in a page of this bucket.
        batch.set_fill_percent(name, KEY_FILL_PERCENT);
        (batch, records)
    }
}

/// Bytes of a leaf element and a revision key.
const RECORD_OVERHEAD: usize = 33;
/// More than [`Limits::operations`] by default.
const BATCH_RECORDS_MAX: usize = 16_384;
const BATCH_COPIED_BYTES_MAX: usize = 1 << 20;
const KEY_FILL_PERCENT: u32 = 100;
