//! What waits for the stream that a peer reads.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use bytes::BytesMut;
use net::Body;
use prost::Message as _;
use proto::raftpb::Message;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::frames::{Encoder, Kind};

/// Messages that may wait, as in etcd.
const MESSAGES_MAX: usize = 4096;
/// Their bytes; one message may always wait.
const BYTES_MAX: usize = 64 << 20;
/// What is written at once.
const PIECE_BYTES: usize = 256 << 10;
/// The pause after which an idle stream gives a sign of life: a third of what the other end waits for one.
const HEARTBEAT_PAUSE: Duration = Duration::from_millis(1667);

/// The messages for one stream.
pub(crate) struct Outbox {
    pub kind: Kind,
    queue: RefCell<VecDeque<Message>>,
    bytes: Cell<usize>,
    /// The number of the stream that takes them, if there is one; the newest one wins.
    reader: Cell<Option<u64>>,
    streams: Cell<u64>,
    changed: Notify,
}

impl fmt::Debug for Outbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Outbox({}, {} waiting)", self.kind.name(), self.queue.borrow().len())
    }
}

impl Outbox {
    /// Without a stream.
    pub fn new(kind: Kind) -> Rc<Self> {
        Rc::new(Self {
            kind,
            queue: RefCell::default(),
            bytes: Cell::new(0),
            reader: Cell::new(None),
            streams: Cell::new(0),
            changed: Notify::new(),
        })
    }

    /// Whether somebody takes messages.
    pub fn is_read(&self) -> bool {
        self.reader.get().is_some()
    }

    /// Adds a message, or gives it back if too much waits.
    pub fn push(&self, message: Message) -> Option<Message> {
        let len = message.encoded_len();
        let mut queue = self.queue.borrow_mut();
        if queue.len() >= MESSAGES_MAX || (self.bytes.get() + len > BYTES_MAX && !queue.is_empty()) {
            return Some(message);
        }
        self.bytes.set(self.bytes.get() + len);
        queue.push_back(message);
        self.changed.notify_one();
        None
    }

    /// Ends the stream that stands; returns what has waited for it.
    pub fn detach(&self) -> Vec<Message> {
        self.reader.set(None);
        self.bytes.set(0);
        self.changed.notify_one();
        std::mem::take(&mut *self.queue.borrow_mut()).into()
    }

    /// The body of a new stream, which takes the place of the one before. `writes` is told the length of each piece. When the
    /// stream is of no use any more `ended` is called with what has waited for it.
    pub fn stream(
        self: Rc<Self>,
        writes: impl Fn(usize) + 'static,
        ended: impl FnOnce(Vec<Message>) + 'static,
    ) -> Body {
        let number = self.streams.get() + 1;
        self.streams.set(number);
        self.reader.set(Some(number));
        let reader = Reader { outbox: self, number, ended: Some(Box::new(ended)) };
        Body::written(|writer| async move {
            let mut encoder = Encoder::new(reader.outbox.kind);
            let mut out = BytesMut::new();
            while reader.is_current() {
                encoder.heartbeat(&mut out);
                loop {
                    let piece = out.split().freeze();
                    writes(piece.len());
                    writer.write(piece).await;
                    if timeout(HEARTBEAT_PAUSE, reader.take(&mut encoder, &mut out)).await.is_err() {
                        break;
                    }
                    if !reader.is_current() {
                        return Ok(());
                    }
                }
            }
            Ok(())
        })
    }
}

/// The stream that takes messages.
struct Reader {
    outbox: Rc<Outbox>,
    number: u64,
    ended: Option<Box<dyn FnOnce(Vec<Message>)>>,
}

impl Reader {
    fn is_current(&self) -> bool {
        self.outbox.reader.get() == Some(self.number)
    }

    /// Encodes what waits, as much as goes into a piece, as soon as there is anything; or returns when the stream has
    /// ended.
    async fn take(&self, encoder: &mut Encoder, out: &mut BytesMut) {
        let outbox = &self.outbox;
        while self.is_current() {
            while out.len() < PIECE_BYTES
                && let Some(message) = outbox.queue.borrow_mut().pop_front()
            {
                outbox.bytes.set(outbox.bytes.get().saturating_sub(message.encoded_len()));
                encoder.message(&message, out);
            }
            if !out.is_empty() {
                return;
            }
            outbox.changed.notified().await;
        }
        // Whoever took its place may wait for the same.
        outbox.changed.notify_one();
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        // What waits for a newer stream is none of its business.
        let waiting = if self.is_current() { self.outbox.detach() } else { Vec::new() };
        if let Some(ended) = self.ended.take() {
            ended(waiting);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frames::Decoder;
    use http_body_util::BodyExt;
    use types::MemberId;

    fn message(index: u64) -> Message {
        Message { from: 2, to: 1, index, ..Message::default() }
    }

    async fn read(body: &mut Body, decoder: &mut Decoder) -> Vec<u64> {
        let frame = body.frame().await.unwrap().unwrap();
        decoder.feed(&frame.into_data().unwrap());
        std::iter::from_fn(|| decoder.next().unwrap()).map(|message| message.index).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_takes_what_waits_and_gives_signs_of_life() {
        let outbox = Outbox::new(Kind::Message);
        let mut body = outbox.clone().stream(|_| {}, |_| {});
        let mut decoder = Decoder::new(Kind::Message, MemberId(1), MemberId(2));
        assert_eq!(read(&mut body, &mut decoder).await, [0; 0]);
        assert!(outbox.push(message(1)).is_none() && outbox.push(message(2)).is_none());
        assert_eq!(read(&mut body, &mut decoder).await, [1, 2]);
        assert_eq!(read(&mut body, &mut decoder).await, [0; 0], "nothing, but soon");
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_stream_ends_the_old_one() {
        let outbox = Outbox::new(Kind::Message);
        let ended = Rc::new(Cell::new(0));
        let count = || {
            let ended = ended.clone();
            move |_| ended.set(ended.get() + 1)
        };
        let mut first = outbox.clone().stream(|_| {}, count());
        assert!(first.frame().await.is_some());
        let mut second = outbox.clone().stream(|_| {}, count());
        assert!(first.frame().await.is_none());
        drop(first);
        assert!(outbox.is_read() && ended.get() == 1);
        assert!(second.frame().await.is_some());
        drop(second);
        assert!(!outbox.is_read() && ended.get() == 2);
    }

    #[test]
    fn what_waits_is_bounded() {
        let outbox = Outbox::new(Kind::App);
        let taken = (0..10_000).filter(|index| outbox.push(message(*index)).is_none()).count();
        assert_eq!(taken, MESSAGES_MAX);
        assert_eq!(outbox.detach().len(), MESSAGES_MAX);
        assert!(outbox.push(message(1)).is_none());
    }
}
