//! Serving HTTP/1, by hyper.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::fmt;
use std::future::{Future, poll_fn};
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http::header::{self, HeaderName, HeaderValue};
use hyper::body::{Body as _, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};

use crate::LocalFuture;
use crate::body::Body;
use crate::connection::Peer;
use crate::drain::{Follower, Phase};
use crate::request_reader::{KeepsIdle, RequestReader};
use crate::short_reads::ShortReads;
use crate::write_timeout::{Patience, WriteTimeout};

/// A request; its body is read by the handler.
pub type HttpRequest = http::Request<Incoming>;
/// A response.
pub type HttpResponse = http::Response<Body>;

/// What a handler of HTTP requests knows of the connection.
pub struct HttpConnection {
    /// The other end.
    pub peer: Rc<Peer>,
    /// Whether the present request ends when its client leaves.
    ends_with_client: Cell<bool>,
    /// What takes over behind the present response.
    successor: RefCell<Option<Successor>>,
    patience: Rc<Patience>,
    keeps_idle: Cell<Option<KeepsIdle>>,
}

/// The bytes of a connection that speaks HTTP no more.
pub type Upgraded = Box<dyn ByteStream>;
type Successor = Box<dyn FnOnce(Upgraded) -> LocalFuture<()>>;

/// Bytes in both directions.
pub trait ByteStream: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> ByteStream for T {}

impl HttpConnection {
    /// The state of a new connection from `peer`.
    pub fn new(peer: Rc<Peer>) -> Self {
        Self {
            peer,
            ends_with_client: Cell::new(false),
            successor: RefCell::new(None),
            patience: Rc::default(),
            keeps_idle: Cell::new(None),
        }
    }

    /// From now on the connection ends, and what answers the present request is dropped, when the client sends no more.
    /// For those that may wait for ever; others are answered even then.
    pub fn end_with_client(&self) {
        self.ends_with_client.set(true);
    }

    /// From now on the connection is closed when the client accepts nothing of a response for `timeout`.
    pub fn set_write_timeout(&self, timeout: Duration) {
        self.patience.timeout.set(Some(timeout));
    }

    /// Until the next request, the connection is closed if `gives_up`, which is told every second for how long the client has
    /// accepted nothing.
    pub fn close_stalled_if(&self, gives_up: impl Fn(Duration) -> bool + 'static) {
        self.patience.gives_up.replace(Some(Box::new(gives_up)));
    }

    /// Makes [`serve_http1`] ask `keeps` each time that the connection has been idle for the header timeout, instead of
    /// closing it. Call it before that function.
    pub fn keep_idle_while(&self, keeps: impl Fn() -> bool + 'static) {
        self.keeps_idle.set(Some(Box::new(keeps)));
    }

    /// Hands the connection over to `successor` once the present request is answered, which has to be with status 101.
    pub fn upgrade<F>(&self, successor: impl FnOnce(Upgraded) -> F + 'static)
    where
        F: Future<Output = ()> + 'static,
    {
        *self.successor.borrow_mut() = Some(Box::new(move |io| Box::pin(successor(io))));
    }
}

impl fmt::Debug for HttpConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpConnection").field("peer", &self.peer).finish_non_exhaustive()
    }
}

/// An error page as Go's net/http writes it: the text, a newline, and no guessing of types.
///
/// `status` is an HTTP status code; one that is out of range becomes 500.
pub fn text_error(status: u16, text: &str) -> HttpResponse {
    let mut response = http::Response::new(Body::from(Bytes::from(format!("{text}\n"))));
    *response.status_mut() =
        http::StatusCode::from_u16(status).unwrap_or(http::StatusCode::INTERNAL_SERVER_ERROR);
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    headers.insert(NOSNIFF, HeaderValue::from_static("nosniff"));
    response
        .extensions_mut()
        .insert(ErrorText(text.trim_start().lines().next().unwrap_or_default().to_owned()));
    response
}

/// The first line of a [`text_error`].
#[derive(Clone)]
struct ErrorText(String);

/// Counts that `response` rejects a request for `path` from `peer`, unless its status is no error.
pub fn count_http_rejection(cause: observe::events::Cause, peer: &Peer, path: &str, response: &HttpResponse) {
    let status = response.status();
    if status.is_client_error() || status.is_server_error() {
        let text = response.extensions().get::<ErrorText>().map(|it| &*it.0);
        let (number, text) = (status.as_u16(), text.or(status.canonical_reason()).unwrap_or_default());
        observe::events::count_rejection(cause, &peer.name(), &format_args!("{path}: HTTP {number}: {text}"));
    }
}

/// Serves HTTP/1 on `io`, of which `first` was read already, until either side ends.
pub async fn serve_http1(
    io: Upgraded,
    first: Vec<u8>,
    http: &HttpConnection,
    read_header_timeout: Duration,
    follower: Follower,
    handler: impl Fn(HttpRequest) -> LocalFuture<HttpResponse>,
) {
    let read_bytes = Rc::new(Cell::new(0));
    let io = WriteTimeout::adjustable(io, http.patience.clone());
    let io = Rc::new(RefCell::new(Rewind { first, io: ShortReads { io, read_bytes: read_bytes.clone() } }));
    let reader = RequestReader::new(Shared(io.clone()), read_header_timeout, http.keeps_idle.take());
    let reader = Rc::new(RefCell::new(reader));
    let service = service_fn(|request: HttpRequest| {
        reader.borrow_mut().begin_body(request.body().size_hint().exact());
        http.ends_with_client.set(false);
        http.patience.gives_up.take();
        // Only closing the connection frees the buffer that a long head has needed.
        let is_last =
            read_bytes.replace(0) > KEPT_HEAD_BYTES_MAX && head_bytes(&request) > KEPT_HEAD_BYTES_MAX;
        let response = handler(request);
        Box::pin(async move {
            let mut response = response.await;
            if is_last && response.status() != http::StatusCode::SWITCHING_PROTOCOLS {
                response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, Infallible>(response)
        })
    });
    let mut connection = http1::Builder::new()
        // hyper's timeout cannot tell an idle connection from a slow head.
        .header_read_timeout(None)
        .half_close(true)
        // As Go writes names; scripts that grep for them expect it.
        .title_case_headers(true)
        .serve_connection(TokioIo::new(tokio::io::join(Shared(reader.clone()), Shared(io.clone()))), service);
    let mut is_told = false;
    let ended = poll_fn(|cx| {
        match follower.phase() {
            Phase::Closing => return Poll::Ready(Ok(End::Cut)),
            Phase::Draining if !is_told => {
                is_told = true;
                Pin::new(&mut connection).graceful_shutdown();
            }
            _ => {}
        }
        follower.register(cx);
        let ended = connection.poll_without_shutdown(cx).map_ok(|()| End::InOrder);
        if ended.is_pending() && http.ends_with_client.get() {
            return io.borrow_mut().poll_end(cx).map(|()| Ok(End::Cut));
        }
        ended
    });
    match ended.await {
        Ok(End::InOrder) => {}
        Ok(End::Cut) => return,
        Err(error) => return tracing::debug!(%error, "http connection ended"),
    }
    let unread = connection.into_parts().read_buf;
    let Some(successor) = http.successor.take() else {
        // Fails only if the client is gone. One that has stopped reading is not waited for.
        let _ended = tokio::time::timeout(FAREWELL, Shared(io).shutdown()).await;
        return;
    };
    io.borrow_mut().first.splice(..0, unread.into_iter().chain(reader.borrow_mut().take_held()));
    tokio::select! {
        () = successor(Box::new(Shared(io))) => {}
        () = follower.reached(Phase::Closing) => {}
    }
}

fn head_bytes(request: &HttpRequest) -> usize {
    let target = request.uri().path_and_query().map_or(0, |target| target.as_str().len());
    target + request.headers().iter().map(|(name, value)| name.as_str().len() + value.len()).sum::<usize>()
}

const KEPT_HEAD_BYTES_MAX: usize = 16 << 10;
/// How long a client may take for the last bytes of an encrypted connection. Source: Go's `crypto/tls`, `closeNotify`.
const FAREWELL: Duration = Duration::from_secs(5);

/// How a connection ended that did not fail.
enum End {
    /// All was answered that was asked.
    InOrder,
    /// Whatever was under way is of no use any more.
    Cut,
}

/// A stream whose first bytes were read and are given again.
pub(crate) struct Rewind<IO> {
    pub(crate) first: Vec<u8>,
    pub(crate) io: IO,
}

impl<IO: AsyncRead + Unpin> Rewind<IO> {
    /// Ready when the client sends no more. What it does send is kept for the next read; until then nobody looks further.
    fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if !self.first.is_empty() {
            return Poll::Pending;
        }
        let mut bytes = [0; 64];
        let mut buffer = ReadBuf::new(&mut bytes);
        let read = ready!(Pin::new(&mut self.io).poll_read(cx, &mut buffer));
        if read.is_err() || buffer.filled().is_empty() {
            return Poll::Ready(());
        }
        self.first.extend_from_slice(buffer.filled());
        // Somebody may have found nothing to read a moment ago.
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

impl<IO: AsyncRead + Unpin> AsyncRead for Rewind<IO> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.first.is_empty() {
            return Pin::new(&mut self.io).poll_read(cx, buffer);
        }
        let count = self.first.len().min(buffer.remaining());
        buffer.put_slice(&self.first[..count]);
        self.first.drain(..count);
        Poll::Ready(Ok(()))
    }
}

impl<IO: AsyncWrite + Unpin> AsyncWrite for Rewind<IO> {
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

/// A stream that two look at, one after the other.
struct Shared<IO>(Rc<RefCell<IO>>);

impl<IO: AsyncRead + Unpin> AsyncRead for Shared<IO> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.borrow_mut()).poll_read(cx, buffer)
    }
}

impl<IO: AsyncWrite + Unpin> AsyncWrite for Shared<IO> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.0.borrow_mut()).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.0.borrow_mut()).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.borrow().is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.borrow_mut()).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.borrow_mut()).poll_shutdown(cx)
    }
}

const NOSNIFF: HeaderName = header::X_CONTENT_TYPE_OPTIONS;
