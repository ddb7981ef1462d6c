//! Sums up all revisions that a compaction has left, in bounded steps.
//!
//! The states at the compacted revision come from the index, and later records from the backend. Each of those is read once
//! between two compactions.

use super::largest::step_index;
use extapi::usage::Stored;
use mvcc::{KeyRange, RecordHead, Scan, View};
use std::ops::ControlFlow;
use types::Revision;

/// The sums so far, and where to continue.
pub(super) struct Records {
    compact_revision: i64,
    /// The index scan of the keys at `compact_revision`; `None` once they are counted.
    base: Option<Scan>,
    /// The first record that is not counted.
    next: Revision,
    stored: Stored,
}

impl Records {
    /// Continues `earlier`, unless the store was compacted since it began.
    pub fn resume(earlier: Option<Self>, compact_revision: i64) -> Self {
        earlier.filter(|earlier| earlier.compact_revision == compact_revision).unwrap_or_else(|| Self {
            compact_revision,
            base: (compact_revision > 0).then(|| Scan::new(KeyRange::all(), compact_revision)),
            next: Revision::new(compact_revision + 1, 0),
            stored: Stored::default(),
        })
    }

    pub fn stored(&self) -> &Stored {
        &self.stored
    }

    /// Counts some more. Returns whether everything up to `revision` is counted.
    pub fn step(&mut self, store: &View, revision: i64) -> bool {
        if let Some(base) = &mut self.base {
            step_index(base, store, |key, bytes| self.stored.add(key, bytes));
            self.base.take_if(|base| base.is_done());
            return false;
        }
        // The backend's buffer has records that are newer than the view.
        let until = revision.min(store.revision());
        let (mut count, mut bytes, mut is_done) = (0, 0, true);
        let scanned = store.data().scan(self.next, &mut |key, value| {
            let Some((at, _)) = Revision::from_key(key) else { return ControlFlow::Continue(()) };
            if at.main > until {
                return ControlFlow::Break(());
            }
            if count >= STEP_RECORDS || bytes >= STEP_BYTES {
                is_done = false;
                return ControlFlow::Break(());
            }
            (count, bytes) = (count + 1, bytes + value.len());
            if let Some(head) = RecordHead::parse(value).filter(|head| !head.key.is_empty()) {
                self.stored.add(head.key, value.len() as u64);
            }
            self.next = Revision::new(at.main, at.sub + 1);
            ControlFlow::Continue(())
        });
        // The backend has noted the corruption, and the next scan continues here.
        is_done || scanned.is_err()
    }
}

const STEP_RECORDS: usize = 2000;
/// Reading a record verifies its checksum.
const STEP_BYTES: usize = 4 << 20;
