//! Keeps the [`Ledger`] of the prefix quotas equal to the store (contract C35).
//!
//! The writer reports each change. What the store held before the ledger began is counted in two parts. The writer counts the live keys,
//! from the index alone. Another thread counts the history, whose sizes only the backend knows.

use crate::index::{Index, KeyRange, Replaced, ReplacedScan, Scan};
use crate::{Found, View};
use admission::prefix::{Amounts, Change, Ledger};
use backend::Data;
use prost::encoding::encoded_len_varint;
use std::ops::ControlFlow;
use std::sync::Arc;

/// The writer's side of a ledger.
pub(crate) struct Usage {
    pub ledger: Arc<Ledger>,
    /// The count of the live keys, until it has ended.
    scan: Option<Scan>,
    /// The compaction that the ledger has followed.
    compacted: i64,
}

impl Usage {
    pub fn new(ledger: Ledger) -> Self {
        Self { ledger: Arc::new(ledger), scan: Some(Scan::new(KeyRange::all(), i64::MAX)), compacted: 0 }
    }

    /// Reports that `key`, which was `before`, has a record of `len` bytes from `revision` on, or is deleted.
    #[inline]
    pub fn changed(&self, data: &Data, key: &[u8], revision: i64, before: Option<Found>, len: Option<usize>) {
        let replaced = before.map_or(0, |before| before.len_in(data) as i64);
        let history = replaced + if len.is_none() { tombstone_len(key) } else { 0 };
        // The count takes a key as it finds it.
        let amounts = if self.scan.as_ref().is_none_or(|scan| scan.has_passed(key)) {
            let keys = i64::from(len.is_some()) - i64::from(before.is_some());
            Amounts::new(len.unwrap_or(0) as i64 - replaced, keys, history)
        } else {
            Amounts::new(0, 0, history)
        };
        self.ledger.add([Change { key, revision, amounts }]);
    }

    /// Counts at most `keys_max` more keys, or follows a compaction. Returns whether work is left.
    pub fn step(&mut self, index: &Index, data: &Data, compacted: i64, keys_max: usize) -> bool {
        if self.compacted < compacted && !self.ledger.compact(compacted) {
            self.compacted = compacted;
        }
        if let Some(scan) = &mut self.scan {
            let (mut keys, mut found, mut bytes) = (Vec::new(), Vec::new(), 0);
            scan.step(index, keys_max, |key, state| {
                let start = keys.len();
                keys.extend_from_slice(key.shared);
                keys.extend_from_slice(key.rest);
                found.push((start..keys.len(), state));
                bytes += key.len() + if state.record_len == 0 { LOOKUP_BYTES } else { 0 };
                if bytes < STEP_BYTES { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            });
            // Collected first, because a lookup may wait for the disk and the ledger is locked meanwhile.
            let changes = Vec::from_iter(found.into_iter().map(|(at, state)| Change {
                key: &keys[at],
                revision: 0,
                amounts: Amounts::new(state.len_in(data) as i64, 1, 0),
            }));
            self.ledger.add(changes);
            if self.scan.take_if(|scan| scan.is_done()).is_some() {
                self.ledger.end_key_count();
            }
        }
        self.scan.is_some() || self.compacted < compacted
    }
}

/// The count of the history that the store had when a ledger began. Each step takes the newest view, so it pins no pages. A compaction
/// does not disturb it: what that drops from the index no longer counts.
pub struct HistoryCount {
    ledger: Arc<Ledger>,
    scan: ReplacedScan,
}

impl HistoryCount {
    /// `None` if the ledger of `view` needs none, or has one.
    pub fn begin(view: &View) -> Option<Self> {
        let ledger = view.ledger().filter(|ledger| ledger.begin_history_count())?;
        Some(Self { ledger: ledger.clone(), scan: ReplacedScan::default() })
    }

    /// Counts about `work_max` keys and changes, and may wait for the disk. Returns false when it is done, or `view` has another ledger.
    pub fn step(&mut self, view: &View, work_max: usize) -> bool {
        if !view.ledger().is_some_and(|ledger| Arc::ptr_eq(ledger, &self.ledger)) {
            return false;
        }
        // The data of the view has every record that a change after the compacted revision has replaced.
        let (revisions, rules) = ((view.compact_revision(), self.ledger.began_at()), self.ledger.rules());
        let found = self.scan.step(view.index(), revisions, work_max, |key| rules.covers(key));
        let changes = Vec::from_iter(found.iter().map(|Replaced { key, record, by, is_deleted }| {
            let len = view.data().unverified_len(*record).unwrap_or(0) as i64;
            let history = len + if *is_deleted { tombstone_len(key) } else { 0 };
            Change { key, revision: *by, amounts: Amounts::new(0, 0, history) }
        }));
        self.ledger.add(changes);
        if self.scan.is_done() {
            self.ledger.end_history_count();
        }
        !self.scan.is_done()
    }
}

impl Found {
    /// The size of its record, from `data` if the index does not know it. A failed lookup marks the backend as corrupt, and gives 0.
    #[inline]
    pub fn len_in(&self, data: &Data) -> usize {
        match self.record_len {
            0 => data.unverified_len(self.modified).unwrap_or(0),
            len => len as usize,
        }
    }
}

/// A tombstone's record has only the key.
fn tombstone_len(key: &[u8]) -> i64 {
    (1 + encoded_len_varint(key.len() as u64) + key.len()) as i64
}

/// A step of the key count ends after this many bytes of keys.
const STEP_BYTES: usize = 256 << 10;
/// A record of 1 MiB or more, whose size is looked up in the backend, counts as this many.
const LOOKUP_BYTES: usize = 32 << 10;
