//! What a streaming RPC sends to its client.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use admission::{Account, Rejection};
use bytes::Bytes;
use h2::{Reason, SendStream};
use http::HeaderMap;
use net::{Code, LocalFuture, Status};

use crate::activity::{Activity, Backlog, Outgoing, Unsent};
use crate::call::{Responder, note_departure};
use crate::eviction::Eviction;
use crate::frame::{Frame, Response};
use crate::gzip::{self, Encoding};
use crate::reply::LongMessage;
use crate::services::Method;

/// The sending half of a streaming RPC. Clones can be used on the same thread.
///
/// The headers leave with the first message, as in grpc-go.
#[derive(Clone)]
pub struct Replies {
    outlet: Rc<Outlet>,
}

impl Replies {
    pub(crate) fn new(outlet: Rc<Outlet>) -> Replies {
        Replies { outlet }
    }

    /// Queues one message without waiting. A handler that sends many must await [`Replies::ready`] between them,
    /// because nothing else bounds the queue.
    ///
    /// # Errors
    /// As [`Frame::encode`]; UNAVAILABLE once the RPC has ended.
    pub fn send(&self, message: impl Response) -> Result<(), Status> {
        let frame = message.into_frame()?;
        let sent = self.outlet.method.stats.sent();
        sent.count_message();
        sent.count_bytes(frame.message_len());
        self.outlet.send(frame)
    }

    /// Sends small messages in one piece, so that they share DATA frames. Errors as [`Replies::send`].
    pub fn send_together(&self, frames: Vec<Frame>) -> Result<(), Status> {
        if frames.len() < 2 || self.outlet.compression.is_some() || self.outlet.left.get() > 0 {
            return frames.into_iter().try_for_each(|frame| self.send(frame));
        }
        let sent = self.outlet.method.stats.sent();
        let mut all = Vec::with_capacity(frames.iter().map(Frame::len).sum());
        for frame in frames {
            sent.count_message();
            sent.count_bytes(frame.message_len());
            let (head, tail) = frame.into_pieces();
            std::iter::once(head).chain(tail).for_each(|piece| all.extend_from_slice(&piece));
        }
        self.outlet.send_now(all.into(), Vec::new(), 0)
    }

    /// Sends a large message as the client reads it. Messages sent meanwhile are queued after it. The caller must await
    /// it to the end: an RPC that ends within a message is reset.
    ///
    /// # Errors
    /// Those of its pieces; UNAVAILABLE once the RPC has ended.
    pub async fn send_long(&self, message: LongMessage) -> Result<(), Status> {
        if self.outlet.compression.is_some()
            && let Some(_memory) = message.reserve_compression(self.account())
        {
            // Retryable, like the reset that cuts an uncompressed message short.
            let retryable = |status| Status { code: Code::Unavailable, ..status };
            return self.send(message.collect(self.account()).await.map_err(retryable)?);
        }
        let sent = self.outlet.method.stats.sent();
        sent.count_message();
        sent.count_bytes(message.left());
        message.send_to(self.clone()).await
    }

    /// Lets the RPC be reset, with a code that clients retry, once its client has read nothing for `grace` while others
    /// wait for memory. The gateway decides that at its socket.
    pub fn yield_when_stalled(&self, grace: Duration) {
        self.outlet.grace.set((!self.account().is_translated()).then_some(grace));
    }

    pub(crate) fn forbid_retry(&self) {
        self.outlet.reset_reason.set(Reason::INTERNAL_ERROR);
    }

    /// Queues a part of a message, prefix included; `left` bytes of the message are still to come.
    pub(crate) fn send_part(
        &self,
        piece: Bytes,
        next: Vec<Bytes>,
        prepaid: usize,
        left: usize,
    ) -> Result<(), Status> {
        self.outlet.left.set(left);
        self.outlet.send_now(piece, next, prepaid)?;
        if left == 0 {
            for frame in self.outlet.behind.take() {
                self.outlet.send(frame)?;
            }
        }
        Ok(())
    }

    /// Waits until the client has taken so much that the next message should be made.
    pub async fn ready(&self) {
        poll_fn(|cx| self.poll_ready(cx)).await;
    }

    /// Waits until the next piece of a large response should be built. This is stricter than [`Replies::ready`],
    /// because the piece would delay events and small responses on the same connection.
    pub async fn turn(&self) {
        let room = || poll_fn(|cx| self.outlet.backlog.poll_turn(cx));
        room().await;
        crate::turn(self.account()).await;
        room().await;
    }

    /// As [`Replies::ready`], whatever waits on the connection's other streams: for small messages that must not wait.
    pub async fn ready_regardless(&self) {
        poll_fn(|cx| self.outlet.backlog.poll_own_room(cx)).await;
    }

    /// The account of the RPC's client.
    pub fn account(&self) -> &Rc<Account> {
        &self.outlet.account
    }

    /// Whether the client has left much unread and used up its memory: a producer that cannot wait should end the RPC.
    pub fn is_overrun(&self) -> bool {
        self.outlet.backlog.activity().is_overrun()
    }

    /// Whether [`Replies::ready`] would not wait.
    pub fn is_ready(&self) -> bool {
        self.outlet.backlog.is_ready()
    }

    /// The polling form of [`Replies::ready`].
    pub fn poll_ready(&self, cx: &Context<'_>) -> Poll<()> {
        self.outlet.backlog.poll_ready(cx)
    }
}

impl fmt::Debug for Replies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replies").field("backlog", &self.outlet.backlog).finish()
    }
}

/// The sending half of a streaming RPC, which ends with a status however the RPC goes.
pub(crate) struct Outlet {
    half: RefCell<Half>,
    backlog: Rc<Backlog>,
    /// The remaining bytes of the large message in progress. An RPC that ends within it is reset, because the client
    /// would not read its status.
    left: Cell<usize>,
    /// The code of that reset. In gRPC, REFUSED_STREAM means UNAVAILABLE and not processed, which invites a retry. The
    /// response to a write therefore uses another code (contract C26).
    reset_reason: Cell<Reason>,
    /// See [`Replies::yield_when_stalled`].
    grace: Cell<Option<Duration>>,
    /// Messages that wait for the end of the large message in progress.
    behind: RefCell<Vec<Frame>>,
    /// For an RPC whose messages are compressed.
    compression: Option<RefCell<Compression>>,
    /// For its counters.
    method: Rc<Method>,
    account: Rc<Account>,
}

enum Half {
    /// Not even headers were sent.
    Unopened(Responder),
    Open(SendStream<Outgoing>),
    Ended,
}

/// Messages on their way through gzip, in order.
#[derive(Default)]
struct Compression {
    waiting: VecDeque<(Frame, Unsent)>,
    running: Option<LocalFuture<Result<Frame, Status>>>,
    /// The waker of the RPC's task, which does the compression.
    waker: Option<Waker>,
}

impl Outlet {
    pub(crate) fn new(
        responder: Responder,
        encoding: Encoding,
        method: Rc<Method>,
        activity: Rc<Activity>,
        account: Rc<Account>,
    ) -> Rc<Outlet> {
        let compression = (encoding == Encoding::Gzip).then(RefCell::default);
        let half = RefCell::new(Half::Unopened(responder));
        let (left, behind) = (Cell::new(0), RefCell::default());
        Rc::new(Outlet {
            half,
            backlog: Backlog::new(activity),
            left,
            reset_reason: Cell::new(Reason::REFUSED_STREAM),
            grace: Cell::new(None),
            behind,
            compression,
            method,
            account,
        })
    }

    fn send(&self, frame: Frame) -> Result<(), Status> {
        if self.left.get() > 0 {
            self.behind.borrow_mut().push(frame);
            return Ok(());
        }
        let prepaid = frame.charged_len();
        // Compressing shared bytes makes a copy for each stream. gRPC decides per message.
        let is_worth_it = |compression: &&RefCell<Compression>| {
            let Compression { waiting, running, .. } = &*compression.borrow();
            prepaid == 0 || running.is_some() || !waiting.is_empty() || self.account.may_run_ahead()
        };
        let Some(compression) = self.compression.as_ref().filter(is_worth_it) else {
            let (piece, next) = frame.into_pieces();
            return self.send_now(piece, next, prepaid);
        };
        if matches!(*self.half.borrow(), Half::Ended) {
            return Err(ended());
        }
        let unsent = Unsent::of_stream(self.backlog.clone(), frame.message_len());
        let waker = {
            let mut compression = compression.borrow_mut();
            compression.waiting.push_back((frame, unsent));
            compression.waker.take()
        };
        waker.into_iter().for_each(Waker::wake);
        Ok(())
    }

    fn send_now(&self, piece: Bytes, next: Vec<Bytes>, prepaid: usize) -> Result<(), Status> {
        let mut half = self.half.borrow_mut();
        if let Half::Unopened(responder) = &mut *half {
            *half = Half::Open(responder.open().map_err(|_| ended())?);
        }
        match &mut *half {
            Half::Open(stream) => {
                let data = Outgoing::prepaid(piece, next, self.backlog.clone(), prepaid);
                stream.send_data(data, false).map_err(|_| ended())
            }
            _ => Err(ended()),
        }
    }

    /// Compresses and sends what waits for it; ready when nothing does.
    ///
    /// # Errors
    /// As [`gzip::compress`]: the RPC has to end.
    pub(crate) fn poll_compressed(&self, cx: &mut Context<'_>) -> Poll<Result<(), Status>> {
        let Some(compression) = &self.compression else {
            return Poll::Ready(Ok(()));
        };
        let compression = &mut *compression.borrow_mut();
        loop {
            if let Some(running) = &mut compression.running {
                let Poll::Ready(frame) = running.as_mut().poll(cx) else {
                    return Poll::Pending;
                };
                compression.running = None;
                let (piece, next) = frame?.into_pieces();
                self.send_now(piece, next, 0)?;
            }
            let Some((frame, unsent)) = compression.waiting.pop_front() else {
                compression.waker = Some(cx.waker().clone());
                return Poll::Ready(Ok(()));
            };
            let account = self.account.clone();
            compression.running = Some(Box::pin(async move {
                let _unsent = unsent;
                gzip::compress(frame, crate::quick_turn(&account)).await
            }));
        }
    }

    /// Ready when the client has cancelled the RPC or disconnected. Must be polled from the RPC's task.
    pub(crate) fn poll_cancelled(&self, cx: &mut Context<'_>) -> Poll<()> {
        match &mut *self.half.borrow_mut() {
            Half::Unopened(responder) => responder.poll_cancelled(cx),
            Half::Open(stream) => stream.poll_reset(cx).map(drop),
            Half::Ended => Poll::Ready(()),
        }
    }

    /// Ready once it has reset the RPC to free its memory, with the status to count. `is_sending` if the RPC holds
    /// memory also while nothing is unsent.
    pub(crate) fn poll_evicted(
        &self,
        cx: &mut Context<'_>,
        eviction: &mut Option<Eviction>,
        is_sending: bool,
    ) -> Poll<Status> {
        let holds_memory = is_sending || self.left.get() > 0 || !self.backlog.is_empty();
        let Some(grace) = self.grace.get().filter(|_| holds_memory) else {
            *eviction = None;
            return Poll::Pending;
        };
        let taken = self.backlog.progress();
        std::task::ready!(eviction.get_or_insert_with(|| Eviction::new(taken)).poll(
            cx,
            &self.account,
            taken,
            grace
        ));
        self.backlog.activity().accounts.reject(&self.account, Rejection::Memory);
        if let Half::Open(stream) = &mut *self.half.borrow_mut() {
            stream.send_reset(Reason::REFUSED_STREAM);
        }
        // Not `too many requests`, which etcd's client does not retry under any code.
        Poll::Ready(Status::new(
            Code::Unavailable,
            "etcdserver: the client did not read a response whose memory others need",
        ))
    }

    /// Ends the RPC with `status`, after all that was sent.
    pub(crate) fn end(&self, status: &Status) {
        let status = self.backlog.activity().accounts.ending(&self.account, self.method.stats.path(), status);
        match self.half.replace(Half::Ended) {
            Half::Unopened(responder) => responder.status(status),
            Half::Open(mut stream) if self.left.get() > 0 => stream.send_reset(self.reset_reason.get()),
            Half::Open(mut stream) => {
                let mut trailers = HeaderMap::with_capacity(2);
                status.write_to(&mut trailers);
                note_departure(stream.send_trailers(trailers));
            }
            Half::Ended => {}
        }
    }
}

/// The RPC has ended, or its client is gone.
fn ended() -> Status {
    Status::new(Code::Unavailable, "transport is closing")
}
