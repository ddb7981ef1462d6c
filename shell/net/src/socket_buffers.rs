//! Counts and bounds the kernel's buffers of an accepted socket (contract C29).
//!
//! Writes add to an estimate, and a timer measures the socket while it may hold anything. The kernel sizes the buffers as
//! usual until those of all sockets fill their part of the budget. From then on, a socket's unsent bytes cannot grow beyond
//! one segment. Bytes in flight are never limited, since that would limit throughput.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::os::fd::AsFd as _;
use std::pin::{Pin, pin};
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use admission::{Account, BlockedOutput, Rejection, SocketCharge};
use os::socket::Queues;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

use crate::stream::{SEGMENT_BYTES, Stream};

/// The buffers of a connection's socket. The default is for a connection without a socket.
#[derive(Clone, Debug, Default)]
pub struct SocketBuffers(Weak<RefCell<Socket>>);

impl SocketBuffers {
    /// Runs `serving`, which owns the connection, and charges the buffers to the present `account` until they are empty.
    /// A socket that cannot be measured is left alone.
    ///
    /// # Errors
    /// The connection was closed, because its client has no memory for the requests that it has sent ahead.
    pub async fn charge_during(
        &self,
        account: impl Fn() -> Rc<Account>,
        serving: impl Future<Output = ()>,
    ) -> Result<(), Rejection> {
        let Some(socket) = self.0.upgrade().filter(|_| account().budget().bytes().is_some()) else {
            serving.await;
            return Ok(());
        };
        socket.borrow_mut().charge = Some(SocketCharge::new(&account()));
        {
            let (mut serving, mut timer, mut blocked) = (pin!(serving), None, None);
            poll_fn(|cx| {
                if serving.as_mut().poll(cx).is_ready() {
                    return Poll::Ready(Ok(()));
                }
                let socket = &mut *socket.borrow_mut();
                if socket.is_blocked != blocked.is_some() {
                    // Buffers grow by doubling, and TLS keeps a copy.
                    let blocked_bytes = BLOCKED_BYTES_MAX.min(2 * socket.offered_bytes);
                    blocked = socket.is_blocked.then(|| BlockedOutput::new(&account(), blocked_bytes));
                }
                socket.poll_checks(cx, &mut timer).map(Err)
            })
            .await?;
        }
        linger(&socket).await;
        Ok(())
    }
}

/// Keeps a finished connection's socket until its output has left. Once closed, it would keep that memory uncounted.
async fn linger(socket: &RefCell<Socket>) {
    let (mut pause, mut progress_at) = (CHECK_INTERVAL_MIN, Instant::now());
    while socket.borrow().is_charged() && progress_at.elapsed() < LINGER_TIMEOUT {
        {
            let socket = &mut *socket.borrow_mut();
            // Closing a socket with unread input resets the connection, which frees everything.
            if socket.measure().input_bytes > 0 || !socket.is_charged() {
                return;
            }
            if std::mem::take(&mut socket.has_drained) {
                progress_at = Instant::now();
            }
            // The client sees the same as after a close.
            let _client_is_gone = rustix::net::shutdown(&socket.stream, rustix::net::Shutdown::Both);
        }
        sleep(pause).await;
        pause = CHECK_INTERVAL_MAX.min(2 * pause);
    }
}

/// The bytes of an accepted socket.
pub(crate) struct SocketIo(Rc<RefCell<Socket>>);

impl SocketIo {
    pub fn new(stream: Stream) -> Self {
        Self(Rc::new(RefCell::new(Socket {
            stream,
            charge: None,
            output_bytes: 0,
            unmeasured_bytes: 0,
            input_bytes: 0,
            offered_bytes: 0,
            unsent_limit: None,
            is_blocked: false,
            has_drained: false,
            has_read: false,
            has_reader: false,
            waker: None,
        })))
    }

    pub fn buffers(&self) -> SocketBuffers {
        SocketBuffers(Rc::downgrade(&self.0))
    }
}

struct Socket {
    stream: Stream,
    /// The sum of the next three fields; absent if the socket is not counted.
    charge: Option<SocketCharge>,
    /// As last measured.
    output_bytes: u64,
    /// Written since then.
    unmeasured_bytes: u64,
    /// Input of which nothing was read between the last two checks. Input that is being read counts as requests.
    input_bytes: u64,
    /// The largest write since the socket last took a whole one, which tells the size of the writer's buffer.
    offered_bytes: u64,
    unsent_limit: Option<u64>,
    /// Whether the last write had to wait for that limit.
    is_blocked: bool,
    /// Whether a measurement since the last write has found less output.
    has_drained: bool,
    /// Whether anything was read since the last check.
    has_read: bool,
    /// Whether the last read had to wait. Its waker must not be replaced.
    has_reader: bool,
    /// Starts the checks, in case another task writes.
    waker: Option<Waker>,
}

impl Socket {
    fn is_charged(&self) -> bool {
        self.charge.as_ref().is_some_and(|charge| charge.bytes() > 0)
    }

    fn recharge(&mut self) {
        if let Some(charge) = &mut self.charge {
            charge.set(self.output_bytes + self.unmeasured_bytes + self.input_bytes);
        }
    }

    fn measure(&mut self) -> Queues {
        let queues = os::socket::queues(self.stream.as_fd());
        self.charge.take_if(|_| queues.is_none());
        let queues = queues.unwrap_or_default();
        self.has_drained |= queues.output_bytes < self.output_bytes + self.unmeasured_bytes;
        (self.output_bytes, self.unmeasured_bytes) = (queues.output_bytes, 0);
        self.input_bytes = self.input_bytes.min(queues.input_bytes);
        self.recharge();
        queues
    }

    /// Takes no system call: the runtime knows.
    fn has_input(&self, cx: &mut Context<'_>) -> bool {
        if self.has_reader {
            self.stream.try_io(Interest::READABLE, || Ok(())).is_ok()
        } else {
            self.stream.poll_read_ready(cx).is_ready()
        }
    }

    /// Measures the socket while it may hold anything, less often while nothing changes. Ready when it must be closed.
    fn poll_checks(
        &mut self,
        cx: &mut Context<'_>,
        timer: &mut Option<(Duration, Pin<Box<Sleep>>)>,
    ) -> Poll<Rejection> {
        let mut pause = CHECK_INTERVAL_MIN;
        loop {
            if timer.is_none() {
                if !(self.is_charged() || self.charge.is_some() && self.has_input(cx)) {
                    self.waker.get_or_insert_with(|| cx.waker().clone());
                    return Poll::Pending;
                }
                self.has_read = false;
            }
            let (paused, due) = timer.get_or_insert_with(|| (pause, Box::pin(sleep(pause))));
            ready!(due.as_mut().poll(cx));
            let input_bytes = self.measure().input_bytes;
            if !self.has_read && input_bytes == self.input_bytes {
                pause = CHECK_INTERVAL_MAX.min(2 * *paused);
            }
            *timer = None;
            self.input_bytes = if self.has_read { 0 } else { input_bytes };
            self.recharge();
            if self.charge.as_ref().is_some_and(|charge| charge.must_drop_input(self.input_bytes)) {
                return Poll::Ready(Rejection::Memory);
            }
        }
    }

    fn are_sockets_full(&self) -> bool {
        self.charge.as_ref().is_some_and(|charge| charge.budget().are_sockets_full())
    }

    /// Sets or lifts the limit on unsent bytes, before a write of `bytes`.
    fn adjust_limit(&mut self, bytes: u64) {
        let needs_limit = |it: &Self| {
            (it.unsent_limit.is_some() || it.output_bytes + it.unmeasured_bytes + bytes > SEGMENT_BYTES)
                && it.are_sockets_full()
        };
        let is_stale = self.unmeasured_bytes >= UNMEASURED_BYTES_MAX
            || self.unmeasured_bytes + bytes > SEGMENT_BYTES && needs_limit(self);
        if is_stale && self.charge.is_some() {
            self.measure();
        }
        // A long queue shrinks gradually. If it had to empty first, a slow reader would seem to have stalled.
        let lowest =
            self.output_bytes.saturating_sub(SEGMENT_BYTES).min(self.unsent_limit.unwrap_or(u64::MAX));
        let limit = needs_limit(self).then_some(lowest);
        if limit != self.unsent_limit && self.stream.limit_unsent(limit).is_ok() {
            self.unsent_limit = limit;
        }
    }

    fn poll_send(&mut self, cx: &mut Context<'_>, slices: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        match (self.unsent_limit, slices) {
            (None, [bytes]) => return self.stream.io().poll_write(cx, bytes),
            (None, _) => return self.stream.io().poll_write_vectored(cx, slices),
            (Some(_), _) => {}
        }
        // The kernel reports room only when half of the queue is gone, which write timeouts may not wait for.
        let mut may_have_room = self.is_blocked && self.has_drained;
        loop {
            let sent = if std::mem::take(&mut may_have_room) {
                self.stream.send_segment(slices)
            } else {
                ready!(self.stream.poll_write_ready(cx))?;
                self.stream.try_io(Interest::WRITABLE, || self.stream.send_segment(slices))
            };
            if !sent.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
                return Poll::Ready(sent);
            }
        }
    }
}

impl AsyncRead for SocketIo {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let socket = &mut *self.0.borrow_mut();
        let before = buffer.filled().len();
        let read = socket.stream.io().poll_read(cx, buffer);
        socket.has_reader = read.is_pending();
        socket.has_read |= buffer.filled().len() > before;
        read
    }
}

impl AsyncWrite for SocketIo {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let socket = &mut *self.0.borrow_mut();
        let bytes = slices.iter().map(|slice| slice.len() as u64).sum();
        socket.offered_bytes = socket.offered_bytes.max(bytes);
        // A blocked socket keeps its limit, so that free room goes to clients that read.
        if !socket.is_blocked {
            socket.adjust_limit(bytes);
        }
        let sent = socket.poll_send(cx, slices);
        socket.is_blocked = sent.is_pending() && socket.unsent_limit.is_some();
        socket.has_drained = false;
        if let Poll::Ready(Ok(count)) = sent {
            if count as u64 == bytes {
                socket.offered_bytes = 0;
            }
            socket.unmeasured_bytes += count as u64;
            socket.recharge();
            if socket.is_charged() {
                socket.waker.take().into_iter().for_each(Waker::wake);
            }
        }
        sent
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.borrow_mut().stream.io().poll_shutdown(cx)
    }
}

/// The most by which the estimate exceeds the queue, apart from the last write.
const UNMEASURED_BYTES_MAX: u64 = 256 << 10;
/// The writer of a larger buffer has reserved it.
const BLOCKED_BYTES_MAX: u64 = 256 << 10;
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(50);
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// For how long a finished connection is kept without progress. Linux gives up a closed socket after about as long.
const LINGER_TIMEOUT: Duration = Duration::from_secs(120);

#[cfg(test)]
mod tests;
