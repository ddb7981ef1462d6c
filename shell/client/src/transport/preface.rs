//! Checks that a new connection leads to a gRPC server. Only the server's first bytes show that: a starting server accepts
//! connections before it serves, and with TLS 1.3 a server rejects a client certificate after the client's handshake is done.
//!
//! The prefaces are exchanged before the HTTP/2 library starts, because its windows are fixed from then on and should
//! depend on how long the exchange took.

use super::activity::Activity;
use super::first_ack::{FirstAck, SETTINGS};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};

pub(crate) const CLOSED: &str = "the server closed the connection; check whether it requires TLS or a client certificate, is a peer port, or is a proxy whose members are down";
/// A client begins with these two. Source: RFC 9113, section 3.4.
const MAGIC: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const EMPTY_SETTINGS: &[u8] = &[0, 0, 0, SETTINGS, 0, 0, 0, 0, 0];
const READ_BYTES: usize = 512;

/// A connection whose server has responded. To the HTTP/2 library it looks unused.
pub(crate) struct Greeted {
    io: dial::Stream,
    /// How much of the library's own [`MAGIC`] is still to be dropped.
    magic_left: usize,
    first_ack: FirstAck,
    /// Received, and not yet read by the library.
    unread: Vec<u8>,
    /// The server's limit on concurrent streams.
    pub streams_max: usize,
    activity: Arc<Activity>,
}

impl Greeted {
    /// Sends the client preface and waits for the server's first bytes.
    pub(super) async fn exchange(mut io: dial::Stream, activity: Arc<Activity>) -> Result<Self, String> {
        // After a failed write, the read finds the cause, such as a TLS alert.
        if io.write_all(&[MAGIC, EMPTY_SETTINGS].concat()).await.is_ok() {
            let _read_tells = io.flush().await;
        }
        let mut bytes = Vec::with_capacity(READ_BYTES);
        judge(&io.read_buf(&mut bytes).await.map(drop), &bytes)?;
        let (mut first_ack, mut unread) = (FirstAck::default(), Vec::new());
        first_ack.filter(&bytes, &mut unread);
        Ok(Self {
            io,
            magic_left: MAGIC.len(),
            first_ack,
            unread,
            streams_max: streams_max(&bytes),
            activity,
        })
    }
}

/// SETTINGS_MAX_CONCURRENT_STREAMS in the frame that `bytes` start with. Servers write that small frame in one piece.
fn streams_max(bytes: &[u8]) -> usize {
    let [a, b, c, _, _, _, _, _, _, payload @ ..] = bytes else { return usize::MAX };
    let length = u32::from_be_bytes([0, *a, *b, *c]) as usize;
    let limit = payload[..length.min(payload.len())].chunks(6).rev().find_map(|setting| match *setting {
        [0, 3, a, b, c, d] => Some(u32::from_be_bytes([a, b, c, d]) as usize),
        _ => None,
    });
    limit.unwrap_or(usize::MAX)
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

impl AsyncRead for Greeted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { io, first_ack, unread, activity, .. } = &mut *self;
        while unread.is_empty() {
            if first_ack.is_removed() {
                return Pin::new(io).poll_read(cx, buffer).map_ok(|()| activity.note_read());
            }
            let mut bytes = [0; READ_BYTES];
            let mut read = ReadBuf::new(&mut bytes);
            ready!(Pin::new(&mut *io).poll_read(cx, &mut read))?;
            if read.filled().is_empty() {
                break;
            }
            first_ack.filter(read.filled(), unread);
        }
        activity.note_read();
        buffer.put_slice(unread.drain(..unread.len().min(buffer.remaining())).as_slice());
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Greeted {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.magic_left > 0 {
            let dropped = self.magic_left.min(bytes.len());
            self.magic_left -= dropped;
            return Poll::Ready(Ok(dropped));
        }
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.magic_left > 0
            && let Some(first) = slices.iter().find(|slice| !slice.is_empty())
        {
            return self.poll_write(cx, first);
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stream_limit_is_read_from_the_first_frame_only() {
        let frame = |length| [0, 0, length, SETTINGS, 0, 0, 0, 0, 0, 0, 5, 0, 0, 64, 0, 0, 3, 0, 0, 0, 100];
        assert_eq!(streams_max(&frame(12)), 100);
        assert_eq!(streams_max(&frame(6)), usize::MAX);
        (0..21).for_each(|length| assert_eq!(streams_max(&frame(12)[..length]), usize::MAX));
    }
}
