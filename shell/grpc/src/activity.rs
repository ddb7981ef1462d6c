//! The state that a connection shares with its RPCs and its meter: incomplete requests, unsent responses and
//! backpressure.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};
use std::time::Instant;

use admission::{Account, Charge, Incoming};
use bytes::{Buf, Bytes};
use net::{Code, Counters, Status};

use crate::accounts::Accounts;
use crate::backpressure::{Pace, wait_among};
use crate::connection::Limits;
use crate::frame::Frame;

/// The shared state of one connection's RPCs.
#[derive(Debug)]
pub(crate) struct Activity {
    /// RPCs in flight; see [`OpenCall`].
    pub(crate) calls: Cell<usize>,
    /// Set when headers or data of an RPC were written to the socket; a ping after that is never a strike.
    pub(crate) sent: Cell<bool>,
    /// Set by the first write whose response may hold values that exist nowhere else.
    pub(crate) has_written: Cell<bool>,
    /// How far long responses may run ahead of the client.
    pub(crate) pace: Pace,
    /// The most bytes that one incomplete request has held.
    pub(crate) largest_request: Cell<usize>,
    /// Bytes of requests that are not complete.
    partial_bytes: Cell<usize>,
    of_server: ServerBytes,
    /// Bytes of responses that wait for the client to take them.
    unsent_bytes: Cell<usize>,
    /// What the socket has taken of those responses. Their memory is freed only as a whole.
    written_bytes: Cell<usize>,
    /// The part of both that their producers have charged.
    prepaid_bytes: Cell<usize>,
    /// The total bytes that have been sent or discarded.
    taken_bytes: Cell<u64>,
    /// RPCs that wait for [`Activity::poll_room`].
    waiting_for_room: RefCell<Vec<Waker>>,
    pub(crate) accounts: Rc<Accounts>,
    /// Charges the unsent bytes to the latest user of the connection.
    charge: RefCell<Charge>,
    /// Charges the same user for the state that `h2` keeps for queued responses.
    calls_charge: RefCell<Charge>,
}

impl Activity {
    #[cfg(test)]
    pub(crate) fn new(limits: &Limits, counters: Arc<Counters>) -> Rc<Activity> {
        Self::with_accounts(limits, counters, Accounts::new(None, Rc::default(), false))
    }

    /// A connection without RPCs, of a server that counts the bytes of its incomplete requests in `counters`.
    pub(crate) fn with_accounts(
        limits: &Limits,
        counters: Arc<Counters>,
        accounts: Rc<Accounts>,
    ) -> Rc<Activity> {
        Rc::new(Activity {
            charge: RefCell::new(Charge::new(accounts.anonymous().clone(), 0)),
            calls_charge: RefCell::new(Charge::intake(accounts.anonymous().clone(), 0)),
            accounts,
            calls: Cell::new(0),
            sent: Cell::new(false),
            has_written: Cell::new(false),
            pace: Pace::default(),
            largest_request: Cell::new(0),
            partial_bytes: Cell::new(0),
            of_server: ServerBytes { counters, max: limits.partial_bytes_max },
            unsent_bytes: Cell::new(0),
            written_bytes: Cell::new(0),
            prepaid_bytes: Cell::new(0),
            taken_bytes: Cell::new(0),
            waiting_for_room: RefCell::default(),
        })
    }

    pub(crate) fn counters(&self) -> &Arc<Counters> {
        &self.of_server.counters
    }

    /// The account of the connection's latest user, or else of its certificate or address.
    pub(crate) fn account(&self) -> Rc<Account> {
        self.charge.borrow().account().clone()
    }

    /// The account of an RPC with these headers.
    pub(crate) fn account_for(&self, headers: &http::HeaderMap) -> Rc<Account> {
        let Some(account) = self.accounts.of_user(headers) else { return self.accounts.anonymous().clone() };
        let charge = &mut *self.charge.borrow_mut();
        if !Rc::ptr_eq(charge.account(), &account) {
            *charge = Charge::new(account.clone(), charge.bytes());
            self.calls_charge.replace_with(|calls| Charge::intake(account.clone(), calls.bytes()));
        }
        account
    }

    /// Whether the client has left many response bytes unread and has used up its memory.
    pub(crate) fn is_overrun(&self) -> bool {
        self.unsent_bytes.get() > BACKLOG_BYTES_MAX && self.charge.borrow().account().is_exhausted()
    }

    fn set_unsent(&self, bytes: usize) {
        self.unsent_bytes.set(bytes);
        let charge = &mut *self.charge.borrow_mut();
        let own = (bytes + self.written_bytes.get()).saturating_sub(self.prepaid_bytes.get());
        charge.set(charge.account().in_transit(own));
        self.calls_charge.borrow_mut().set((self.calls.get() * QUEUED_FRAME_BYTES) as u64);
    }

    /// Ready while the connection's unsent bytes are within `UNSENT_BYTES_MAX`, so that a handler may build another
    /// response.
    ///
    /// The socket must still be read meanwhile, because the client's window updates arrive there.
    pub(crate) fn poll_room(&self, cx: &Context<'_>) -> Poll<()> {
        if self.unsent_bytes.get() <= UNSENT_BYTES_MAX {
            return Poll::Ready(());
        }
        self.waiting_for_room.borrow_mut().push(cx.waker().clone());
        Poll::Pending
    }

    /// Whether so little waits for the client that the responses of streams may run ahead of it.
    fn is_relaxed(&self) -> bool {
        let unsent = self.unsent_bytes.get();
        unsent < AHEAD_BYTES_MIN
            || unsent <= UNSENT_BYTES_RESUME && self.charge.borrow().account().may_run_ahead()
    }

    fn left(&self, bytes: usize) {
        let before = self.unsent_bytes.get();
        let now = before - bytes;
        self.set_unsent(now);
        self.taken_bytes.update(|taken| taken + bytes as u64);
        if before > UNSENT_BYTES_RESUME && now <= UNSENT_BYTES_RESUME {
            self.waiting_for_room.take().into_iter().for_each(Waker::wake);
        }
    }
}

/// Counts an RPC as open while it exists or data of its response waits: a client may ping meanwhile.
#[derive(Debug)]
pub(crate) struct OpenCall(Rc<Activity>);

impl OpenCall {
    pub(crate) fn new(activity: Rc<Activity>) -> OpenCall {
        activity.calls.set(activity.calls.get() + 1);
        OpenCall(activity)
    }
}

impl Drop for OpenCall {
    fn drop(&mut self) {
        self.0.calls.set(self.0.calls.get() - 1);
        self.0.set_unsent(self.0.unsent_bytes.get());
    }
}

/// What one streaming RPC has produced and its client has not taken.
#[derive(Debug)]
pub(crate) struct Backlog {
    activity: Rc<Activity>,
    bytes: Cell<usize>,
    /// The total bytes that have been sent or discarded.
    taken_bytes: Cell<u64>,
    /// The tasks that wait in [`Backlog::poll_ready`].
    waiting: RefCell<Vec<Waker>>,
}

impl Backlog {
    /// An empty backlog.
    pub(crate) fn new(activity: Rc<Activity>) -> Rc<Backlog> {
        Rc::new(Backlog {
            activity,
            bytes: Cell::new(0),
            taken_bytes: Cell::new(0),
            waiting: RefCell::default(),
        })
    }

    pub(crate) fn activity(&self) -> &Activity {
        &self.activity
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.bytes.get() == 0
    }

    /// A counter that advances when the client reads from this RPC or, if this RPC has nothing unsent, from any on the
    /// connection.
    pub(crate) fn progress(&self) -> u64 {
        if self.is_empty() { self.activity.taken_bytes.get() } else { self.taken_bytes.get() }
    }

    /// Ready when this RPC has few unsent bytes, however many the connection's other RPCs have.
    pub(crate) fn poll_own_room(&self, cx: &Context<'_>) -> Poll<()> {
        if self.bytes.get() == 0 || self.bytes.get() < BACKLOG_BYTES_MAX && !self.activity.is_overrun() {
            return Poll::Ready(());
        }
        wait_among(&self.waiting, cx);
        Poll::Pending
    }

    /// Whether [`Backlog::poll_ready`] is ready.
    pub(crate) fn is_ready(&self) -> bool {
        let bytes = self.bytes.get();
        let is_taken = bytes == 0 || (bytes < BACKLOG_BYTES_MAX && self.activity.is_relaxed());
        is_taken && self.activity.unsent_bytes.get() <= UNSENT_BYTES_MAX
    }

    /// Ready when the next message should be built. While the connection has many unsent bytes, a stream may queue only
    /// one message, so that many unread streams do not block the others.
    pub(crate) fn poll_ready(&self, cx: &Context<'_>) -> Poll<()> {
        std::task::ready!(self.activity.poll_room(cx));
        if self.is_ready() {
            return Poll::Ready(());
        }
        wait_among(&self.waiting, cx);
        Poll::Pending
    }

    /// Ready when the next piece of a large response should be built: the previous one has been sent, and the client
    /// has so little left to read that a watch event would reach it soon. The second condition does not apply to a
    /// connection's only RPC.
    pub(crate) fn poll_turn(&self, cx: &Context<'_>) -> Poll<()> {
        std::task::ready!(self.activity.poll_room(cx));
        if self.bytes.get() > 0 {
            wait_among(&self.waiting, cx);
            return Poll::Pending;
        }
        if self.activity.calls.get() <= 1 {
            return Poll::Ready(());
        }
        self.activity.pace.poll_turn(cx, Instant::now())
    }

    fn left(&self, bytes: usize) {
        let before = self.bytes.get();
        let now = before - bytes;
        self.bytes.set(now);
        self.taken_bytes.update(|taken| taken + bytes as u64);
        let has_resumed = before >= BACKLOG_BYTES_RESUME && now < BACKLOG_BYTES_RESUME;
        if now == 0 || has_resumed {
            self.waiting.take().into_iter().for_each(Waker::wake);
        }
    }
}

/// Counts response bytes as unsent until they are written or this is dropped.
#[derive(Debug)]
pub(crate) struct Unsent {
    activity: Rc<Activity>,
    /// The RPC's backlog, if it is streaming.
    backlog: Option<Rc<Backlog>>,
    bytes: usize,
}

impl Unsent {
    pub(crate) fn new(activity: Rc<Activity>, bytes: usize) -> Unsent {
        activity.set_unsent(activity.unsent_bytes.get() + bytes);
        Unsent { activity, backlog: None, bytes }
    }

    /// Counts the bytes in the backlog of a streaming RPC too.
    pub(crate) fn of_stream(backlog: Rc<Backlog>, bytes: usize) -> Unsent {
        backlog.bytes.set(backlog.bytes.get() + bytes);
        let mut unsent = Unsent::new(backlog.activity.clone(), bytes);
        unsent.backlog = Some(backlog);
        unsent
    }

    fn left(&mut self, bytes: usize) {
        self.bytes -= bytes;
        self.activity.left(bytes);
        if let Some(backlog) = &self.backlog {
            backlog.left(bytes);
        }
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        self.left(self.bytes);
    }
}

/// Response data queued in `h2`, which drops it once it is written or its stream is reset.
#[derive(Debug)]
pub(crate) struct Outgoing {
    /// Not empty unless it is the last.
    piece: Bytes,
    next: std::vec::IntoIter<Bytes>,
    unsent: Unsent,
    written: usize,
    prepaid: usize,
    _call: OpenCall,
}

impl Outgoing {
    pub(crate) fn new(frame: Frame, call: OpenCall) -> Outgoing {
        let unsent = Unsent::new(call.0.clone(), frame.len());
        let (piece, next) = frame.into_pieces();
        Outgoing { piece, next: next.into_iter(), unsent, written: 0, prepaid: 0, _call: call }
    }

    /// What a streaming RPC sends next: `piece`, then `next`.
    pub(crate) fn of_stream(piece: Bytes, next: Vec<Bytes>, backlog: Rc<Backlog>) -> Outgoing {
        let call = OpenCall::new(backlog.activity.clone());
        let len = piece.len() + next.iter().map(Bytes::len).sum::<usize>();
        Outgoing {
            piece,
            next: next.into_iter(),
            unsent: Unsent::of_stream(backlog, len),
            written: 0,
            prepaid: 0,
            _call: call,
        }
    }

    /// As [`Outgoing::of_stream`], if its producer has charged `prepaid` of its bytes.
    pub(crate) fn prepaid(piece: Bytes, next: Vec<Bytes>, backlog: Rc<Backlog>, prepaid: usize) -> Outgoing {
        backlog.activity.prepaid_bytes.update(|bytes| bytes + prepaid);
        let mut data = Outgoing::of_stream(piece, next, backlog);
        data.prepaid = prepaid;
        data
    }
}

impl Buf for Outgoing {
    fn remaining(&self) -> usize {
        self.unsent.bytes
    }

    fn chunk(&self) -> &[u8] {
        &self.piece
    }

    fn advance(&mut self, count: usize) {
        let mut left = count;
        while left >= self.piece.len()
            && let Some(next) = self.next.next()
        {
            left -= self.piece.len();
            self.piece = next;
        }
        self.piece.advance(left);
        self.written += count;
        self.unsent.activity.written_bytes.update(|written| written + count);
        self.unsent.left(count);
    }
}

impl Drop for Outgoing {
    fn drop(&mut self) {
        // Dropping the fields afterwards updates the charge.
        self.unsent.activity.written_bytes.update(|written| written - self.written);
        self.unsent.activity.prepaid_bytes.update(|prepaid| prepaid - self.prepaid);
    }
}

/// Accounts for the memory of one incomplete request.
#[derive(Debug)]
pub struct Partial {
    activity: Rc<Activity>,
    bytes: usize,
    incoming: Incoming,
    was_rejected: bool,
}

impl Partial {
    /// Holds nothing yet.
    pub(crate) fn new(activity: Rc<Activity>) -> Partial {
        let account = activity.account();
        Partial::of(activity, account)
    }

    /// The same for the client of `account`.
    pub(crate) fn of(activity: Rc<Activity>, account: Rc<Account>) -> Partial {
        Partial { activity, bytes: 0, incoming: Incoming::new(account), was_rejected: false }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether the memory budget has rejected the request.
    pub fn was_rejected(&self) -> bool {
        self.was_rejected
    }

    /// Takes `bytes` from the client's share for a request that announces them. Many that arrive at once would otherwise
    /// all be received in part, and then rejected.
    pub(crate) fn expect(&mut self, bytes: usize) -> Result<(), Status> {
        // A small request is covered by its RPC's charge, and must pass even if the client's share is used up.
        if bytes <= SMALL_REQUEST_BYTES.max(self.incoming.bytes() as usize) {
            return Ok(());
        }
        let taken = self.incoming.try_set(bytes as u64);
        self.was_rejected = taken.is_err();
        taken.map_err(|rejection| self.activity.accounts.reject(self.incoming.account(), rejection))
    }

    /// Records that the request now holds `bytes`, which must not be less than before.
    ///
    /// # Errors
    /// RESOURCE_EXHAUSTED if that is too much for the connection, the client or the server.
    pub fn grow_to(&mut self, bytes: usize) -> Result<(), Status> {
        let more = bytes - self.bytes;
        let of_connection = self.activity.partial_bytes.get() + more;
        let refused = |whose: &str| {
            let text = format!("too many bytes of incomplete requests on this {whose}");
            Err(Status::new(Code::ResourceExhausted, text))
        };
        if of_connection > PARTIAL_BYTES_MAX {
            return refused("connection");
        }
        self.expect(bytes)?;
        if self.activity.of_server.take(more).is_err() {
            return refused("server");
        }
        self.activity.partial_bytes.set(of_connection);
        self.activity.largest_request.update(|largest| largest.max(bytes));
        self.bytes = bytes;
        Ok(())
    }
}

impl Drop for Partial {
    fn drop(&mut self) {
        let of_connection = &self.activity.partial_bytes;
        of_connection.set(of_connection.get() - self.bytes);
        self.activity.of_server.give_back(self.bytes);
    }
}

/// Bytes of incomplete requests on all connections of one server.
#[derive(Debug)]
struct ServerBytes {
    counters: Arc<Counters>,
    max: usize,
}

impl ServerBytes {
    fn take(&self, bytes: usize) -> Result<(), Full> {
        let before = self.counters.partial_bytes.fetch_add(bytes, Ordering::Relaxed);
        if before + bytes > self.max {
            self.give_back(bytes);
            return Err(Full);
        }
        Ok(())
    }

    fn give_back(&self, bytes: usize) {
        // Most requests arrive whole, and threads share the counter.
        if bytes > 0 {
            self.counters.partial_bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
    }
}

/// The server's limit on incomplete requests is reached.
struct Full;

/// Bytes of incomplete requests that one connection may hold: far above honest use, as whole requests do not count.
const PARTIAL_BYTES_MAX: usize = 256 << 20;
const SMALL_REQUEST_BYTES: usize = 4 << 10;
/// What `h2` keeps for a frame that waits.
const QUEUED_FRAME_BYTES: usize = 384;
/// The unsent response bytes of one connection above which its RPCs pause.
const UNSENT_BYTES_MAX: usize = 64 << 20;
/// Paused RPCs resume once the unsent bytes have fallen to this.
const UNSENT_BYTES_RESUME: usize = UNSENT_BYTES_MAX / 2;
/// Bytes of one streaming RPC that may wait for the client before the next message is made.
const BACKLOG_BYTES_MAX: usize = 256 << 10;
/// Unsent bytes of a connection below which its streams run ahead whatever their client holds.
const AHEAD_BYTES_MIN: usize = 32 << 10;
/// A stream's producer resumes once its backlog falls below this.
const BACKLOG_BYTES_RESUME: usize = BACKLOG_BYTES_MAX / 2;

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use bytes::BufMut;

    use super::*;

    #[test]
    fn incomplete_requests_of_a_connection_are_bounded_and_counted_once() {
        let counters = Arc::<Counters>::default();
        let activity = Activity::new(&Limits::default(), counters.clone());
        let held = || counters.partial_bytes.load(Ordering::Relaxed);
        let (mut first, mut second) = (Partial::new(activity.clone()), Partial::new(activity.clone()));
        first.grow_to(1000).unwrap();
        second.grow_to(PARTIAL_BYTES_MAX - 1000).unwrap();
        assert_eq!(held(), PARTIAL_BYTES_MAX);
        let error = first.grow_to(1001).unwrap_err();
        assert_eq!(error.message, "too many bytes of incomplete requests on this connection");
        assert_eq!(held(), PARTIAL_BYTES_MAX);
        drop(second);
        first.grow_to(2000).unwrap();
        assert_eq!((held(), activity.partial_bytes.get()), (2000, 2000));
        drop(first);
        assert_eq!((held(), activity.partial_bytes.get()), (0, 0));
    }

    #[test]
    fn connections_of_all_threads_together_never_hold_more_than_the_server_allows() {
        let counters = Arc::<Counters>::default();
        let held = AtomicUsize::new(0);
        let bytes = || ServerBytes { counters: counters.clone(), max: 1000 };
        std::thread::scope(|scope| {
            for size in [300, 400, 500, 999] {
                let (bytes, held) = (bytes(), &held);
                scope.spawn(move || {
                    for _ in 0..20_000 {
                        if bytes.take(size).is_ok() {
                            let others = held.fetch_add(size, Ordering::SeqCst);
                            assert!(others + size <= 1000, "{others} bytes and {size} more");
                            held.fetch_sub(size, Ordering::SeqCst);
                            bytes.give_back(size);
                        }
                    }
                });
            }
        });
        assert_eq!(counters.partial_bytes.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn call_is_open_until_its_data_has_left() {
        let activity = Activity::new(&Limits::default(), Arc::default());
        let call = OpenCall::new(activity.clone());
        let mut data = Outgoing::new(Frame::build(5, |out| out.put_slice(b"01234")).unwrap(), call);
        assert_eq!((activity.calls.get(), activity.unsent_bytes.get()), (1, 10));
        data.advance(4);
        assert_eq!((activity.calls.get(), activity.unsent_bytes.get()), (1, 6));
        drop(data);
        assert_eq!((activity.calls.get(), activity.unsent_bytes.get()), (0, 0));
    }

    #[test]
    fn answer_of_several_pieces_is_read_whole_in_any_steps() {
        let tail = vec![Bytes::from_static(b"shared"), Bytes::new(), Bytes::from_static(b"x")];
        let frame = Frame::of_parts(b"head", tail).unwrap();
        for step in 1..=17 {
            let activity = Activity::new(&Limits::default(), Arc::default());
            let mut data = Outgoing::new(frame.clone(), OpenCall::new(activity.clone()));
            let mut read = Vec::new();
            while data.has_remaining() {
                assert!(!data.chunk().is_empty());
                read.put((&mut data).take(step));
            }
            assert_eq!((&read[..], activity.unsent_bytes.get()), (&b"\0\0\0\0\x0bheadsharedx"[..], 0));
        }
    }

    #[test]
    fn stream_that_nobody_reads_waits_and_does_not_stop_another() {
        let activity = Activity::new(&Limits::default(), Arc::default());
        let is_ready = |backlog: &Backlog| backlog.poll_ready(&Context::from_waker(Waker::noop())).is_ready();
        let (first, second) = (Backlog::new(activity.clone()), Backlog::new(activity.clone()));
        let mut held = Unsent::of_stream(first.clone(), BACKLOG_BYTES_MAX - 1);
        assert!(is_ready(&first));
        let more = Unsent::of_stream(first.clone(), 1);
        assert!(!is_ready(&first) && is_ready(&second));
        held.left(BACKLOG_BYTES_MAX - 1);
        drop(more);
        // With much on the connection each gets ahead by one message.
        let others = Unsent::new(activity.clone(), UNSENT_BYTES_RESUME + 1);
        assert!(is_ready(&first) && is_ready(&second));
        let _one = Unsent::of_stream(first.clone(), 1);
        assert!(!is_ready(&first) && is_ready(&second));
        drop(others);
        assert!(is_ready(&first));
    }
}
