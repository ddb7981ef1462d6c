//! The socket as `h2` sees it: writes are buffered, and reads are metered.
//!
//! `h2` flushes after every few frames. Here a flush does nothing, and the driver writes all output at the end of its
//! poll, so a batch of responses takes one system call. The connections of a thread reuse the buffer, and an idle
//! connection holds none.
//!
//! If a client sends requests but reads no responses, the server stops reading too: after a number of frames
//! ([`Meter::is_read_enough`]), `h2` gets no more input until their output has been written.

use std::cell::{Cell, RefCell};
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

use crate::activity::Activity;
use crate::authority::HeaderRewriter;
use crate::bdp_ack::BdpAck;
use crate::meter::{Meter, Violation};
use crate::scanner::kind;
use crate::turns::Uploads;

/// One connection's socket, shared by `h2` and the connection's driver.
pub(crate) struct Wire<IO> {
    state: Rc<RefCell<State<IO>>>,
}

struct State<IO> {
    io: IO,
    /// The part of the preface, consumed by protocol detection, that is still to be replayed to `h2`.
    preface_left: &'static [u8],
    names: HeaderRewriter,
    gathered: Vec<u8>,
    /// How much of `gathered` is written.
    written: usize,
    /// An encrypted stream may keep what was written until it is flushed.
    is_flushed: bool,
    /// The last write of `h2` had to wait: it has more output, and may be in the middle of a frame.
    is_refused: bool,
    /// Bytes the socket has taken.
    taken_bytes: u64,
    /// How many of them in this turn of the driver.
    turn_bytes: usize,
    uploads: Uploads,
    bdp_ack: BdpAck,
    /// Exists while an ACK is delayed.
    ack_timer: Option<Pin<Box<Sleep>>>,
    meter: Meter,
    activity: Rc<Activity>,
    last_sign: Instant,
    /// `h2` has finished, and waits only for its output to leave.
    is_closing: bool,
}

impl<IO> Wire<IO> {
    /// Wraps `io`, whose first bytes were `preface`.
    pub(crate) fn new(io: IO, preface: &'static [u8], meter: Meter, activity: Rc<Activity>) -> Wire<IO> {
        let state = State {
            io,
            preface_left: preface,
            names: HeaderRewriter::default(),
            gathered: Vec::new(),
            written: 0,
            is_flushed: true,
            is_refused: false,
            taken_bytes: 0,
            turn_bytes: 0,
            uploads: Uploads::default(),
            bdp_ack: BdpAck::default(),
            ack_timer: None,
            meter,
            activity,
            last_sign: Instant::now(),
            is_closing: false,
        };
        Wire { state: Rc::new(RefCell::new(state)) }
    }

    /// See [`OddNames::escape_paths`].
    pub(crate) fn escape_paths(&self) {
        self.state.borrow_mut().names.escape_paths();
    }

    /// The client's last activity: when it sent bytes, or accepted bytes while the server's reading was paused.
    pub(crate) fn last_sign(&self) -> Instant {
        self.state.borrow().last_sign
    }

    /// The bytes written so far, if output is blocked by the socket or by pacing; otherwise `None`.
    pub(crate) fn stuck_at(&self) -> Option<u64> {
        let state = self.state.borrow();
        let is_stuck = state.has_unwritten() || state.activity.pace.is_waited_for();
        is_stuck.then_some(state.taken_bytes)
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.state.borrow().is_closing
    }

    /// See [`Meter::take_frames_read`].
    pub(crate) fn take_frames_read(&self) -> u64 {
        self.state.borrow_mut().meter.take_frames_read()
    }

    /// The client's first violation of the meter's limits, if any.
    pub(crate) fn violation(&self) -> Option<Violation> {
        self.state.borrow().meter.violation()
    }

    /// Whether `h2` must be polled again, because the output that blocked it has been written. Call this once `h2` is
    /// idle and [`Wire::poll_write_gathered`] has been tried.
    pub(crate) fn needs_repoll(&self) -> bool {
        let state = &mut *self.state.borrow_mut();
        state.turn_bytes = 0;
        if state.has_unwritten() {
            // The socket wakes the driver.
            return false;
        }
        if state.is_refused {
            return true;
        }
        let is_paused = state.meter.is_read_enough();
        state.meter.output_left();
        is_paused
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin> Wire<IO> {
    /// Writes what was gathered; pending while the socket takes no more.
    pub(crate) fn poll_write_gathered(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.state.borrow_mut().poll_write_gathered(cx)
    }

    /// Closes the connection for `violation`. Sends GOAWAY if `h2` is between frames.
    pub(crate) async fn refuse(&self, violation: Violation) {
        self.state.borrow_mut().say_go_away(violation);
        let farewell = std::future::poll_fn(|cx| {
            ready!(self.poll_write_gathered(cx))?;
            Pin::new(&mut self.state.borrow_mut().io).poll_shutdown(cx)
        });
        let closing = async {
            farewell.await?;
            self.discard_input().await
        };
        // Whether the client listened or not, the connection is over.
        let _ended = tokio::time::timeout(LINGER, closing).await;
    }

    /// Gives the client a moment to close first, after the last GOAWAY.
    pub(crate) async fn linger(&self) {
        let _ended = tokio::time::timeout(LINGER, self.discard_input()).await;
    }

    /// Input that meets a closed socket resets the connection. The client could then lose the GOAWAY, which tells it
    /// which requests are safe to send again.
    async fn discard_input(&self) -> io::Result<()> {
        let mut left = LINGER_BYTES_MAX;
        while left > 0 {
            let read = std::future::poll_fn(|cx| self.state.borrow_mut().poll_discard(cx)).await?;
            left = if read == 0 { 0 } else { left.saturating_sub(read) };
        }
        Ok(())
    }
}

impl<IO> Clone for Wire<IO> {
    fn clone(&self) -> Self {
        Wire { state: self.state.clone() }
    }
}

impl<IO> State<IO> {
    /// Whether any output is not yet written or flushed.
    fn has_unwritten(&self) -> bool {
        self.written < self.gathered.len() || !self.is_flushed
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin> State<IO> {
    /// Lets [`BdpAck`] edit output of which nothing is written yet.
    fn delay_bdp_ack(&mut self, cx: &mut Context<'_>) {
        let is_due = self.ack_timer.as_ref().is_some_and(|timer| timer.is_elapsed());
        if (self.gathered.is_empty() && !is_due) || self.written > 0 || !self.meter.has_written_whole_frames()
        {
            return;
        }
        self.bdp_ack.edit(&mut self.gathered, self.taken_bytes, Instant::now());
        match self.bdp_ack.deadline() {
            None => self.ack_timer = None,
            Some(deadline) if self.ack_timer.is_none() => {
                let timer = self.ack_timer.insert(Box::pin(tokio::time::sleep_until(deadline.into())));
                // Polled only once, so it has to register even if the task's budget is used up.
                if Pin::new(&mut tokio::task::unconstrained(timer)).poll(cx).is_ready() {
                    cx.waker().wake_by_ref();
                }
            }
            Some(_) => {}
        }
    }

    fn poll_write_gathered(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.delay_bdp_ack(cx);
        while self.written < self.gathered.len() {
            let count = ready!(Pin::new(&mut self.io).poll_write(cx, &self.gathered[self.written..]))?;
            if count == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            let taken = &self.gathered[self.written..self.written + count];
            let now = Instant::now();
            self.meter.observe_written(taken, now, &self.activity);
            self.is_flushed = false;
            self.written += count;
            self.taken_bytes += count as u64;
            self.turn_bytes += count;
            if self.meter.is_read_enough() {
                self.last_sign = now;
            }
        }
        if self.gathered.capacity() > 0 {
            self.written = 0;
            give_back(std::mem::take(&mut self.gathered));
        }
        if !self.is_flushed {
            ready!(Pin::new(&mut self.io).poll_flush(cx))?;
            self.is_flushed = true;
        }
        Poll::Ready(Ok(()))
    }

    /// Ready with the number of bytes that may be gathered.
    fn poll_room(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        // What the sockets no longer take must not pile up here or in TLS instead.
        let is_tight = self.activity.accounts.anonymous().budget().are_sockets_full();
        let is_full = if is_tight {
            self.gathered.len() >= TIGHT_GATHERED_MAX || !self.is_flushed
        } else {
            self.gathered.len() - self.written >= GATHERED_MAX
        };
        if is_full {
            self.is_refused = true;
            if self.turn_bytes >= TURN_BYTES_MAX {
                // Small responses to other RPCs, and other connections, come first.
                return Poll::Pending;
            }
            ready!(self.poll_write_gathered(cx))?;
        }
        self.is_refused = false;
        if self.written >= GATHERED_MAX {
            self.gathered.drain(..self.written);
            self.written = 0;
        }
        if self.gathered.capacity() == 0 {
            self.gathered = SPARE.take();
        }
        if is_tight {
            self.gathered.shrink_to(TIGHT_GATHERED_MAX);
            return Poll::Ready(Ok(TIGHT_GATHERED_MAX - self.gathered.len()));
        }
        // A client may allow frames of megabytes.
        Poll::Ready(Ok(2 * GATHERED_MAX))
    }

    /// Reads through `HeaderRewriter`, which rewrites headers before `h2` sees them.
    fn poll_read_checked(&mut self, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut is_at_end = false;
        while !self.names.has_some() && !is_at_end {
            let mut bytes = [0; 4096];
            let mut read = ReadBuf::new(&mut bytes);
            ready!(Pin::new(&mut self.io).poll_read(cx, &mut read))?;
            is_at_end = read.filled().is_empty();
            self.names.take(read.filled());
        }
        self.names.give(buffer.remaining(), |bytes| buffer.put_slice(bytes));
        Poll::Ready(Ok(()))
    }

    fn poll_discard(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let mut discarded = [0; 4096];
        let mut buffer = ReadBuf::new(&mut discarded);
        ready!(Pin::new(&mut self.io).poll_read(cx, &mut buffer))?;
        Poll::Ready(Ok(buffer.filled().len()))
    }

    fn say_go_away(&mut self, violation: Violation) {
        if self.is_refused {
            return;
        }
        let debug_data = violation.debug_data();
        let length = u32::try_from(8 + debug_data.len()).expect("the words are short").to_be_bytes();
        self.gathered.extend_from_slice(&length[1..]);
        self.gathered.extend_from_slice(&[kind::GO_AWAY, 0, 0, 0, 0, 0]);
        self.gathered.extend_from_slice(&self.meter.stream_id_max().to_be_bytes());
        self.gathered.extend_from_slice(&ENHANCE_YOUR_CALM.to_be_bytes());
        self.gathered.extend_from_slice(debug_data);
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin> AsyncRead for Wire<IO> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let state = &mut *self.state.borrow_mut();
        if !state.preface_left.is_empty() {
            let (now, later) = state.preface_left.split_at(state.preface_left.len().min(buffer.remaining()));
            buffer.put_slice(now);
            state.preface_left = later;
            return Poll::Ready(Ok(()));
        }
        if state.meter.is_read_enough() {
            // The driver polls `h2` again once the output has left.
            return Poll::Pending;
        }
        ready!(state.uploads.poll_turn(cx));
        let start = buffer.filled().len();
        if state.names.is_done() {
            ready!(Pin::new(&mut state.io).poll_read(cx, buffer))?;
        } else {
            ready!(state.poll_read_checked(cx, buffer))?;
        }
        let read = &buffer.filled()[start..];
        if !read.is_empty() {
            state.last_sign = Instant::now();
            state.uploads.count(read.len(), &state.activity);
            state.meter.observe_read(read, state.last_sign, &state.activity);
        }
        Poll::Ready(Ok(()))
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Wire<IO> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let state = &mut *self.state.borrow_mut();
        let (room, mut taken) = (ready!(state.poll_room(cx))?, 0);
        for slice in slices {
            let part = &slice[..slice.len().min(room - taken)];
            state.gathered.extend_from_slice(part);
            taken += part.len();
        }
        Poll::Ready(Ok(taken))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        // The driver writes at the end of its poll.
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.state.borrow_mut().is_closing = true;
        let state = &mut *self.state.borrow_mut();
        ready!(state.poll_write_gathered(cx))?;
        Pin::new(&mut state.io).poll_shutdown(cx)
    }
}

/// Keeps an emptied buffer for the next connection of this thread that writes.
fn give_back(mut buffer: Vec<u8>) {
    if buffer.capacity() <= SPARE_BYTES_MAX {
        buffer.clear();
        SPARE.set(buffer);
    }
}

thread_local! {
    static SPARE: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Gathered bytes at which `h2` is asked to wait for the socket.
const GATHERED_MAX: usize = 64 * 1024;
/// The same while socket buffers have used up their part of the memory budget.
const TIGHT_GATHERED_MAX: usize = 16 * 1024;
/// Written bytes after which `h2` has to wait for its next turn, however much the socket takes.
const TURN_BYTES_MAX: usize = 256 * 1024;
/// A larger buffer is freed rather than kept.
const SPARE_BYTES_MAX: usize = 256 * 1024;
/// How long, and for how many bytes, input is discarded before the connection is closed.
const LINGER: std::time::Duration = std::time::Duration::from_secs(1);
const LINGER_BYTES_MAX: usize = 1024 * 1024;
/// Source: RFC 9113, section 7.
const ENHANCE_YOUR_CALM: u32 = 0xb;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connection::Limits;
    use crate::meter::PingPolicy;
    use std::sync::Arc;
    use std::task::Waker;

    #[test]
    fn a_machine_with_much_to_say_waits_for_its_next_turn() {
        let activity = Activity::new(&Limits::default(), Arc::default());
        let meter = Meter::new(PingPolicy { interval_min: None }, Instant::now());
        // This socket takes everything.
        let io = tokio::io::join(tokio::io::empty(), tokio::io::sink());
        let mut wire = Wire::new(io, b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", meter, activity);
        let cx = &mut Context::from_waker(Waker::noop());
        let frame = [&[0, 0x40, 0, kind::DATA, 0, 0, 0, 0, 1][..], &[0; 0x4000]].concat();
        for _ in 0..3 {
            let mut said = 0;
            while Pin::new(&mut wire).poll_write(cx, &frame).map(Result::unwrap).is_ready() {
                said += frame.len();
            }
            assert!((TURN_BYTES_MAX..2 * TURN_BYTES_MAX).contains(&said), "{said} bytes in a turn");
            assert!(wire.poll_write_gathered(cx).is_ready());
            assert!(wire.needs_repoll(), "nobody else would wake the driver");
        }
    }

    /// Takes everything, and has nothing of it leave until it is flushed twice.
    #[derive(Default)]
    struct Hoarder {
        flushes: u32,
    }

    impl AsyncRead for Hoarder {
        fn poll_read(self: Pin<&mut Self>, _: &mut Context<'_>, _: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
            Poll::Pending
        }
    }

    impl AsyncWrite for Hoarder {
        fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
            Poll::Ready(Ok(bytes.len()))
        }

        fn poll_flush(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            self.flushes += 1;
            if self.flushes < 2 { Poll::Pending } else { Poll::Ready(Ok(())) }
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    #[test]
    fn what_an_encrypted_stream_keeps_is_not_sent_yet() {
        let activity = Activity::new(&Limits::default(), Arc::default());
        let meter = Meter::new(PingPolicy { interval_min: None }, Instant::now());
        let mut wire = Wire::new(Hoarder::default(), b"", meter, activity);
        let cx = &mut Context::from_waker(Waker::noop());
        assert!(Pin::new(&mut wire).poll_write(cx, b"an answer").is_ready());
        assert!(wire.poll_write_gathered(cx).is_pending());
        assert!(wire.stuck_at().is_some() && !wire.needs_repoll());
        assert!(wire.poll_write_gathered(cx).is_ready());
        assert_eq!(wire.stuck_at(), None);
    }
}
