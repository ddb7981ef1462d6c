//! What the client of a streaming RPC sends.

use std::cell::RefCell;
use std::fmt;
use std::future::poll_fn;
use std::marker::PhantomData;
use std::rc::Rc;
use std::task::{Context, Poll, Waker, ready};

use admission::{Account, Charge, Rejection};
use bytes::{Bytes, BytesMut};
use h2::RecvStream;
use net::{Code, Status};

use crate::activity::{Activity, Partial};
use crate::call::MessageLimits;
use crate::frame::Assembler;
use crate::services::Method;

/// The request messages of one streaming RPC. The flow control window is released only as the handler reads them, so a
/// slow handler slows the client down.
pub struct Requests<Q> {
    inbox: Inbox,
    message: PhantomData<fn() -> Q>,
}

impl<Q: prost::Message + Default> Requests<Q> {
    pub(crate) fn new(inbox: Inbox) -> Requests<Q> {
        Requests { inbox, message: PhantomData }
    }

    /// The next message; `None` once the client has closed its side, which need not end the RPC. Cancel-safe, so it can
    /// be used in `select!`.
    ///
    /// # Errors
    /// CANCELLED if the client has disconnected, or grpc-go's status for an oversized or malformed message. The handler
    /// should return it.
    pub async fn next(&mut self) -> Result<Option<Q>, Status> {
        let next = self.look().await;
        // As in etcd, errors and the end of the stream count too.
        self.inbox.method.stats.received().count_message();
        next
    }

    async fn look(&mut self) -> Result<Option<Q>, Status> {
        // Many messages may be buffered. Tokio's cooperative budget lets other RPCs run between them.
        let next = tokio::task::coop::cooperative(poll_fn(|cx| self.inbox.poll_next(cx))).await;
        let Some(message) = next? else {
            return Ok(None);
        };
        self.inbox.method.stats.received().count_bytes(message.len());
        Q::decode(message).map(Some).map_err(|_| unmarshalling_failed())
    }

    /// The message of a method whose clients send just one and then no more. To be called first, and once.
    ///
    /// # Errors
    /// As [`Requests::next`]; INTERNAL in the words of grpc-go if there is none or a second one.
    pub async fn only(&mut self) -> Result<Q, Status> {
        let violation = |text| Err(Status::new(Code::Internal, text));
        let Some(message) = self.next().await? else {
            return violation(
                "cardinality violation: received no request message from non-client-streaming RPC",
            );
        };
        match self.look().await? {
            None => Ok(message),
            Some(_) => violation(
                "cardinality violation: received multiple request messages for non-client-streaming RPC",
            ),
        }
    }
}

impl<Q> fmt::Debug for Requests<Q> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Requests").field("held_bytes", &self.inbox.assembler.held_bytes()).finish()
    }
}

/// The receiving half of a streaming RPC.
pub(crate) struct Inbox {
    unread: Rc<RefCell<Unread>>,
    assembler: Assembler,
    /// Exists while a message is not complete.
    partial: Option<Partial>,
    /// For its counters.
    method: Rc<Method>,
}

impl Inbox {
    pub(crate) fn new(
        body: RecvStream,
        message: MessageLimits,
        method: Rc<Method>,
        activity: Rc<Activity>,
        account: Rc<Account>,
    ) -> Inbox {
        let (charge, is_exempt) = (Charge::intake(account, 0), method.is_exempt.get());
        let unread =
            Unread { body, absorbed: BytesMut::new(), charge, end: None, reader: None, is_exempt, activity };
        Inbox {
            unread: Rc::new(RefCell::new(unread)),
            assembler: Assembler::new(message.bytes_max, message.encoding),
            partial: None,
            method,
        }
    }

    pub(crate) fn unread(&self) -> Rc<RefCell<Unread>> {
        self.unread.clone()
    }

    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Status>> {
        let unread = &mut *self.unread.borrow_mut();
        loop {
            if let Some(message) = self.assembler.next()? {
                self.partial = None;
                return Poll::Ready(Ok(Some(message)));
            }
            let held_bytes = self.assembler.held_bytes();
            if held_bytes > 0 {
                let partial = self.partial.get_or_insert_with(|| unread.new_partial());
                // On this code clients open the stream again.
                let retryable = |status| Status { code: Code::Unavailable, ..status };
                partial
                    .grow_to(held_bytes)
                    .map_err(|it| if partial.was_rejected() { retryable(it) } else { it })?;
            }
            match ready!(unread.poll_piece(cx)) {
                None if held_bytes == 0 => return Poll::Ready(Ok(None)),
                None => return Poll::Ready(Err(self.assembler.ended())),
                Some(Err(Reset)) => return Poll::Ready(Err(Status::cancelled())),
                Some(Ok(piece)) => self.assembler.push(piece),
            }
        }
    }
}

/// What the client has sent and the handler has not asked for.
pub(crate) struct Unread {
    body: RecvStream,
    absorbed: BytesMut,
    /// For the buffer of `absorbed`.
    charge: Charge,
    /// How the body has ended, after `absorbed`.
    end: Option<Result<(), Reset>>,
    /// The handler may read in another task, whose waker [`Unread::absorb`] displaces.
    reader: Option<Waker>,
    is_exempt: bool,
    activity: Rc<Activity>,
}

#[derive(Clone, Copy)]
struct Reset;

impl Unread {
    fn new_partial(&self) -> Partial {
        Partial::of(self.activity.clone(), self.charge.account().clone())
    }

    /// Moves received data out of `h2` into a buffer that is charged to the client. Does not release the flow control
    /// window.
    ///
    /// # Errors
    /// UNAVAILABLE, on which clients open the stream again, if the client has no memory for it.
    pub(crate) fn absorb(&mut self, cx: &mut Context<'_>) -> Result<(), Status> {
        while self.end.is_none()
            && let Poll::Ready(next) = self.body.poll_data(cx)
        {
            self.reader.take().into_iter().for_each(Waker::wake);
            match next {
                None => self.end = Some(Ok(())),
                Some(Err(_)) => self.end = Some(Err(Reset)),
                Some(Ok(piece)) => self.absorbed.extend_from_slice(&piece),
            }
            self.charge.set(self.charge.bytes().max(self.absorbed.len() as u64));
            let account = self.charge.account();
            let is_flood = if self.is_exempt { self.activity.is_overrun() } else { account.is_flooding() };
            if is_flood && self.absorbed.len() > PIECE_BYTES {
                let status = self.activity.accounts.reject(account, Rejection::Memory);
                return Err(Status { code: Code::Unavailable, ..status });
            }
        }
        Ok(())
    }

    fn poll_piece(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, Reset>>> {
        let piece = if self.absorbed.is_empty() {
            self.absorbed = BytesMut::new();
            self.charge.set(0);
            match self.end.map_or_else(
                || self.body.poll_data(cx).map_err(|_| Reset),
                |end| Poll::Ready(end.err().map(Err)),
            ) {
                Poll::Ready(Some(Ok(piece))) => piece,
                other => {
                    self.reader = Some(cx.waker().clone());
                    return other;
                }
            }
        } else {
            self.absorbed.split_to(self.absorbed.len().min(PIECE_BYTES)).freeze()
        };
        // Fails only for more than was received.
        let _released = self.body.flow_control().release_capacity(piece.len());
        Poll::Ready(Some(Ok(piece)))
    }
}

/// As much as a DATA frame.
const PIECE_BYTES: usize = 16 << 10;

/// grpc-go appends what its decoder says, which for broken bytes is always this.
fn unmarshalling_failed() -> Status {
    let text = "grpc: failed to unmarshal the received message: proto: cannot parse invalid wire-format data";
    Status::new(Code::Internal, text)
}
