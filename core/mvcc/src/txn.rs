//! Write transactions of the MVCC store. All changes of a transaction share one main revision.

use crate::answer::RangeAnswer;
use crate::budget::Budget;
use crate::index::{Found, Index, KeyRange, Scan};
use crate::range::{RangeRead, decode};
use crate::usage::Usage;
use crate::view::{CompactRevision, View};
use crate::{Error, Result};
use admission::prefix::{Ledger, PrefixRules};
use backend::{Buffer, Data};
use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::RangeRequest;
use proto::mvccpb::KeyValue;
use std::ops::ControlFlow;
use std::sync::Arc;
use types::Revision;

/// The writable MVCC store. Apply owns it, and is its only writer.
pub struct Store {
    index: Arc<Index>,
    compacted: Arc<CompactRevision>,
    history_from: i64,
    revision: i64,
    counts: Counts,
    usage: Option<Usage>,
}

/// Operation counters since the store was opened, for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// KVs written.
    pub puts: u64,
    /// Range deletions, including those that matched no key.
    pub deletes: u64,
    /// Ranges read by write transactions, including reads of previous KVs.
    pub ranges: u64,
    /// Transactions of several operations.
    pub txns: u64,
    /// Bytes of keys and values written.
    pub put_bytes: u64,
}

/// A put.
#[derive(Clone, Debug)]
pub struct Put {
    /// The key, not empty.
    pub key: Bytes,
    /// The value; unused if `keeps_value`.
    pub value: Bytes,
    /// The lease, 0 for none; unused if `keeps_lease`.
    pub lease: i64,
    /// Keep the present value.
    pub keeps_value: bool,
    /// Keep the present lease.
    pub keeps_lease: bool,
    /// Return the previous KV.
    pub wants_previous: bool,
}

/// What a put did.
#[derive(Clone, Debug, Default)]
pub struct PutDone {
    /// The lease that the key has now.
    pub lease: i64,
    /// The encoded previous KV, if requested.
    pub previous: Option<Bytes>,
}

/// A key that was deleted, and its encoded KV if asked for.
pub(crate) type Deleted = (Bytes, Option<Bytes>);

/// Keys scanned per index step of `WriteTxn::delete_range`.
const DELETE_STEP_KEYS: usize = 1024;

/// The first tombstones of a transaction copy their keys, unless those are long. The others refer to the index, which costs a
/// copy of the leaf if that changes before the commit.
const COPIED_TOMBSTONES_MAX: i64 = 64;
const COPIED_KEY_BYTES_MAX: usize = 4 << 10;

/// The assumed size of a record whose length the index does not know.
const UNKNOWN_RECORD_BYTES: usize = 256 << 10;

impl Store {
    /// The store of `index` at `revision`, compacted at `compact_revision` (-1: never).
    pub fn new(index: Index, revision: i64, compact_revision: i64) -> Self {
        let compacted = Arc::new(CompactRevision::new(compact_revision));
        Self {
            index: Arc::new(index),
            compacted,
            history_from: compact_revision,
            revision,
            counts: Counts::default(),
            usage: None,
        }
    }

    /// Current revision.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The revision compacted at, -1 if never.
    pub fn compact_revision(&self) -> i64 {
        self.compacted.get()
    }

    /// The index, for compaction steps.
    pub fn index(&self) -> &Arc<Index> {
        &self.index
    }

    /// The operation counters.
    pub fn counts(&self) -> Counts {
        self.counts
    }

    /// Returns a view at the current revision that reads its records from `data`.
    pub fn view(&self, data: Arc<Data>) -> View {
        View {
            revision: self.revision,
            index: self.index.clone(),
            compacted: self.compacted.clone(),
            history_from: self.history_from,
            data,
            ledger: self.usage.as_ref().map(|usage| usage.ledger.clone()),
        }
    }

    /// Counts the usage of the prefixes of `rules` from now on. No transaction may be paused.
    pub fn set_rules(&mut self, rules: Arc<PrefixRules>) {
        match &self.usage {
            Some(Usage { ledger, .. }) if ledger.rules().has_same_patterns(&rules) => {
                ledger.set_limits(rules)
            }
            _ => self.usage = (!rules.is_empty()).then(|| Usage::new(Ledger::new(rules, self.revision))),
        }
    }

    /// Counts at most `keys_max` more keys for those rules, or follows a compaction. Returns whether work is left.
    pub fn step_usage(&mut self, data: &Data, keys_max: usize) -> bool {
        self.usage.as_mut().is_some_and(|usage| usage.step(&self.index, data, self.compacted.get(), keys_max))
    }

    /// Starts a compaction at `revision`: from here on reads below it are rejected. The index part follows in steps.
    ///
    /// # Errors
    /// [`Error::Compacted`] at or below the compacted revision, [`Error::FutureRevision`] above the current one.
    pub fn compact(&mut self, revision: i64) -> Result<()> {
        if revision <= self.compact_revision() {
            return Err(Error::Compacted);
        }
        if revision > self.revision {
            return Err(Error::FutureRevision);
        }
        self.compacted.raise(revision);
        self.counts.ranges += 1; // etcd reads a range to learn its revision
        Ok(())
    }

    /// Raises the revision without a change, and ends all history before it: even a synced watcher is cancelled. The caller
    /// compacts at `revision`, which makes it durable.
    ///
    /// # Panics
    /// If that is not a later revision.
    pub fn skip_to(&mut self, revision: i64) {
        assert!(revision > self.revision, "the revision never goes back");
        (self.revision, self.history_from) = (revision, revision);
    }

    /// Notes that records which a compaction at `revision` drops are gone from the data of all later views.
    pub fn history_deleted(&mut self, revision: i64) {
        self.history_from = self.history_from.max(revision);
    }

    /// Begins a transaction that writes into `buffer` and reads `data`, whose last segment is the buffer's.
    pub fn write<'a>(&'a mut self, buffer: &'a mut Buffer, data: &'a Arc<Data>) -> WriteTxn<'a> {
        self.resume(PausedTxn::default(), buffer, data)
    }

    /// Like [`Store::write`], but resumes a paused transaction. Since the pause, nothing else may have been written, and the buffer must
    /// not have been frozen.
    pub fn resume<'a>(
        &'a mut self,
        paused: PausedTxn,
        buffer: &'a mut Buffer,
        data: &'a Arc<Data>,
    ) -> WriteTxn<'a> {
        WriteTxn { store: self, buffer, data, done: paused }
    }
}

/// The progress of a transaction that has yielded. Readers see none of its changes, because the store's revision has not risen yet.
#[derive(Debug, Default)]
pub struct PausedTxn {
    /// Records written, each with a sub revision of its own.
    changes: i64,
    operations: u64,
}

impl PausedTxn {
    /// Whether the transaction will raise the revision.
    pub fn has_changes(&self) -> bool {
        self.changes > 0
    }
}

/// A write transaction. All its changes share one main revision, and become visible when apply publishes that revision.
///
/// There is no rollback, so the caller must check everything that can reject the request before the first change (contract C23).
pub struct WriteTxn<'a> {
    store: &'a mut Store,
    buffer: &'a mut Buffer,
    data: &'a Arc<Data>,
    done: PausedTxn,
}

impl WriteTxn<'_> {
    /// The revision that reads inside the transaction see.
    pub fn revision(&self) -> i64 {
        self.store.revision + i64::from(self.done.changes > 0)
    }

    /// Records written so far.
    pub fn changes(&self) -> i64 {
        self.done.changes
    }

    /// Counts a read that is left to another thread.
    pub fn count_deferred_read(&mut self) {
        self.count_read(true);
    }

    fn next_revision(&mut self) -> Revision {
        let revision = Revision::new(self.store.revision + 1, self.done.changes);
        self.done.changes += 1;
        revision
    }

    /// What the transaction sees, as a view: before its first change the state that it starts from.
    pub fn view(&self) -> View {
        View { revision: self.revision(), ..self.store.view(self.data.clone()) }
    }

    /// Finds a key as the transaction sees it.
    pub fn find(&self, key: &[u8]) -> Option<Found> {
        self.store.index.get(key, self.revision())
    }

    fn value(&self, found: &Found) -> Result<Bytes> {
        Ok(self.data.value(found.modified)?)
    }

    /// Writes a KV.
    ///
    /// # Errors
    /// [`Error::KeyNotFound`] before anything is changed if value or lease are to be kept and there is no key;
    /// [`Error::Backend`] if the present KV cannot be read.
    pub fn put(&mut self, put: Put) -> Result<PutDone> {
        let found = self.find(&put.key);
        let keeps = put.keeps_value || put.keeps_lease;
        self.count_read(keeps || put.wants_previous);
        let previous = match &found {
            Some(found) if keeps || put.wants_previous => Some(self.value(found)?),
            None if keeps => return Err(Error::KeyNotFound),
            _ => None,
        };
        let (mut value, mut lease) = (put.value, put.lease);
        if let Some((previous, found)) = previous.as_ref().zip(found.as_ref()).filter(|_| keeps) {
            let present = decode(self.data, found, previous.clone())?;
            if put.keeps_value {
                value = present.value;
            }
            if put.keeps_lease {
                lease = present.lease;
            }
        }
        let revision = self.next_revision();
        let pair = KeyValue {
            create_revision: found.map_or(revision.main, |found| found.created.main),
            mod_revision: revision.main,
            version: found.map_or(1, |found| found.version + 1),
            key: put.key,
            value,
            lease,
        };
        self.done.operations += 1;
        self.store.counts.puts += 1;
        self.store.counts.put_bytes += (pair.key.len() + pair.value.len()) as u64;
        let record = pair.encode_to_vec();
        let record_len = u32::try_from(record.len()).unwrap_or(0);
        if let Some(usage) = &self.store.usage {
            usage.changed(self.data, &pair.key, revision.main, found, Some(record.len()));
        }
        self.buffer.push_record(revision, false, record.into());
        self.store.index.put(&pair.key, revision, record_len);
        Ok(PutDone { lease, previous: previous.filter(|_| put.wants_previous) })
    }

    /// As [`WriteTxn::put`]; charges the bytes written and returned to `budget`.
    ///
    /// # Errors
    /// As [`WriteTxn::put`].
    pub fn put_within(&mut self, put: Put, budget: &mut Budget) -> Result<PutDone> {
        let before = self.buffer.bytes();
        let done = self.put(put)?;
        budget.spend(0, self.buffer.bytes() - before + done.previous.as_ref().map_or(0, Bytes::len));
        Ok(done)
    }

    /// Deletes the live keys of `range` and returns them in order, with their encoded KVs if `wants_previous`.
    ///
    /// # Errors
    /// [`Error::Backend`] if a KV cannot be read. Some are deleted by then: nothing of the transaction may become durable.
    pub fn delete_range(&mut self, range: &KeyRange, wants_previous: bool) -> Result<Vec<Deleted>> {
        let mut scan = self.begin_delete(range.clone(), wants_previous);
        let mut deleted = Vec::new();
        while !scan.is_done() {
            deleted.append(&mut self.delete_some(&mut scan, DELETE_STEP_KEYS, wants_previous)?);
        }
        Ok(deleted)
    }

    /// Starts to delete the live keys of `range`; `WriteTxn::delete_some` continues with the returned scan.
    pub fn begin_delete(&mut self, range: KeyRange, wants_previous: bool) -> Scan {
        self.count_read(wants_previous);
        self.done.operations += 1;
        self.store.counts.deletes += 1;
        Scan::new(range, self.revision())
    }

    /// Deletes the live keys among the next `keys_max` keys of `scan`, and returns them like [`WriteTxn::delete_range`].
    ///
    /// # Errors
    /// As `WriteTxn::delete_range`.
    pub(crate) fn delete_some(
        &mut self,
        scan: &mut Scan,
        keys_max: usize,
        wants_previous: bool,
    ) -> Result<Vec<Deleted>> {
        self.delete_within(scan, &mut Budget::new(keys_max).with_bytes(usize::MAX), wants_previous)
    }

    /// As `WriteTxn::delete_some`, for about as many keys and bytes as `budget` has left.
    ///
    /// # Errors
    /// As [`WriteTxn::delete_range`].
    pub fn delete_within(
        &mut self,
        scan: &mut Scan,
        budget: &mut Budget,
        wants_previous: bool,
    ) -> Result<Vec<Deleted>> {
        let mut found = Vec::new();
        let mut bytes = 0;
        let seen = scan.step(&self.store.index, budget.keys(), |key, state| {
            bytes += match state.record_len {
                _ if !wants_previous => key.len(),
                0 => UNKNOWN_RECORD_BYTES,
                len => len as usize,
            };
            found.push((key.to_bytes(), state));
            if bytes < budget.bytes() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        budget.spend(seen, 0);
        let mut deleted = Vec::with_capacity(found.len());
        for (key, state) in found {
            let previous = if wants_previous { Some(self.value(&state)?) } else { None };
            self.write_tombstone(&key, state);
            budget.spend(0, previous.as_ref().unwrap_or(&key).len());
            deleted.push((key, previous));
        }
        Ok(deleted)
    }

    fn write_tombstone(&mut self, key: &Bytes, before: Found) {
        let revision = self.next_revision();
        if let Some(usage) = &self.store.usage {
            usage.changed(self.data, key, revision.main, Some(before), None);
        }
        let record = KeyValue { key: key.clone(), ..KeyValue::default() };
        let known = if revision.sub < COPIED_TOMBSTONES_MAX && key.len() <= COPIED_KEY_BYTES_MAX {
            self.buffer.push_record(revision, true, record.encode_to_vec().into());
            self.store.index.tombstone(key, revision)
        } else {
            self.store.index.tombstone_lending(key, revision).map(|(keys, position)| {
                self.buffer.push_tombstone(revision, keys, position, record.encoded_len());
            })
        };
        assert!(known.is_ok(), "a key that was found can be deleted");
    }

    /// Reads a range as the transaction sees it; a revision of 0 sees its own writes.
    ///
    /// # Errors
    /// As `RangeRead::new` and `RangeRead::advance`. The caller must have validated the revision before the first change.
    pub fn range(&mut self, request: &RangeRequest) -> Result<RangeAnswer> {
        self.begin_range(request.clone())?.run()
    }

    /// As [`WriteTxn::range`], to be read in steps. The transaction must not write until the read has ended.
    ///
    /// # Errors
    /// As [`RangeRead::new`].
    pub fn begin_range(&mut self, request: RangeRequest) -> Result<RangeRead> {
        self.count_read(true);
        RangeRead::new(self.view(), request)
    }

    /// Counts the reads for compares and validation that precede the first change. As in etcd, they count as a separate transaction.
    pub fn count_reads_before(&mut self, reads: u64) {
        self.store.counts.ranges += reads;
        self.store.counts.txns += u64::from(reads > 1);
    }

    fn count_read(&mut self, is_one: bool) {
        self.done.operations += u64::from(is_one);
        self.store.counts.ranges += u64::from(is_one);
    }

    /// Suspends the transaction so that other work can run; `Store::resume` continues it.
    pub fn pause(self) -> PausedTxn {
        self.done
    }

    /// Ends the transaction: the revision rises if anything was changed. Returns the store's revision.
    pub fn finish(self) -> i64 {
        if self.done.changes > 0 {
            self.store.revision += 1;
        }
        self.store.counts.txns += u64::from(self.done.operations > 1);
        self.store.revision
    }
}
