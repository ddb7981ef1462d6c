//! Whether a new connection leads to a gRPC server. A server that starts is connected before it serves, and with TLS 1.3 one
//! rejects a certificate after the client's handshake is done, so only its first bytes tell.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;

/// Why a call was not made: the connection had ended before.
pub(crate) const ENDED: &str = "the connection was closed";
pub(crate) const CLOSED: &str =
    "the server closed the connection; check whether it requires TLS or a client certificate";
/// The type of the frame that an HTTP/2 server begins with.
const SETTINGS: u8 = 4;

/// A stream that reports on its first read.
pub(crate) struct Received {
    io: dial::Stream,
    verdict: Option<oneshot::Sender<Result<(), String>>>,
}

impl Received {
    pub(crate) fn new(io: dial::Stream, verdict: oneshot::Sender<Result<(), String>>) -> Self {
        Self { io, verdict: Some(verdict) }
    }
}

fn judge(read: &io::Result<()>, bytes: &[u8]) -> Result<(), String> {
    match (read, bytes) {
        (Err(error), _) if error.kind() == io::ErrorKind::InvalidData => Err(tls::describe(error)),
        (Err(_), _) | (_, []) => Err(CLOSED.into()),
        (_, [_, _, _, kind, ..]) if *kind != SETTINGS => {
            Err("the response is not HTTP/2; check that this is a client port and whether it requires TLS"
                .into())
        }
        _ => Ok(()),
    }
}

impl AsyncRead for Received {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = ready!(Pin::new(&mut self.io).poll_read(cx, buffer));
        if let Some(verdict) = self.verdict.take() {
            let _abandoned = verdict.send(judge(&read, &buffer.filled()[before..]));
        }
        Poll::Ready(read)
    }
}

impl AsyncWrite for Received {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
