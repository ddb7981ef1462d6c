//! Ends an open connection once the certificate at its other end is revoked. Go etcd checks only the handshake.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::in_use::Holder;
use crate::reloading::Reloading;
use crate::revoked::Revoked;

/// A busy connection looks at the CRL's file this often. An idle one does so before its next bytes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A stream whose reads and writes fail once the CRL lists the certificate at its other end.
#[derive(Debug)]
pub struct Revocable<S> {
    stream: S,
    /// `None` if nothing is checked.
    check: Option<Check>,
    _certificate: Option<Holder>,
}

#[derive(Debug)]
pub(crate) struct Check {
    file: Arc<Reloading<Revoked>>,
    chain: Vec<CertificateDer<'static>>,
    /// A peer's connection shares a thread with Raft, which must not look at files. It relies on [`crate::Server::loaded`].
    is_of_peer: bool,
    /// The last CRL that did not list the certificate.
    passed: Weak<Revoked>,
    due_at: Instant,
    is_revoked: bool,
}

impl<S: Unpin> Revocable<S> {
    pub(crate) fn new(stream: S, check: Option<Check>, certificate: Option<Holder>) -> Self {
        Self { stream, check, _certificate: certificate }
    }

    /// The stream, unless its certificate is revoked. A CRL that is unreadable, as while it is being copied, ends no connection.
    fn checked(&mut self) -> io::Result<Pin<&mut S>> {
        if let Some(check) = &mut self.check {
            if !check.is_revoked && Instant::now() >= check.due_at {
                check.due_at = Instant::now() + CHECK_INTERVAL;
                check.repeat();
            }
            if check.is_revoked {
                return Err(io::Error::new(io::ErrorKind::ConnectionAborted, "the certificate was revoked"));
            }
        }
        Ok(Pin::new(&mut self.stream))
    }
}

impl Check {
    pub(crate) fn new(
        file: &Arc<Reloading<Revoked>>,
        connection: &rustls::CommonState,
        is_of_peer: bool,
    ) -> Self {
        Self {
            file: file.clone(),
            chain: connection.peer_certificates().unwrap_or_default().to_vec(),
            is_of_peer,
            passed: Weak::new(),
            due_at: Instant::now() + CHECK_INTERVAL,
            is_revoked: false,
        }
    }

    fn repeat(&mut self) {
        let crl = if self.is_of_peer { self.file.last_read() } else { self.file.newest().ok() };
        let Some(crl) = crl.filter(|crl| Arc::as_ptr(crl) != self.passed.as_ptr()) else { return };
        match crl.find(&self.chain) {
            Some(serial) => {
                let side = if self.is_of_peer { "peer" } else { "client" };
                tracing::warn!(serial, "closed a {side} connection whose certificate was revoked");
                self.is_revoked = true;
            }
            None => self.passed = Arc::downgrade(&crl),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Revocable<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.get_mut().checked()?.poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Revocable<S> {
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
