//! What hyper reads of an HTTP/1 connection: requests with escaped targets, whose heads must arrive in time.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::{Sleep, sleep};

use crate::short_reads::READ_BYTES_MAX;
use crate::targets::Position;

/// Tells whether a connection that has been idle for another timeout stays open.
pub(crate) type KeepsIdle = Box<dyn Fn() -> bool>;

pub(crate) struct RequestReader<IO> {
    io: IO,
    position: Position,
    /// Read from `io`, but not handed on yet.
    held: Vec<u8>,
    /// For a head from its first byte on, and for the idle time before it.
    timeout: Duration,
    timer: Option<Pin<Box<Sleep>>>,
    keeps_idle: Option<KeepsIdle>,
}

impl<IO: AsyncRead + Unpin> RequestReader<IO> {
    pub(crate) fn new(io: IO, timeout: Duration, keeps_idle: Option<KeepsIdle>) -> Self {
        Self { io, position: Position::default(), held: Vec::new(), timeout, timer: None, keeps_idle }
    }

    /// See [`Position::begin_body`].
    pub(crate) fn begin_body(&mut self, length: Option<u64>) {
        self.position.begin_body(length);
        self.timer = None;
    }

    /// What was read beyond the last request.
    pub(crate) fn take_held(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.held)
    }

    /// Returns how much of `input` it has used.
    fn hand_on(&mut self, input: &[u8], buffer: &mut ReadBuf<'_>) -> usize {
        if self.position == Position::Idle {
            self.timer = None;
        }
        let room = buffer.remaining().min(READ_BYTES_MAX).min(3 * input.len());
        let (read, written) = self.position.copy(input, buffer.initialize_unfilled_to(room));
        buffer.advance(written);
        read
    }

    fn poll_timeout(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let is_idle = self.position == Position::Idle;
        while is_idle || self.position.is_in_head() {
            ready!(self.timer.get_or_insert_with(|| Box::pin(sleep(self.timeout))).as_mut().poll(cx));
            if !is_idle || !self.keeps_idle.as_ref().is_some_and(|keeps| keeps()) {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            self.timer = None;
        }
        Poll::Pending
    }
}

impl<IO: AsyncRead + Unpin> AsyncRead for RequestReader<IO> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let opaque = self.position.opaque_bytes(buffer.remaining());
        if !self.held.is_empty() {
            let mut held = self.take_held();
            let used = self.hand_on(&held, buffer);
            // An idle connection holds no memory.
            if used < held.len() {
                held.drain(..used);
                self.held = held;
            }
        } else if opaque >= READ_BYTES_MAX {
            let mut part = ReadBuf::new(buffer.initialize_unfilled_to(opaque));
            ready!(Pin::new(&mut self.io).poll_read(cx, &mut part))?;
            let count = part.filled().len();
            buffer.advance(count);
            self.position.skip(count);
        } else {
            let mut bytes = [0; READ_BYTES_MAX];
            let mut part = ReadBuf::new(&mut bytes);
            if Pin::new(&mut self.io).poll_read(cx, &mut part)?.is_pending() {
                return self.poll_timeout(cx);
            }
            let used = self.hand_on(part.filled(), buffer);
            self.held = part.filled()[used..].to_vec();
        }
        Poll::Ready(Ok(()))
    }
}
