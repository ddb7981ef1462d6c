//! Events that are too many to be kept: made anew for each client while it takes them.

use crate::Wants;
use crate::event::{Batch, Builder};
use crate::record::Record;
use crate::watcher_group::{BYTES_MAX, RECORDS_MAX};
use bytes::Bytes;
use mvcc::{Error, KeyRange, Result, View};
use std::ops::ControlFlow;
use std::sync::Arc;
use types::Revision;

/// The events of a [`Batch`] that has none of their bytes, for one watcher.
#[derive(Clone)]
pub struct LongEvents {
    /// Makes them.
    pub reader: EventReader,
    /// Where they are now. Whoever waits for a client lets go of it, as it holds pages of the file, and reads a later one.
    pub view: View,
}

/// Where a watcher is within events that are made piece by piece.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventReader {
    batch: Arc<Batch>,
    range: KeyRange,
    wants: Wants,
    first: i64,
    until: i64,
    /// Where the next piece begins; `None` behind the last.
    next: Option<Revision>,
    /// Events in the pieces so far.
    events_read: usize,
}

impl EventReader {
    /// What the watcher of `range` is to be told of the revisions `first` to `until`, which is `batch`.
    pub(crate) fn new(
        batch: Arc<Batch>,
        (range, wants): (KeyRange, Wants),
        (first, until): (i64, i64),
    ) -> Self {
        Self { batch, range, wants, first, until, next: Some(Revision::new(first, 0)), events_read: 0 }
    }

    /// Where each event ends; there are no bytes.
    pub fn batch(&self) -> &Batch {
        &self.batch
    }

    /// The first revision that is needed from history: a view that is compacted above it may lack events.
    pub fn first_revision(&self) -> i64 {
        self.first
    }

    /// The next events, encoded; none if nothing in a bounded piece of history concerns the watcher. `None` behind the
    /// last.
    ///
    /// # Errors
    /// Those of the file; [`Error::Compacted`] if a compaction has removed a part of what was counted, such as previous values.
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
