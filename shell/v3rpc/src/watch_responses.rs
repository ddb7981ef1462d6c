//! The hub's messages as `WatchResponse`s on a stream.

use api::Header;
use bytes::Bytes;
use grpc::{Frame, Replies, Status};
use prost::Message as _;
use proto::etcdserverpb::{ResponseHeader, WatchResponse};
use std::ops::Range;
use watch::{Batch, Content, Message, StreamId};

/// Packs consecutive small responses to one stream into one DATA frame, which costs both ends less than a frame each.
#[derive(Default)]
pub(crate) struct Coalescer {
    /// Of the last message.
    stream: Option<StreamId>,
    held: Option<(Replies, Vec<Frame>)>,
    held_bytes: usize,
}

impl Coalescer {
    /// As [`send`], but may hold the response until [`Coalescer::flush`].
    pub fn send(
        &mut self,
        stream: StreamId,
        replies: &Replies,
        message: Message,
        header: Header,
        bytes_max: usize,
    ) -> Result<(), Status> {
        if self.stream.replace(stream) == Some(stream)
            && let Content::Events { batch, .. } = &message.content
            && let Some(events) = batch.bytes().filter(|events| events.len() <= COPIED_BYTES_MAX)
        {
            let response = head(message.watch_id, header.at(message.revision));
            self.held_bytes += response.encoded_len() + events.len();
            self.held
                .get_or_insert_with(|| (replies.clone(), Vec::new()))
                .1
                .push(with_events(&response, events.clone())?);
            if self.held_bytes >= HELD_BYTES_MAX {
                self.flush();
            }
            return Ok(());
        }
        self.flush();
        send(replies, message, header, bytes_max)
    }

    /// Sends what is held.
    pub fn flush(&mut self) {
        if let Some((replies, frames)) = self.held.take() {
            self.held_bytes = 0;
            // The stream's own task notices a client that is gone.
            let _gone = replies.send_together(frames);
        }
    }
}

/// A response without its content.
pub(crate) fn head(watch_id: i64, header: ResponseHeader) -> WatchResponse {
    WatchResponse { header: Some(header), watch_id, ..WatchResponse::default() }
}

/// Sends a message of the hub, in fragments if it is too large and the watcher takes them.
pub(crate) fn send(
    replies: &Replies,
    message: Message,
    header: Header,
    bytes_max: usize,
) -> Result<(), Status> {
    let Message { watch_id, revision, content } = message;
    let response = head(watch_id, header.at(revision));
    match content {
        Content::Progress => replies.send(response),
        Content::Compacted { compact_revision } => {
            replies.send(WatchResponse { canceled: true, compact_revision, ..response })
        }
        Content::Events { batch, takes_fragments } => {
            let events = batch.bytes().cloned().unwrap_or_default();
            if !takes_fragments || fits(&response, &batch, bytes_max) {
                return replies.send(with_events(&response, events)?);
            }
            for (response, part) in fragments(&response, &batch, bytes_max) {
                replies.send(with_events(&response, events.slice(part))?)?;
            }
            Ok(())
        }
        Content::LongEvents { .. } => unreachable!("the outlet keeps them for the stream's task"),
    }
}

/// Whether `batch` can follow `response` in one message of less than `bytes_max` bytes.
pub(crate) fn fits(response: &WatchResponse, batch: &Batch, bytes_max: usize) -> bool {
    response.encoded_len() + batch.encoded_len() < bytes_max
}

/// The messages in which `batch` is sent if it does not fit: what stands before the events, and which of their bytes follow.
pub(crate) fn fragments(
    response: &WatchResponse,
    batch: &Batch,
    bytes_max: usize,
) -> Vec<(WatchResponse, Range<usize>)> {
    // One more field in each.
    let room = bytes_max.saturating_sub(response.encoded_len() + 2);
    let parts: Vec<Range<usize>> = batch.fragments(room).collect();
    let last = parts.len().saturating_sub(1);
    let message = |(number, part)| (WatchResponse { fragment: number < last, ..response.clone() }, part);
    parts.into_iter().enumerate().map(message).collect()
}

/// `response` with encoded events, which stand behind all its other fields. Many events are shared, few are copied.
fn with_events(response: &WatchResponse, events: Bytes) -> Result<Frame, Status> {
    if events.len() > COPIED_BYTES_MAX {
        return Frame::of_parts(&response.encode_to_vec(), vec![events]);
    }
    Frame::build(response.encoded_len() + events.len(), |out| {
        response.encode_raw(out);
        out.extend_from_slice(&events);
    })
}

/// Bytes of events that are cheaper to copy than to send by themselves.
const COPIED_BYTES_MAX: usize = 4096;
/// With the prefixes and the last response, about one DATA frame of the default size.
const HELD_BYTES_MAX: usize = 12 << 10;
