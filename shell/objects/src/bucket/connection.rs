//! An HTTP/1.1 connection that times out when no bytes move. The timeout of `net::client` would include a whole upload.

use super::failure::{Failure, describe};
use super::timeout::Timeout;
use crate::activity::Activity;
use bytes::Bytes;
use dial::http1::{self, Reusable};
use dial::{Address, Proxies, Route, SocketOptions};
use http::header::{CONTENT_LENGTH, USER_AGENT};
use http::{HeaderValue, Method, Response, Uri};
use hyper::body::Incoming;
use object_store::client::{HttpRequest, HttpRequestBody};
use parking_lot::Mutex;
use rustix::net::sockopt::set_tcp_user_timeout;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::JoinHandle;

/// After so long without an acknowledgement the kernel closes a connection. A large upload has a longer timeout, because a
/// proxy may have buffered it, but that is no reason to wait for a network that drops packets.
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(60);

pub(super) struct Connection {
    http: http1::Connection<HttpRequestBody>,
    last_write: Arc<Mutex<Instant>>,
    driver: JoinHandle<()>,
}

impl Connection {
    pub async fn open(
        uri: &Uri,
        tls: Option<&tls::Client>,
        proxies: &Proxies,
        timeout: &Timeout,
    ) -> Result<Self, Failure> {
        let is_tls = uri.scheme_str() == Some("https");
        let address =
            Address::of_url(&uri.to_string(), if is_tls { 443 } else { 80 }).ok_or("invalid endpoint")?;
        let route = Route::http(&address, is_tls, proxies).await;
        let route = route.map_err(|error| Failure::Unreachable(describe(&error)))?;
        let tls = Handshaker { inner: tls::Handshaker(tls), has_failed: AtomicBool::new(false) };
        let io = timeout.wait(route.connect(socket_options(timeout), &tls)).await?;
        let io = io.map_err(|error| tls.failure(&error))?;
        let last_write = Arc::new(Mutex::new(Instant::now()));
        let io = Observed {
            io,
            last_write: last_write.clone(),
            activity: timeout.activity.clone(),
            was_full: false,
        };
        let (http, driver) = http1::Connection::open(&route, io).await?;
        Ok(Self { http, last_write, driver: os::unwind::spawn_local(driver) })
    }

    /// Waits for the head of the response. The request keeps its `Host`, whose spelling the signature covers.
    pub async fn send(
        &mut self,
        request: &HttpRequest,
        timeout: &Timeout,
    ) -> Result<Response<Incoming>, Failure> {
        let mut outgoing = request.clone();
        *outgoing.uri_mut() = request.uri().path_and_query().cloned().map(Uri::from).unwrap_or_default();
        let headers = outgoing.headers_mut();
        headers.insert(USER_AGENT, HeaderValue::from_static(concat!("oxetcd/", env!("CARGO_PKG_VERSION"))));
        if matches!(*request.method(), Method::PUT | Method::POST) {
            headers.insert(CONTENT_LENGTH, request.body().content_length().into());
        }
        let response = self.http.send(outgoing);
        let body_bytes = request.body().content_length() as u64;
        let response = timeout.wait_for_response(response, body_bytes, || *self.last_write.lock()).await?;
        Ok(response.map_err(|error| error.cause)?)
    }
}

impl Reusable for Connection {
    fn is_ready(&self) -> bool {
        self.http.is_ready()
    }

    fn is_closed(&self) -> bool {
        self.http.is_closed()
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        // hyper would keep flushing to a stalled server, and hold the socket and the request body.
        self.driver.abort();
    }
}

pub(super) async fn next_piece(body: &mut Incoming, timeout: &Timeout) -> Result<Option<Bytes>, Failure> {
    Ok(timeout.wait(http1::next_piece(body)).await??)
}

fn socket_options(timeout: &Timeout) -> SocketOptions {
    let mut options = SocketOptions::default();
    if timeout.duration <= UNACKNOWLEDGED_MAX {
        options.admit = |socket| {
            let _unsupported_in_some_sandboxes =
                set_tcp_user_timeout(socket, UNACKNOWLEDGED_MAX.as_millis() as u32);
            Ok(())
        };
    }
    options
}

/// Tells a failed TLS handshake from a failure to connect, which `dial` reports alike.
struct Handshaker<'a> {
    inner: tls::Handshaker<'a>,
    has_failed: AtomicBool,
}

impl Handshaker<'_> {
    fn failure(&self, error: &io::Error) -> Failure {
        let text = describe(error);
        match error.kind() {
            _ if !self.has_failed.load(Ordering::Relaxed) => Failure::Unreachable(text),
            // The certificate, the protocol or the system's CAs.
            ErrorKind::InvalidData | ErrorKind::Other => Failure::Tls(text),
            _ => Failure::Network(text),
        }
    }
}

impl dial::Tls for Handshaker<'_> {
    fn handshake<'a>(&'a self, io: dial::Stream, host: &'a str) -> dial::Handshake<'a> {
        Box::pin(async move {
            self.inner
                .handshake(io, host)
                .await
                .inspect_err(|_| self.has_failed.store(true, Ordering::Relaxed))
        })
    }
}

struct Observed {
    io: dial::Stream,
    last_write: Arc<Mutex<Instant>>,
    activity: Arc<Activity>,
    /// The last write had to wait. Only then does the next one show that the server has accepted bytes.
    was_full: bool,
}

impl AsyncRead for Observed {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.io).poll_read(cx, buffer);
        if buffer.filled().len() > before {
            self.activity.note_progress();
        }
        read
    }
}

impl AsyncWrite for Observed {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.io).poll_write_vectored(cx, slices);
        let was_full = std::mem::replace(&mut self.was_full, written.is_pending());
        if matches!(written, Poll::Ready(Ok(_))) {
            *self.last_write.lock() = Instant::now();
            if was_full {
                self.activity.note_progress();
            }
        }
        written
    }

    /// Otherwise hyper copies each body.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
