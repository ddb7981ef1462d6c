//! Events that are too many to be kept for a client that watches (contract C17): those of one revision, as when a large
//! range is deleted. They are read again while it takes them.

use crate::local::{Local, read_status};
use crate::watch_responses::fragments;
use bytes::Bytes;
use grpc::{LongMessage, Replies, Status};
use mvcc::Error;
use prost::Message as _;
use proto::etcdserverpb::WatchResponse;
use std::cell::RefCell;
use std::rc::Rc;
use watch::EventReader;

/// What a client is to be told.
pub(crate) struct LongAnswer {
    /// Everything but the events.
    pub head: WatchResponse,
    /// The events.
    pub events: EventReader,
    /// Messages of more bytes are cut; `None` if the watcher takes no fragments.
    pub bytes_max: Option<usize>,
}

impl LongAnswer {
    /// Sends it as the client takes it.
    ///
    /// # Errors
    /// Those of the history, which may be compacted meanwhile, and of the call.
    pub async fn send(self, local: &Rc<Local>, replies: &Replies) -> Result<(), Status> {
        let Self { head, events, bytes_max } = self;
        let messages = match bytes_max {
            Some(bytes_max) => fragments(&head, events.batch(), bytes_max),
            None => vec![(head, 0..events.batch().encoded_len())],
        };
        let source = Source { local: local.clone(), events, piece: Bytes::new() };
        let source = Rc::new(RefCell::new(source));
        for (head, part) in messages {
            let (mut head, mut left) = (Some(Bytes::from(head.encode_to_vec())), part.len());
            let source = source.clone();
            let length = head.as_ref().map_or(0, Bytes::len) + left;
            let message = LongMessage::new(length, move || {
                if let Some(head) = head.take() {
                    return Ok(head);
                }
                let piece = source.borrow_mut().next(left).map_err(read_status)?;
                left -= piece.len();
                Ok(piece)
            })?;
            replies.send_long(message).await?;
        }
        Ok(())
    }
}

struct Source {
    local: Rc<Local>,
    events: EventReader,
    /// What was read and not sent.
    piece: Bytes,
}

impl Source {
    /// The next bytes, `most` at most; none if nothing was found in a bounded piece of history.
    ///
    /// Each piece comes from the newest view: a client that stops reading keeps no old pages from being used again. A
    /// compaction that passes by ends the call; when the client begins again, its watcher is told.
    fn next(&mut self, most: usize) -> mvcc::Result<Bytes> {
        if self.piece.is_empty() {
            let view = self.local.view().map_err(|_| Error::Overtaken)?;
            let store = &view.state.store;
            // A watch may start at the compacted revision itself: rejecting that here would reset it for ever.
            if store.compact_revision() > self.events.first_revision() {
                return Err(Error::Compacted);
            }
            let piece = self.events.next_piece(store)?;
            self.piece =
                piece.ok_or_else(|| Error::BadRecord("the events are no longer readable".to_owned()))?;
        }
        Ok(self.piece.split_to(most.min(self.piece.len())))
    }
}
