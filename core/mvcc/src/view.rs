//! What a reader sees: one revision, and everything needed to read at it (contract C5).

use crate::index::{Found, Index};
use crate::range::decode;
use crate::{Error, Result};
use admission::prefix::Ledger;
use backend::Data;
use proto::mvccpb::KeyValue;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The compacted revision, or -1 before the first compaction. Apply raises it, and readers check it (contract C4).
#[derive(Debug)]
pub(crate) struct CompactRevision(AtomicI64);

impl CompactRevision {
    /// A store compacted at `revision`, -1 if never.
    pub fn new(revision: i64) -> Self {
        Self(AtomicI64::new(revision))
    }

    /// The current compacted revision.
    pub fn get(&self) -> i64 {
        self.0.load(Ordering::Acquire)
    }

    /// Raises the compacted revision. This must precede the compaction of the index, so that a reader that misses a key notices.
    pub(crate) fn raise(&self, revision: i64) {
        assert!(revision > self.get(), "a compaction only goes forward");
        self.0.store(revision, Ordering::Release);
    }
}

/// Delays the compaction of the index beyond a revision while the view from [`View::held`] exists.
#[derive(Debug)]
pub struct CompactionHold {
    revision: i64,
    compacted: Weak<CompactRevision>,
}

impl CompactionHold {
    /// Whether its view is gone.
    pub fn is_released(&self) -> bool {
        self.compacted.strong_count() == 0
    }

    /// Whether a compaction at `revision` has to wait.
    pub fn delays(&self, revision: i64) -> bool {
        self.revision < revision
            && self.compacted.upgrade().is_some_and(|compacted| compacted.get() < revision)
    }

    /// Overrides the hold for a compaction at `revision`. If the hold was delaying it, all reads of the view fail from now on.
    pub fn overrule(&self, revision: i64) {
        if let Some(compacted) = self.compacted.upgrade().filter(|_| self.delays(revision)) {
            // Raising it only to `revision` would not fail a read within the transaction at that revision, which needs the previous one.
            compacted.raise(i64::MAX);
        }
    }
}

/// An immutable state of the store. Cheap to clone; old bolt pages stay as long as a clone lives.
#[derive(Clone)]
pub struct View {
    pub(crate) revision: i64,
    pub(crate) index: Arc<Index>,
    pub(crate) compacted: Arc<CompactRevision>,
    pub(crate) history_from: i64,
    pub(crate) data: Arc<Data>,
    pub(crate) ledger: Option<Arc<Ledger>>,
}

/// Limits how long a read may hold a view, because a view keeps its pages from being reused (contract C4).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ViewBudget {
    /// The maximum age.
    pub age: Duration,
    /// Bytes that the file may grow by meanwhile.
    pub growth_bytes: u64,
}

impl Default for ViewBudget {
    /// 30 seconds, which is longer than the default request timeout, and 256 MiB.
    fn default() -> Self {
        Self { age: Duration::from_secs(30), growth_bytes: 256 << 20 }
    }
}

impl ViewBudget {
    /// Checks a view that has been read for `age`; `newest` is the newest one.
    ///
    /// # Errors
    /// [`Error::Outlived`] if the view has exceeded either limit.
    pub fn check(&self, age: Duration, view: &View, newest: &View) -> Result<()> {
        let size = |view: &View| view.data.file().size_bytes();
        let growth = size(newest).saturating_sub(size(view));
        let is_within = age <= self.age && growth <= self.growth_bytes;
        if is_within { Ok(()) } else { Err(Error::Outlived) }
    }
}

impl View {
    /// The store's revision when the view was made; 1 for an empty store.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The revision compacted at *now*, -1 before the first compaction.
    pub fn compact_revision(&self) -> i64 {
        self.compacted.get()
    }

    /// Whether both come from one boot of the store.
    pub(crate) fn is_of_same_store(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.compacted, &other.compacted)
    }

    /// The revision from which the view has all records, regardless of later compactions.
    pub(crate) fn history_from(&self) -> i64 {
        self.history_from
    }

    /// A copy that can be read from `revision` on even after a later compaction is accepted. The caller must heed the
    /// hold before it compacts the index.
    pub fn held(&self, revision: i64) -> (Self, CompactionHold) {
        let compacted = Arc::new(CompactRevision::new(self.compact_revision()));
        let hold = CompactionHold { revision, compacted: Arc::downgrade(&compacted) };
        (Self { compacted, ..self.clone() }, hold)
    }

    /// The records.
    pub fn data(&self) -> &Arc<Data> {
        &self.data
    }

    /// The usage by prefix, if there are rules. It may be ahead of the view.
    pub fn ledger(&self) -> Option<&Arc<Ledger>> {
        self.ledger.as_ref()
    }

    /// The index, for the hash.
    pub fn index(&self) -> &Index {
        &self.index
    }

    /// The revision to read at for a request that names `requested` (at most 0: the newest).
    ///
    /// # Errors
    /// [`Error::FutureRevision`] above the view's; [`Error::Compacted`] below the compacted one.
    pub fn read_revision(&self, requested: i64) -> Result<i64> {
        if requested > self.revision {
            return Err(Error::FutureRevision);
        }
        if requested <= 0 {
            return Ok(self.revision);
        }
        if requested < self.compact_revision() { Err(Error::Compacted) } else { Ok(requested) }
    }

    /// Checks that no compaction has passed `revision`. Call it *after* reading the index: the compacted revision rises before the index
    /// drops anything, so success proves that the read was complete (contract C4).
    ///
    /// # Errors
    /// [`Error::Compacted`] if a compaction has overtaken a read that named its revision, [`Error::Overtaken`] if it
    /// has overtaken one that did not: that one starts again on a fresh view.
    pub fn check_not_compacted(&self, revision: i64, is_explicit: bool) -> Result<()> {
        if self.compact_revision() <= revision {
            Ok(())
        } else if is_explicit {
            Err(Error::Compacted)
        } else {
            Err(Error::Overtaken)
        }
    }

    /// Finds a key at the view's revision. Check with [`View::check_not_compacted`] afterwards.
    pub fn find(&self, key: &[u8]) -> Option<Found> {
        self.index.get(key, self.revision)
    }

    /// The KV of a found key, decoded.
    ///
    /// # Errors
    /// [`Error::Backend`] if it cannot be read, [`Error::BadRecord`] if it does not decode.
    pub fn pair(&self, found: &Found) -> Result<KeyValue> {
        decode(&self.data, found, self.data.value(found.modified)?)
    }
}
