//! A TCP or unix socket, whose queue of unsent bytes can be limited.

use std::io::{self, IoSlice};
use std::os::fd::{AsFd, BorrowedFd};
use std::pin::Pin;
use std::task::{Context, Poll};

use rustix::net::{SendAncillaryBuffer, SendFlags, sendmsg, sockopt};
use tokio::io::Interest;
use tokio::net::{TcpStream, UnixStream};

use crate::http1::ByteStream;

/// The most that [`Stream::send_segment`] sends.
pub(crate) const SEGMENT_BYTES: u64 = 16 << 10;

pub(crate) enum Stream {
    Tcp(TcpStream),
    /// With its original `SO_SNDBUF`, once that has been changed.
    Unix(UnixStream, Option<usize>),
}

impl Stream {
    pub fn io(&mut self) -> Pin<&mut dyn ByteStream> {
        match self {
            Self::Tcp(stream) => Pin::new(stream),
            Self::Unix(stream, _) => Pin::new(stream),
        }
    }

    pub fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Tcp(stream) => stream.poll_read_ready(cx),
            Self::Unix(stream, _) => stream.poll_read_ready(cx),
        }
    }

    pub fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Tcp(stream) => stream.poll_write_ready(cx),
            Self::Unix(stream, _) => stream.poll_write_ready(cx),
        }
    }

    pub fn try_io<T>(&self, interest: Interest, io: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        match self {
            Self::Tcp(stream) => stream.try_io(interest, io),
            Self::Unix(stream, _) => stream.try_io(interest, io),
        }
    }

    /// Blocks writes while more than about `bytes` are unsent; `None` lifts the limit.
    pub fn limit_unsent(&mut self, bytes: Option<u64>) -> io::Result<()> {
        match self {
            Self::Tcp(stream) => os::socket::limit_unsent(stream.as_fd(), bytes.map_or(0, |bytes| bytes + 1)),
            Self::Unix(stream, original) => {
                let size = original.map_or_else(|| sockopt::socket_send_buffer_size(&*stream), Ok)?;
                *original = Some(size);
                let limited = bytes.map_or(size, |bytes| size.min(bytes.max(SEGMENT_BYTES) as usize));
                // The kernel doubles it.
                Ok(sockopt::set_socket_send_buffer_size(stream, limited / 2)?)
            }
        }
    }

    /// Sends the start of `slices`. Without `MSG_EOR`, TCP would let later writes extend the segment to 64 KiB despite the limit.
    pub fn send_segment(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let mut left = SEGMENT_BYTES as usize;
        let parts = slices.iter().map(|slice| {
            let part = &slice[..slice.len().min(left)];
            left -= part.len();
            IoSlice::new(part)
        });
        let (parts, flags) = (parts.collect::<Vec<_>>(), SendFlags::EOR | SendFlags::NOSIGNAL);
        Ok(sendmsg(self, &parts, &mut SendAncillaryBuffer::default(), flags)?)
    }
}

impl AsFd for Stream {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self {
            Self::Tcp(stream) => stream.as_fd(),
            Self::Unix(stream, _) => stream.as_fd(),
        }
    }
}
