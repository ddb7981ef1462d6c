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

    /// Its event, which is encoded once for each interest that wants it.
    pub fn event(&self, head: &RecordHead<'a>, view: &'a View) -> Event<'a> {
        let (key, revision) = (head.key, self.revision.main);
        let change =
            if self.is_tombstone { Change::Delete { key, revision } } else { Change::Put(self.value) };
        let is_creation = !self.is_tombstone && head.create_revision == revision;
        Event { change, key, revision, is_creation, view, previous: None, previous_len: None }
    }
}

/// The event of a record. Its previous KV is looked up on first use.
pub(crate) struct Event<'a> {
    change: Change<'a>,
    key: &'a [u8],
    revision: i64,
    is_creation: bool,
    view: &'a View,
    /// The inner `None`: the key had no KV before, or that is compacted.
    previous: Option<Option<Bytes>>,
    previous_len: Option<Option<usize>>,
}

// The index is compacted before the backend, so a failed read of the previous KV is corruption, which fails the enclosing scan.
impl Event<'_> {
    pub fn is_wanted(&self, wants: Wants) -> bool {
        match self.change {
            Change::Put(_) => !wants.no_puts,
            Change::Delete { .. } => !wants.no_deletes,
        }
    }

    /// Appends it, and returns the bytes written.
    pub fn write(&mut self, wants: Wants, events: &mut Builder) -> usize {
        if !wants.previous {
            return events.push(self.change, None);
        }
        if self.previous.is_none() {
            self.previous = Some(self.previous_revision().and_then(|at| self.view.data().value(at).ok()));
        }
        events.push(self.change, self.previous.as_ref().and_then(Option::as_deref))
    }

    /// What [`Self::write`] would return. It does not read the previous KV.
    pub fn encoded_len(&mut self, wants: Wants) -> usize {
        if !wants.previous {
            return self.change.encoded_len(None);
        }
        if self.previous_len.is_none() {
            let data = self.view.data();
            self.previous_len = Some(self.previous_revision().and_then(|at| data.unverified_len(at).ok()));
        }
        self.change.encoded_len(self.previous_len.flatten())
    }

    fn previous_revision(&self) -> Option<Revision> {
        if self.is_creation {
            return None;
        }
        Some(self.view.index().get(self.key, self.revision - 1)?.modified)
    }
}
