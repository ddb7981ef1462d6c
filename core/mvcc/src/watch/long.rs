//! Events that are too large to keep in memory. They are encoded piece by piece, as the client reads them.

use crate::watch::event::Batch;
use crate::watch::outline::Outline;
use crate::{Error, Result, View};
use bytes::Bytes;
use std::ops::Range;
use std::sync::Arc;

/// One watcher's access to the events of a large revision.
#[derive(Clone)]
pub struct LongEvents {
    /// Encodes the events.
    pub reader: EventReader,
    /// A view that contains the events. It pins backend pages, so the caller should drop it before waiting for the
    /// client, and continue from [`Hub::view_from`](crate::watch::Hub::view_from).
    pub view: View,
}

/// A cursor that encodes a watcher's events piece by piece.
#[derive(Clone, Debug)]
pub struct EventReader {
    outline: Arc<Outline>,
    pieces_read: usize,
    /// The last piece, which other readers can share meanwhile.
    held: Option<Arc<Batch>>,
}

impl EventReader {
    pub(crate) fn new(outline: Arc<Outline>) -> Self {
        Self { outline, pieces_read: 0, held: None }
    }

    /// Bytes of all events.
    pub fn encoded_len(&self) -> usize {
        self.outline.piece_lens().sum()
    }

    /// Bytes of the largest piece.
    pub fn piece_bytes_max(&self) -> usize {
        self.outline.piece_lens().max().unwrap_or(0)
    }

    /// The byte ranges of fragments. Each has less than `bytes_max` bytes, or else one piece.
    pub fn fragments(&self, bytes_max: usize) -> Vec<Range<usize>> {
        self.outline.fragments(bytes_max)
    }

    /// The first revision that is needed from history: a view that is compacted above it may lack events.
    pub fn first_revision(&self) -> i64 {
        self.outline.first_revision()
    }

    /// Encodes the next piece; `None` after the last. As in etcd, an event loses its previous KV once that is compacted. The
    /// response's length has been sent by then, so padding takes its place.
    ///
    /// # Errors
    /// The backend is unreadable or corrupt; or [`Error::Compacted`] if a compaction has removed events.
    pub fn next_piece(&mut self, view: &View) -> Result<Option<Bytes>> {
        self.held = None;
        let Some(expected_len) = self.outline.piece_lens().nth(self.pieces_read) else { return Ok(None) };
        let (batch, _) = self.outline.encode(self.pieces_read, view)?;
        if batch.len() != self.outline.events_in(self.pieces_read) {
            return Err(Error::Compacted);
        }
        self.pieces_read += 1;
        let events = self.held.insert(batch).bytes();
        Ok(Some(if events.len() == expected_len { events.clone() } else { padded(events, expected_len) }))
    }
}

/// `events`, followed by a field that `WatchResponse` does not have, which clients skip.
fn padded(events: &[u8], len: usize) -> Bytes {
    // Field 2047, length-delimited.
    let mut padded = [events, &[0xfa, 0x7f]].concat();
    let zeros = len.checked_sub(padded.len() + 5).expect("a previous KV is longer than this field's head");
    // A varint of five bytes, whatever its value.
    padded.extend((0..5).map(|place| (zeros >> (7 * place)) as u8 & 0x7f | if place < 4 { 0x80 } else { 0 }));
    padded.resize(len, 0);
    padded.into()
}

impl PartialEq for LongEvents {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.reader.outline, &other.reader.outline)
    }
}

impl Eq for LongEvents {}

impl std::fmt::Debug for LongEvents {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "LongEvents({} bytes from revision {})",
            self.reader.encoded_len(),
            self.reader.first_revision()
        )
    }
}
