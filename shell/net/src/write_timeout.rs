//! A write timeout on the socket.
//!
//! A timeout inside an HTTP body cannot do this job: hyper stops polling the body while the socket is full.

use std::cell::{Cell, RefCell};
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

type Verdict = Box<dyn Fn(Duration) -> bool>;

/// For how long a write may be blocked.
#[derive(Default)]
pub(crate) struct Patience {
    pub timeout: Cell<Option<Duration>>,
    /// Is asked every second, with the time for which a write has been blocked, whether to give up earlier.
    pub gives_up: RefCell<Option<Verdict>>,
}

impl std::fmt::Debug for Patience {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.timeout.fmt(f)
    }
}

/// A stream whose writes fail with [`io::ErrorKind::TimedOut`] when the other end accepts nothing for too long.
#[derive(Debug)]
pub(crate) struct WriteTimeout<IO> {
    io: IO,
    patience: Rc<Patience>,
    /// Runs while a write is blocked, since this time.
    timer: Option<(Instant, Pin<Box<Sleep>>)>,
}

impl<IO> WriteTimeout<IO> {
    /// `io`, on which a write may be blocked for `timeout`. Any progress restarts the timeout.
    pub fn new(io: IO, timeout: Duration) -> Self {
        Self::adjustable(io, Rc::new(Patience { timeout: Some(timeout).into(), ..Patience::default() }))
    }

    /// The same with a timeout that can be set later.
    pub(crate) fn adjustable(io: IO, patience: Rc<Patience>) -> Self {
        Self { io, patience, timer: None }
    }

    fn limit<T>(&mut self, cx: &mut Context<'_>, attempt: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        let (timeout, gives_up) = (self.patience.timeout.get(), self.patience.gives_up.borrow());
        let interval = timeout.into_iter().chain(gives_up.as_ref().map(|_| Duration::from_secs(1))).min();
        let (Poll::Pending, Some(interval)) = (&attempt, interval) else {
            self.timer = None;
            return attempt;
        };
        let (since, timer) = self.timer.get_or_insert_with(|| (Instant::now(), Box::pin(sleep(interval))));
        loop {
            ready!(timer.as_mut().poll(cx));
            let blocked = since.elapsed();
            let expired = timeout.filter(|timeout| blocked >= *timeout);
            if expired.is_some() || gives_up.as_ref().is_some_and(|gives_up| gives_up(blocked)) {
                let text =
                    format!("write timeout: the peer accepted nothing for {:?}", expired.unwrap_or(blocked));
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, text)));
            }
            timer.as_mut().reset(Instant::now() + interval);
        }
    }
}

impl<IO: AsyncRead + Unpin> AsyncRead for WriteTimeout<IO> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buffer)
    }
}

impl<IO: AsyncWrite + Unpin> AsyncWrite for WriteTimeout<IO> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let attempt = Pin::new(&mut self.io).poll_write(cx, bytes);
        self.limit(cx, attempt)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let attempt = Pin::new(&mut self.io).poll_write_vectored(cx, slices);
        self.limit(cx, attempt)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let attempt = Pin::new(&mut self.io).poll_flush(cx);
        self.limit(cx, attempt)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let attempt = Pin::new(&mut self.io).poll_shutdown(cx);
        self.limit(cx, attempt)
    }
}
