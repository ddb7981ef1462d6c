//! An HTTP/1.1 client with streamed responses and connection reuse, for the v2 proxy and URL discovery.
//!
//! Layer: shell, above `dial`, `tls` and `net`. A client belongs to one thread.

use bytes::Bytes;
use dial::{Address, Proxies, RequestTarget, Route, SocketOptions};
use http::header::HOST;
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::body::{Body as _, Incoming};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Idle connections kept, over all servers.
const IDLE_MAX: usize = 128;

/// How a client connects. A timeout of zero means none.
#[derive(Clone, Default)]
pub struct Options {
    /// Without it, servers are verified by the system's CAs.
    pub tls: Option<Arc<tls::Client>>,
    /// Replaces the proxies of the environment.
    pub proxies: Option<Arc<Proxies>>,
    /// For the TCP handshake.
    pub dial_timeout: Duration,
    /// For the head of a response, and for each piece of its body.
    pub read_timeout: Duration,
    /// For a write that makes no progress.
    pub write_timeout: Duration,
}

/// Sends requests.
pub struct Client {
    options: Options,
    /// Oldest first.
    idle: RefCell<Vec<Connection>>,
}

struct Connection {
    server: String,
    requests: SendRequest<net::Body>,
    target: RequestTarget,
}

impl Client {
    /// A client without connections.
    pub fn new(options: Options) -> Rc<Self> {
        Rc::new(Self { options, idle: RefCell::default() })
    }

    /// Sends `request`, whose URI is a path, to the URL `server`. A `Host` header is kept.
    ///
    /// # Errors
    /// No response arrived. The server may have received the request.
    pub async fn send(self: &Rc<Self>, server: &str, request: &Request<Bytes>) -> io::Result<Response<Body>> {
        loop {
            let (mut connection, is_reused) = match self.take_idle(server) {
                Some(connection) => (connection, true),
                None => (self.connect(server).await?, false),
            };
            let mut outgoing = request.clone().map(net::Body::from);
            connection.target.apply(&mut outgoing);
            if let Some(host) = request.headers().get(HOST) {
                outgoing.headers_mut().insert(HOST, host.clone());
            }
            match within(self.options.read_timeout, connection.requests.try_send_request(outgoing)).await? {
                Ok(response) => {
                    return Ok(response.map(|incoming| Body {
                        incoming,
                        client: self.clone(),
                        connection: Some(connection),
                    }));
                }
                // The server closed the idle connection, and a second attempt cannot repeat a write.
                Err(error) if is_reused && (request.method().is_safe() || error.message().is_some()) => {}
                Err(error) => return Err(with_cause(error.into_error())),
            }
        }
    }

    fn take_idle(&self, server: &str) -> Option<Connection> {
        let mut idle = self.idle.borrow_mut();
        idle.retain(|it| !it.requests.is_closed());
        let position = idle.iter().rposition(|it| it.server == server && it.requests.is_ready())?;
        Some(idle.remove(position))
    }

    async fn connect(&self, server: &str) -> io::Result<Connection> {
        const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
        let route = self.route(server).await?;
        let socket =
            SocketOptions { timeout: or_never(self.options.dial_timeout), ..SocketOptions::default() };
        let tls = tls::Handshaker(self.options.tls.as_deref());
        let io = within(route.timeout(socket.timeout + TLS_HANDSHAKE_TIMEOUT), route.connect(socket, &tls))
            .await??;
        let io = net::WriteTimeout::new(io, or_never(self.options.write_timeout));
        let (requests, driver) = handshake(TokioIo::new(io)).await.map_err(with_cause)?;
        // The request in flight reports its failure.
        unwind::spawn_local(async { drop(driver.await) });
        Ok(Connection { server: server.to_owned(), requests, target: route.request_target() })
    }

    async fn route(&self, server: &str) -> io::Result<Route> {
        let malformed = || {
            io::Error::new(
                io::ErrorKind::InvalidInput,
                format!("{server:?} is not an http, https, unix or unixs URL"),
            )
        };
        let (scheme, rest) = server.split_once("://").ok_or_else(malformed)?;
        let (is_tls, port) = match scheme.to_ascii_lowercase().as_str() {
            "http" => (false, 80),
            "https" => (true, 443),
            scheme @ ("unix" | "unixs") => return Ok(Route::unix(rest, scheme == "unixs")),
            _ => return Err(malformed()),
        };
        let proxies = self.options.proxies.as_deref().unwrap_or(Proxies::from_env());
        Route::http(&Address::of_url(server, port).ok_or_else(malformed)?, is_tls, proxies).await
    }
}

/// The body of a response. Dropping it before its end closes the connection.
pub struct Body {
    incoming: Incoming,
    client: Rc<Client>,
    connection: Option<Connection>,
}

impl Body {
    /// The next piece; `None` at the end.
    ///
    /// # Errors
    /// The connection broke or the read timed out.
    pub async fn next(&mut self) -> io::Result<Option<Bytes>> {
        let frame = within(self.client.options.read_timeout, self.incoming.frame()).await?;
        let frame = frame.transpose().map_err(with_cause)?;
        if frame.is_none() || self.incoming.is_end_stream() {
            let mut idle = self.client.idle.borrow_mut();
            idle.extend(self.connection.take());
            if idle.len() > IDLE_MAX {
                idle.remove(0);
            }
        }
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }

    /// All remaining pieces.
    ///
    /// # Errors
    /// As [`Body::next`], and beyond `size_max` bytes.
    pub async fn whole(mut self, size_max: usize) -> io::Result<Vec<u8>> {
        let mut whole = Vec::new();
        while let Some(piece) = self.next().await? {
            if whole.len() + piece.len() > size_max {
                return Err(io::Error::other(format!("the response is longer than {size_max} bytes")));
            }
            whole.extend_from_slice(&piece);
        }
        Ok(whole)
    }
}

/// Awaits `future` for at most `timeout`, where zero means no limit.
///
/// # Errors
/// [`io::ErrorKind::TimedOut`].
pub async fn within<T>(timeout: Duration, future: impl Future<Output = T>) -> io::Result<T> {
    Ok(tokio::time::timeout(or_never(timeout), future).await?)
}

fn or_never(timeout: Duration) -> Duration {
    const NEVER: Duration = Duration::from_secs(1 << 30);
    if timeout.is_zero() { NEVER } else { timeout.min(NEVER) }
}

fn with_cause(error: hyper::Error) -> io::Error {
    match std::error::Error::source(&error) {
        Some(cause) => io::Error::other(format!("{error}: {}", tls::describe(cause))),
        None => io::Error::other(error),
    }
}
