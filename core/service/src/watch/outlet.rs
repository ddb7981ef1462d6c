//! Where the messages of one stream go, and what waits for its task.

use super::Responses;
use super::loans::{Borrower, Loans};
use super::long::LongEvents;
use crate::Error;
use crate::api::{ApiError, Header};
use crate::overload::WatcherMemory;
use admission::Account;
use mvcc::watch::{Batch, Content, Message, Room, StreamId};
use proto::etcdserverpb::{ResponseHeader, WatchResponse};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;
use stdx::Instant;

/// Invariant: nothing of a watcher is sent after its cancellation, and nothing of a stream after its failure.
pub(super) struct Outlet<R> {
    /// `None` if a handler on this thread reads the stream.
    client: Option<Client<R>>,
    /// Messages that the handler has not read, or that a failpoint delays by the given time.
    pub queue: RefCell<VecDeque<(Duration, Message)>>,
    /// The hub sends nothing until it is resumed.
    pub is_full: Cell<bool>,
    /// The last round of delivery in which it got a message.
    pub round: Cell<u64>,
    /// Why the stream must end.
    failure: RefCell<Option<Error>>,
    /// The waker of the stream's task.
    waker: Cell<Option<Waker>>,
}

pub(super) struct Client<R> {
    pub responses: R,
    pub memory: RefCell<WatcherMemory>,
    pub borrower: Borrower,
    /// A large revision, which the stream's task sends.
    pub long: RefCell<Option<Box<LongEvents>>>,
    /// The watcher whose large revision is being sent, until it is cancelled.
    pub sending: Cell<Option<i64>>,
    /// When it last requested progress.
    pub asked_at: Cell<Option<Instant>>,
}

impl<R: Responses> Outlet<R> {
    pub fn to_client(responses: R, account: &Rc<Account>) -> Self {
        let (memory, borrower) = (WatcherMemory::new(account).into(), Borrower::new(account));
        let client = Client {
            responses,
            memory,
            borrower,
            long: RefCell::default(),
            sending: Cell::default(),
            asked_at: Cell::default(),
        };
        Self { client: Some(client), ..Self::to_handler() }
    }

    pub fn to_handler() -> Self {
        Self {
            client: None,
            queue: RefCell::default(),
            is_full: Cell::default(),
            round: Cell::default(),
            failure: RefCell::default(),
            waker: Cell::default(),
        }
    }

    pub fn client(&self) -> Option<&Client<R>> {
        self.client.as_ref()
    }

    /// See [`mvcc::watch::Lender`]. A handler holds only a few messages, and is not charged.
    pub fn borrow_batch(&self, loans: &mut Loans, batch: &Arc<Batch>) -> Option<Arc<Batch>> {
        let Some(client) = &self.client else { return Some(batch.clone()) };
        let loan = loans.lend(&client.borrower, batch);
        if loan.is_none() {
            self.is_full.set(true);
            self.wake();
        }
        loan
    }

    /// Takes a message from the hub.
    #[inline]
    pub fn take(&self, batch: &mut R::Batch, stream: StreamId, message: Message, header: Header) -> Room {
        let delay = self.client.as_ref().and_then(|client| client.responses.delay());
        let is_full = if self.client.is_some() && delay.is_none() && self.queue.borrow().is_empty() {
            !self.send(batch, stream, message, header)
        } else {
            let mut queue = self.queue.borrow_mut();
            queue.push_back((delay.unwrap_or_default(), message));
            self.client.is_some() || queue.len() >= HANDLER_MESSAGES_MAX
        };
        self.is_full.set(is_full);
        if is_full || self.client.is_none() {
            self.wake();
        }
        if is_full { Room::Full } else { Room::Left }
    }

    /// Sends a message to the client; returns whether it has room for another.
    #[inline]
    pub fn send(&self, batch: &mut R::Batch, stream: StreamId, message: Message, header: Header) -> bool {
        let Client { responses, long, borrower, .. } =
            self.client.as_ref().expect("a handler reads its queue");
        // The client resumes after the last event that it got, so nothing may follow a dropped message.
        if self.failure.borrow().is_some() {
            return false;
        }
        if !matches!(message.content, Content::Events { .. }) {
            borrower.return_credit();
        }
        if let Content::LongEvents { events, takes_fragments } = message.content {
            let (watch_id, header) = (message.watch_id, header.at(message.revision));
            let next = LongEvents { watch_id, header, reader: events.reader, takes_fragments };
            assert!(long.replace(Some(Box::new(next))).is_none(), "a full stream gets no message");
            return false;
        }
        responses.send_message(batch, stream, message, header);
        responses.is_ready()
    }

    /// Ends a watcher that the hub has removed because it lost its permission.
    pub fn revoke(&self, watch_id: i64, error: ApiError, header: ResponseHeader) {
        self.forget(watch_id);
        let Some(client) = &self.client else { return self.fail(error.into()) };
        let (header, cancel_reason) = (Some(header), crate::api::watch::denied(error.code, error.text));
        client.responses.send(WatchResponse {
            header,
            watch_id,
            canceled: true,
            cancel_reason,
            ..Default::default()
        });
    }

    /// Ends the stream, whose token is no longer good. The hub has removed these watchers.
    pub fn end_login(&self, watch_ids: &[i64]) {
        watch_ids.iter().for_each(|watch_id| self.forget(*watch_id));
        self.fail(super::authorized::login_ended());
    }

    /// Drops the unsent messages and the memory of a watcher that the hub has removed.
    pub fn forget(&self, watch_id: i64) {
        self.queue.borrow_mut().retain(|(_, message)| message.watch_id != watch_id);
        if let Some(Client { memory, borrower, long, sending, .. }) = &self.client {
            borrower.return_credit();
            long.borrow_mut().take_if(|long| long.watch_id == watch_id);
            sending.update(|sending| sending.filter(|id| *id != watch_id));
            memory.borrow_mut().cancelled(watch_id);
        }
    }

    pub fn fail(&self, error: Error) {
        self.failure.replace(Some(error));
        self.wake();
    }

    pub fn check(&self) -> Result<(), Error> {
        self.failure.borrow().clone().map_or(Ok(()), Err)
    }

    /// Ready when the stream has failed, or its client was full and has room and memory again. A handler is woken by each message.
    pub fn poll_room(&self, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.check()?;
        self.waker.set(Some(cx.waker().clone()));
        match &self.client {
            Some(client) if self.is_full.get() => {
                ready!(client.responses.poll_ready(cx));
                client.borrower.poll_credit(cx).map(Ok)
            }
            _ => Poll::Pending,
        }
    }

    fn wake(&self) {
        self.waker.take().into_iter().for_each(Waker::wake);
    }
}

/// Messages that a handler may leave unread.
const HANDLER_MESSAGES_MAX: usize = 16;
