//! Ends an open connection once its client's certificate is revoked. Go etcd checks only the handshake.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::in_use::Holder;
use crate::reloading::Reloading;
use crate::revoked::Revoked;
use crate::server::ServerStream;

/// A busy connection looks at the CRL's file this often. An idle one does so before its next bytes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A stream whose reads and writes fail once the CRL lists the client's certificate.
#[derive(Debug)]
pub struct Revocable<IO> {
    stream: ServerStream<IO>,
    /// `None` if nothing is checked.
    check: Option<Check>,
    _certificate: Option<Holder>,
}

#[derive(Debug)]
struct Check {
    file: Arc<Reloading<Revoked>>,
    /// The last CRL that did not list the certificate.
    passed: Weak<Revoked>,
    due_at: Instant,
    is_revoked: bool,
}

impl<IO> Revocable<IO> {
    pub(crate) fn new(
        stream: ServerStream<IO>,
        crl: Option<Arc<Reloading<Revoked>>>,
        certificate: Option<Holder>,
    ) -> Self {
        let due_at = Instant::now() + CHECK_INTERVAL;
        let check = crl.map(|file| Check { file, passed: Weak::new(), due_at, is_revoked: false });
        Self { stream, check, _certificate: certificate }
    }

    /// The stream, unless its certificate is revoked. A CRL that is unreadable, as while it is being copied, ends no connection.
    fn checked(&mut self) -> io::Result<Pin<&mut ServerStream<IO>>>
    where
        IO: Unpin,
    {
        if let Some(check) = &mut self.check {
            if !check.is_revoked && Instant::now() >= check.due_at {
                check.due_at = Instant::now() + CHECK_INTERVAL;
                check.repeat(self.stream.get_ref().1.peer_certificates().unwrap_or_default());
            }
            if check.is_revoked {
                return Err(io::Error::new(io::ErrorKind::ConnectionAborted, "the certificate was revoked"));
            }
        }
        Ok(Pin::new(&mut self.stream))
    }
}

impl Check {
    fn repeat(&mut self, chain: &[rustls::pki_types::CertificateDer<'_>]) {
        let Some(crl) = self.file.newest().ok().filter(|crl| Arc::as_ptr(crl) != self.passed.as_ptr()) else {
            return;
        };
        match crl.find(chain) {
            Some(serial) => {
                tracing::warn!(serial, "closed a client connection whose certificate was revoked");
                self.is_revoked = true;
            }
            None => self.passed = Arc::downgrade(&crl),
        }
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin> AsyncRead for Revocable<IO> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.get_mut().checked()?.poll_read(cx, buffer)
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Revocable<IO> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().checked()?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().checked()?.poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
