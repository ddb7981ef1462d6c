//! HTTP/1.1 requests from a network thread, on [`dial::http1`]. [`Client`] streams responses, for the v2 proxy, URL discovery
//! and the Kubernetes API. The peer transport has its own rules, and shares [`open`] and [`describe`].

use crate::{LocalFuture, WriteTimeout};
use bytes::Bytes;
use dial::http1::{self, Pool};
use dial::{Proxies, Route, SocketOptions};
use http::{Request, Response};
use hyper::body::{Body as _, Incoming};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// A connection that belongs to one thread.
pub type Connection = http1::Connection<crate::Body>;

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

/// Why a request got no response.
#[derive(Debug)]
pub struct SendError {
    /// What has failed.
    pub cause: io::Error,
    /// The request is a read, or the server cannot have received it. So a second attempt cannot repeat a write.
    pub is_repeatable: bool,
}

impl From<SendError> for io::Error {
    fn from(error: SendError) -> Self {
        error.cause
    }
}

/// Sends requests. It belongs to one thread.
pub struct Client {
    options: Options,
    idle: Pool<Connection>,
}

impl Client {
    /// A client without connections.
    pub fn new(options: Options) -> Rc<Self> {
        Rc::new(Self { options, idle: Pool::new(Duration::MAX, IDLE_MAX) })
    }

    /// Sends `request`, whose URI is a path, to the URL `server`. A `Host` header is kept.
    ///
    /// # Errors
    /// No response arrived.
    pub async fn send(
        self: &Rc<Self>,
        server: &str,
        request: &Request<Bytes>,
    ) -> Result<Response<Body>, SendError> {
        let failed =
            |cause, is_unsent| SendError { cause, is_repeatable: is_unsent || request.method().is_safe() };
        loop {
            let idle = self.idle.take(server);
            let is_reused = idle.is_some();
            let mut connection = match idle {
                Some(connection) => connection,
                None => self.connect(server).await.map_err(|error| failed(error, true))?,
            };
            let outgoing = request.clone().map(crate::Body::from);
            let sent = within(self.options.read_timeout, connection.send(outgoing)).await;
            match sent.map_err(|error| failed(error, false))? {
                Ok(response) => {
                    return Ok(response.map(|incoming| Body {
                        incoming,
                        client: self.clone(),
                        server: server.to_owned(),
                        connection: Some(connection),
                    }));
                }
                // The server closed the idle connection, and a second attempt cannot repeat a write.
                Err(error) if is_reused && (request.method().is_safe() || error.is_unsent) => {}
                Err(error) => return Err(failed(with_cause(error.cause), error.is_unsent)),
            }
        }
    }

    async fn connect(&self, server: &str) -> io::Result<Connection> {
        const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
        let proxies = self.options.proxies.as_deref().unwrap_or(Proxies::from_env());
        let Some(route) = Route::of_url(server, proxies).await? else {
            let text = format!("{server:?} is not an http, https, unix or unixs URL");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        };
        let socket =
            SocketOptions { timeout: or_never(self.options.dial_timeout), ..SocketOptions::default() };
        let tls = tls::Handshaker(self.options.tls.as_deref());
        let io = within(route.timeout(socket.timeout + TLS_HANDSHAKE_TIMEOUT), route.connect(socket, &tls))
            .await??;
        open(route, io, or_never(self.options.write_timeout)).await.map_err(with_cause)
    }
}

/// Speaks HTTP/1.1 on `io`, a new connection over `route`, which fails if a write makes no progress for `write_timeout`.
///
/// The future is boxed so that hyper's client is compiled once, and with this crate's optimization level.
#[inline(never)]
pub fn open(
    route: Route,
    io: dial::Stream,
    write_timeout: Duration,
) -> LocalFuture<hyper::Result<Connection>> {
    Box::pin(async move {
        let (connection, driver) = Connection::open(&route, WriteTimeout::new(io, write_timeout)).await?;
        os::unwind::spawn_local(driver);
        Ok(connection)
    })
}

/// The body of a response. Dropping it before its end closes the connection.
pub struct Body {
    incoming: Incoming,
    client: Rc<Client>,
    server: String,
    connection: Option<Connection>,
}

impl Body {
    /// The next piece; `None` at the end.
    ///
    /// # Errors
    /// The connection broke or the read timed out.
    pub async fn next(&mut self) -> io::Result<Option<Bytes>> {
        let piece = within(self.client.options.read_timeout, http1::next_piece(&mut self.incoming)).await?;
        let piece = piece.map_err(with_cause)?;
        if (piece.is_none() || self.incoming.is_end_stream())
            && let Some(connection) = self.connection.take()
        {
            self.client.idle.keep(&self.server, connection);
        }
        Ok(piece)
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

/// The text of `error` with its cause. hyper's own text names only the operation, not the timeout or reset that failed it.
pub fn describe(error: &hyper::Error) -> String {
    match std::error::Error::source(error) {
        Some(cause) => format!("{error}: {}", tls::describe(cause)),
        None => error.to_string(),
    }
}

fn with_cause(error: hyper::Error) -> io::Error {
    io::Error::other(describe(&error))
}
