//! Turns records of the `key` bucket into watch events.

use crate::watch::Wants;
use crate::watch::event::{Builder, Change};
use crate::{Error, RecordHead, Result, View};
use bytes::Bytes;
use types::Revision;

/// A change as the store keeps it.
pub(crate) struct Record<'a> {
    pub revision: Revision,
    is_tombstone: bool,
    value: &'a [u8],
}

impl<'a> Record<'a> {
    /// Parses the record's backend key; `None` if that is not a revision.
    pub fn of(key: &[u8], value: &'a [u8]) -> Option<Self> {
        let (revision, is_tombstone) = Revision::from_key(key)?;
        Some(Self { revision, is_tombstone, value })
    }

    /// Parses the key and metadata of the stored KV.
    ///
    /// # Errors
    /// [`Error::BadRecord`].
    pub fn head(&self, view: &View) -> Result<RecordHead<'a>> {
        RecordHead::parse(self.value).ok_or_else(|| {
            Error::bad_record(view.data(), self.revision, format!("of revision {}", self.revision))
        })
    }

    /// Appends the record's event unless `wants` filters it out, and returns the bytes written. `previous` caches the
    /// lookup of the previous KV between calls.
    pub fn write(
        &self,
        head: &RecordHead<'_>,
        view: &View,
        wants: Wants,
        previous: &mut Option<Option<Bytes>>,
        events: &mut Builder,
    ) -> usize {
        if if self.is_tombstone { wants.no_deletes } else { wants.no_puts } {
            return 0;
        }
        let revision = self.revision.main;
        let change = if self.is_tombstone {
            Change::Delete { key: head.key, revision }
        } else {
            Change::Put(self.value)
        };
        let is_creation = !self.is_tombstone && head.create_revision == revision;
        let previous = if wants.previous && !is_creation {
            previous.get_or_insert_with(|| pair_before(view, head.key, revision)).as_deref()
        } else {
            None
        };
        events.count_revision(revision);
        events.push(change, previous)
    }
}

/// The encoded KV that `key` had before `revision`; `None` if it had none or that is compacted.
fn pair_before(view: &View, key: &[u8], revision: i64) -> Option<Bytes> {
    let found = view.index().get(key, revision - 1)?;
    // The index is compacted before the backend, so an error here is corruption, which fails the enclosing scan.
    view.data().value(found.modified).ok()
}
