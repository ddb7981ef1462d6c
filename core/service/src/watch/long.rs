//! A revision with too many events to buffer, as when a large range is deleted. It is read again as the client takes it
//! (contract C17).

use super::WatchHost;
use super::stream::Stream;
use crate::{Error, Result};
use bytes::Bytes;
use mvcc::watch::EventReader;
use proto::etcdserverpb::{ResponseHeader, WatchResponse};
use std::rc::Rc;
use types::Code;

/// A large revision that waits for the stream's task to send it. It holds no view, so it pins no pages.
pub(super) struct LongEvents {
    pub watch_id: i64,
    pub header: ResponseHeader,
    pub reader: EventReader,
    pub takes_fragments: bool,
}

/// A response whose events are read piece by piece.
pub struct LongResponse {
    events: Box<LongEvents>,
    read_piece: Box<ReadPiece>,
    /// Read and not yet taken.
    piece: Bytes,
}

type ReadPiece = dyn Fn(&mut EventReader) -> Result<Bytes>;

impl LongResponse {
    pub(super) fn new(stream: Rc<Stream<impl WatchHost>>, events: Box<LongEvents>) -> Self {
        Self { events, read_piece: Box::new(move |reader| read_piece(&stream, reader)), piece: Bytes::new() }
    }

    /// The response without its events.
    pub fn head(&self) -> WatchResponse {
        let LongEvents { watch_id, header, .. } = *self.events;
        WatchResponse { header: Some(header), watch_id, ..WatchResponse::default() }
    }

    /// The sizes of the events.
    pub fn reader(&self) -> &EventReader {
        &self.events.reader
    }

    /// Whether the watcher accepts fragments.
    pub fn takes_fragments(&self) -> bool {
        self.events.takes_fragments
    }

    /// Up to `bytes_max` more bytes of the encoded events; none if a bounded piece of history had no event.
    ///
    /// # Errors
    /// The history was compacted or the watcher revoked meanwhile. The RPC must end: the client learns why when it resumes.
    pub fn next_bytes(&mut self, bytes_max: usize) -> Result<Bytes> {
        if self.piece.is_empty() {
            self.piece = (self.read_piece)(&mut self.events.reader)?;
        }
        Ok(self.piece.split_to(bytes_max.min(self.piece.len())))
    }
}

fn read_piece(stream: &Stream<impl WatchHost>, reader: &mut EventReader) -> Result<Bytes> {
    stream.read_history(|hub| {
        if stream.outlet.client().is_none_or(|client| client.sending.get().is_none()) {
            let text = "etcdserver: a watcher lost its permission during a large response; watch again";
            return Err(Error::new(Code::Unavailable, text));
        }
        let store = hub.view_from(reader.first_revision()).ok_or(mvcc::Error::Compacted)?;
        reader.next_piece(store)?.ok_or_else(|| Error::internal("the events are no longer readable"))
    })
}
