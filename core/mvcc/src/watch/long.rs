//! Events that are too large to keep in memory. They are encoded again for each watcher, as its client reads them.

use crate::watch::Wants;
use crate::watch::event::{Batch, Builder};
use crate::watch::record::Record;
use crate::watch::watcher_group::{BYTES_MAX, RECORDS_MAX};
use crate::{Error, KeyRange, Result, View};
use bytes::Bytes;
use std::ops::ControlFlow;
use std::sync::Arc;
use types::Revision;

/// One watcher's access to the events of a [`Batch`] that has kept only their sizes.
#[derive(Clone)]
pub struct LongEvents {
    /// Encodes the events.
    pub reader: EventReader,
    /// A view that contains the events. It pins backend pages, so the caller should drop it before waiting for the
    /// client, and continue from a newer view.
    pub view: View,
}

/// A cursor that encodes a watcher's events piece by piece.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventReader {
    batch: Arc<Batch>,
    range: KeyRange,
    wants: Wants,
    first: i64,
    until: i64,
    /// Where the next piece begins; `None` after the last.
    next: Option<Revision>,
    /// Events in the pieces so far.
    events_read: usize,
}

impl EventReader {
    /// A reader of the events in `range` from revision `first` through `until`. `batch` holds their sizes.
    pub(crate) fn new(
        batch: Arc<Batch>,
        (range, wants): (KeyRange, Wants),
        (first, until): (i64, i64),
    ) -> Self {
        Self { batch, range, wants, first, until, next: Some(Revision::new(first, 0)), events_read: 0 }
    }

    /// The batch, which holds the sizes of the events but not their bytes.
    pub fn batch(&self) -> &Batch {
        &self.batch
    }

    /// The first revision that is needed from history: a view that is compacted above it may lack events.
    pub fn first_revision(&self) -> i64 {
        self.first
    }

    /// Encodes the events of the next piece of history. The result is empty if none matches the watcher, and `None`
    /// after the last piece.
    ///
    /// # Errors
    /// The backend is unreadable or corrupt; or [`Error::Compacted`] if a compaction has removed data that the batch's
    /// sizes include, such as previous KVs.
    pub fn next_piece(&mut self, view: &View) -> Result<Option<Bytes>> {
        let Some(next) = self.next else { return Ok(None) };
        let (mut records, mut bytes, mut failure) = (0, 0, None);
        let mut events = Builder::default();
        let rest = view.data().scan(next, &mut |key, value| {
            let Some(record) = Record::of(key, value) else { return ControlFlow::Continue(()) };
            let is_enough = records >= RECORDS_MAX || bytes >= BYTES_MAX;
            if is_enough || record.revision.main > self.until || failure.is_some() {
                return ControlFlow::Break(());
            }
            records += 1;
            match record.head(view) {
                Ok(head) if self.range.contains(head.key) => {
                    bytes += record.write(&head, view, self.wants, &mut None, &mut events);
                }
                Ok(_) => {}
                Err(error) => failure = Some(error),
            }
            ControlFlow::Continue(())
        })?;
        if let Some(error) = failure {
            return Err(error);
        }
        self.next = rest.filter(|rest| rest.main <= self.until);
        let piece = events.take();
        let positions = self.events_read..self.events_read + piece.len();
        self.events_read = positions.end;
        if self.batch.encoded_len_of(positions) != Some(piece.encoded_len()) {
            return Err(Error::Compacted);
        }
        Ok(Some(piece.bytes().cloned().unwrap_or_default()))
    }
}

impl PartialEq for LongEvents {
    fn eq(&self, other: &Self) -> bool {
        self.reader == other.reader
    }
}

impl Eq for LongEvents {}

impl std::fmt::Debug for LongEvents {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let EventReader { batch, first, until, .. } = &self.reader;
        write!(f, "LongEvents({} of revisions {first} to {until})", batch.len())
    }
}
