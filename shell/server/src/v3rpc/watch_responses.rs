//! The hub's messages as `WatchResponse`s on a stream.

use crate::v3rpc::accounting::count_sent;
use crate::v3rpc::fail_points;
use crate::v3rpc::local::{Local, status};
use bytes::Bytes;
use grpc::{Code, Frame, LongMessage, Replies, Status};
use mvcc::watch::{Batch, Content, Message, StreamId};
use prost::Message as _;
use proto::etcdserverpb::{ResponseHeader, WatchResponse};
use service::api::Header;
use service::watch::{LongResponse, Responses};
use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

/// The sending half of a Watch RPC.
pub struct WatchReplies {
    local: Rc<Local>,
    pub(crate) replies: Replies,
    /// Larger messages are fragmented if their watcher accepts that.
    message_bytes_max: usize,
    /// Bytes of events that the usage report does not have yet.
    uncounted: Cell<usize>,
    /// Its position in the last [`Coalescer`] that it used.
    slot: Cell<usize>,
    /// Whether the request that is being handled is a health check.
    pub(crate) is_health_check: Rc<Cell<bool>>,
}

impl WatchReplies {
    pub(crate) fn new(local: &Rc<Local>, replies: Replies) -> Self {
        let message_bytes_max = local.member().limits.request_bytes_max + MESSAGE_OVERHEAD_BYTES;
        replies.yield_when_stalled(grpc::WATCH_GRACE);
        Self {
            local: local.clone(),
            replies,
            message_bytes_max,
            uncounted: Cell::new(0),
            slot: Cell::new(0),
            is_health_check: Rc::default(),
        }
    }

    /// Accounts for events, many at a time.
    fn count_sent(&self, bytes: usize) {
        self.uncounted.update(|uncounted| uncounted + bytes);
        if self.uncounted.get() >= UNCOUNTED_BYTES_MAX {
            count_sent(&self.local, self.replies.account(), "Watch", &[], self.uncounted.take());
        }
    }
}

impl Responses for WatchReplies {
    type Error = Status;
    type Batch = Coalescer;

    fn send(&self, response: WatchResponse) {
        if !response.cancel_reason.is_empty() {
            let reason = Status::new(Code::InvalidArgument, response.cancel_reason.clone());
            count_cancellation(&self.replies, &Status { is_expected: self.is_health_check.get(), ..reason });
        }
        let _gone = self.replies.send(response);
    }

    #[inline]
    fn send_message(&self, coalescer: &mut Coalescer, stream: StreamId, message: Message, header: Header) {
        if let Content::Events { batch, .. } = &message.content {
            self.count_sent(batch.bytes().len());
        }
        let _gone = coalescer.send(stream, self, message, header);
    }

    async fn send_long(&self, response: LongResponse) -> Result<(), Status> {
        let (head, reader) = (response.head(), response.reader());
        let messages = match response.takes_fragments() {
            true => fragments(&head, self.message_bytes_max, |room| reader.fragments(room)),
            false => vec![(head, 0..reader.encoded_len())],
        };
        let response = Rc::new(RefCell::new(response));
        for (head, part) in messages {
            let (length, mut left) = (head.encoded_len() + part.len(), part.len());
            let (mut head, response) = (Some(Bytes::from(head.encode_to_vec())), response.clone());
            let message = LongMessage::new(length, move || {
                if let Some(head) = head.take() {
                    return Ok(head);
                }
                let piece = response.borrow_mut().next_bytes(left).map_err(status)?;
                left -= piece.len();
                Ok(piece)
            })?;
            self.replies.send_long(message.reserved()).await?;
            self.count_sent(part.len());
        }
        Ok(())
    }

    #[inline]
    fn is_ready(&self) -> bool {
        self.replies.is_ready()
    }

    fn poll_ready(&self, cx: &Context<'_>) -> Poll<()> {
        self.replies.poll_ready(cx)
    }

    #[inline]
    fn delay(&self) -> Option<Duration> {
        fail_points::delay_at("beforeSendWatchResponse")
    }
}

/// Packs the small responses of one delivery step into a few DATA frames per stream, which costs both ends less than a
/// frame each.
#[derive(Default)]
pub struct Coalescer {
    streams: Vec<Held>,
}

/// The responses that wait for one stream. Dropping them sends them.
struct Held {
    stream: StreamId,
    replies: Replies,
    frames: Vec<Frame>,
    bytes: usize,
}

impl Coalescer {
    /// As [`send`], but may hold the response until the coalescer is dropped.
    fn send(
        &mut self,
        stream: StreamId,
        to: &WatchReplies,
        message: Message,
        header: Header,
    ) -> Result<(), Status> {
        let Some(held) = self.streams.get_mut(to.slot.get()).filter(|held| held.stream == stream) else {
            to.slot.set(self.streams.len());
            self.streams.push(Held { stream, replies: to.replies.clone(), frames: Vec::new(), bytes: 0 });
            // Held responses cause no backpressure, so the first one tests whether the client has room and memory.
            return send(&to.replies, message, header, to.message_bytes_max);
        };
        if let Content::Events { batch, .. } = &message.content
            && let Some(events) = Some(batch.bytes()).filter(|events| events.len() <= COPIED_BYTES_MAX)
        {
            let response = head(message.watch_id, header.at(message.revision));
            held.bytes += response.encoded_len() + events.len();
            held.frames.push(with_events(&response, events.clone())?);
            if held.bytes >= HELD_BYTES_MAX {
                held.flush();
            }
            return Ok(());
        }
        held.flush();
        send(&to.replies, message, header, to.message_bytes_max)
    }
}

impl Held {
    fn flush(&mut self) {
        self.bytes = 0;
        // The stream's own task notices a client that is gone.
        let _gone = self.replies.send_together(std::mem::take(&mut self.frames));
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.flush();
    }
}

/// The stream goes on, so the transport does not count this.
fn count_cancellation(replies: &Replies, reason: &Status) {
    crate::v3rpc::rejections::count(replies.account(), "/etcdserverpb.Watch/Watch", reason);
}

/// A response without its content.
fn head(watch_id: i64, header: ResponseHeader) -> WatchResponse {
    WatchResponse { header: Some(header), watch_id, ..WatchResponse::default() }
}

/// Sends a message of the hub, in fragments if it is too large and the watcher takes them.
fn send(replies: &Replies, message: Message, header: Header, bytes_max: usize) -> Result<(), Status> {
    let Message { watch_id, revision, content } = message;
    let response = head(watch_id, header.at(revision));
    match content {
        Content::Progress => replies.send(response),
        Content::Compacted { compact_revision } => {
            count_cancellation(replies, &status(service::api::error::COMPACTED));
            replies.send(WatchResponse { canceled: true, compact_revision, ..response })
        }
        Content::Events { batch, takes_fragments } => {
            let events = batch.bytes().clone();
            if !takes_fragments || fits(&response, &batch, bytes_max) {
                return replies.send(with_events(&response, events)?);
            }
            for (response, part) in fragments(&response, bytes_max, |room| batch.fragments(room)) {
                replies.send(with_events(&response, events.slice(part))?)?;
            }
            Ok(())
        }
        Content::LongEvents { .. } => unreachable!("the outlet keeps them for the stream's task"),
    }
}

/// Whether `batch` can follow `response` in one message of less than `bytes_max` bytes.
fn fits(response: &WatchResponse, batch: &Batch, bytes_max: usize) -> bool {
    response.encoded_len() + batch.bytes().len() < bytes_max
}

/// The messages in which events are sent that do not fit: what precedes the events, and which of their bytes follow.
fn fragments(
    response: &WatchResponse,
    bytes_max: usize,
    split: impl FnOnce(usize) -> Vec<Range<usize>>,
) -> Vec<(WatchResponse, Range<usize>)> {
    // The `fragment` field takes two more bytes in each message.
    let room = bytes_max.saturating_sub(response.encoded_len() + 2);
    let parts = split(room);
    let last = parts.len().saturating_sub(1);
    let message = |(number, part)| (WatchResponse { fragment: number < last, ..response.clone() }, part);
    parts.into_iter().enumerate().map(message).collect()
}

/// `response` with encoded events, which follow all its other fields. Many events are shared, few are copied.
fn with_events(response: &WatchResponse, events: Bytes) -> Result<Frame, Status> {
    if events.len() > COPIED_BYTES_MAX {
        return Frame::of_parts(&response.encode_to_vec(), vec![events]).map(Frame::with_charged_tail);
    }
    Frame::build(response.encoded_len() + events.len(), |out| {
        response.encode_raw(out);
        out.extend_from_slice(&events);
    })
}

/// By how much a message may exceed the largest request, as in etcd.
const MESSAGE_OVERHEAD_BYTES: usize = 512 << 10;
const UNCOUNTED_BYTES_MAX: usize = 16 << 10;
const COPIED_BYTES_MAX: usize = Batch::COPIED_BYTES_MAX;
/// With the prefixes and the last response, about one DATA frame of the default size.
const HELD_BYTES_MAX: usize = 12 << 10;
