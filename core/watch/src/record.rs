//! A record of the store, and the event that it is to a watcher.

use crate::Wants;
use crate::event::{Builder, Change};
use bytes::Bytes;
use mvcc::{Error, RecordHead, Result, View};
use types::Revision;

/// A change as the store keeps it.
pub(crate) struct Record<'a> {
    pub revision: Revision,
    is_tombstone: bool,
    value: &'a [u8],
}

impl<'a> Record<'a> {
    /// Reads the key that a record has in the file; `None` if it is no revision.
    pub fn of(key: &[u8], value: &'a [u8]) -> Option<Self> {
        let (revision, is_tombstone) = Revision::from_key(key)?;
        Some(Self { revision, is_tombstone, value })
    }

    /// What it says of its key.
    ///
    /// # Errors
    /// [`Error::BadRecord`].
    pub fn head(&self, view: &View) -> Result<RecordHead<'a>> {
        RecordHead::parse(self.value).ok_or_else(|| {
            Error::bad_record(view.data(), self.revision, format!("of revision {}", self.revision))
        })
    }

    /// Writes its event, if a watcher wants it; returns the bytes. `previous` is the pair before it, once somebody has
    /// looked.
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
        events.push(change, previous)
    }
}

/// The encoded pair that a key had before `revision`, if it had one that is not compacted.
fn pair_before(view: &View, key: &[u8], revision: i64) -> Option<Bytes> {
    let found = view.index().get(key, revision - 1)?;
    // The index forgets before the file does, so an error is corruption, which fails the enclosing scan.
    view.data().value(found.modified).ok()
}
