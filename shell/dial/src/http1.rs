//! HTTP/1.1 connections over a [`Route`], and the pool that keeps idle ones.
//!
//! Nothing here times out or resends: those rules are the caller's. hyper-util's pooled client does not fit, because it
//! needs `Send` bodies and sockets, and hides which connection carries a request.

use crate::Route;
use crate::route::RequestTarget;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::{Body, Bytes, Incoming};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;

/// One connection to a server, or to the proxy that forwards to it. `B` is the body of its requests.
#[derive(Debug)]
pub struct Connection<B> {
    requests: SendRequest<B>,
    target: RequestTarget,
}

/// Why a request got no response.
#[derive(Debug)]
pub struct SendError {
    /// What hyper reports.
    pub cause: hyper::Error,
    /// No byte of the request was written, so sending it again cannot repeat its effect.
    pub is_unsent: bool,
}

impl<B> Connection<B>
where
    B: Body<Data: Send, Error: Into<Box<dyn std::error::Error + Send + Sync>>> + 'static,
{
    /// Speaks HTTP/1.1 on `io`, a new connection over `route`.
    ///
    /// The caller spawns the returned future, which does the I/O. That future ends once the connection and the body of its
    /// last response are dropped, and leaves it to the request in flight to report a failure.
    ///
    /// # Errors
    /// Those of hyper's handshake.
    pub async fn open<IO: AsyncRead + AsyncWrite + Unpin>(
        route: &Route,
        io: IO,
    ) -> hyper::Result<(Self, impl Future<Output = ()> + use<B, IO>)> {
        let (requests, driver) = handshake(TokioIo::new(io)).await?;
        let driver = async {
            let _reported_by_the_request = driver.await;
        };
        Ok((Self { requests, target: route.request_target() }, driver))
    }

    /// Sends `request`, whose URI is a path, and waits for the head of the response. A `Host` header is kept.
    ///
    /// # Errors
    /// The connection broke, or the server does not speak HTTP.
    pub async fn send(&mut self, mut request: Request<B>) -> Result<Response<Incoming>, SendError> {
        self.target.apply(&mut request);
        let response = self.requests.try_send_request(request).await;
        response
            .map_err(|error| SendError { is_unsent: error.message().is_some(), cause: error.into_error() })
    }

    /// Whether a proxy forwards the requests, and so may respond in the server's place.
    pub fn is_forwarded(&self) -> bool {
        self.target.is_forwarded()
    }
}

/// The next piece of a response's body; `None` at its end. Trailers are an empty piece.
///
/// # Errors
/// The connection broke.
pub async fn next_piece(body: &mut Incoming) -> hyper::Result<Option<Bytes>> {
    let frame = body.frame().await.transpose()?;
    Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
}

/// What a [`Pool`] holds: a [`Connection`], or a caller's wrapper of one.
pub trait Reusable {
    /// Whether the last exchange is complete, so that a request would be sent at once.
    fn is_ready(&self) -> bool;
    /// Whether either side has closed the connection.
    fn is_closed(&self) -> bool;
}

impl<B> Reusable for Connection<B> {
    fn is_ready(&self) -> bool {
        self.requests.is_ready()
    }

    fn is_closed(&self) -> bool {
        self.requests.is_closed()
    }
}

/// Idle connections, by server.
#[derive(Debug)]
pub struct Pool<C> {
    /// Oldest first.
    idle: Mutex<Vec<Idle<C>>>,
    age_max: Duration,
    count_max: usize,
}

#[derive(Debug)]
struct Idle<C> {
    server: String,
    connection: C,
    since: Instant,
}

impl<C: Reusable> Pool<C> {
    /// A pool that reuses no connection which was idle for `age_max`, and keeps at most `count_max` over all servers.
    pub fn new(age_max: Duration, count_max: usize) -> Self {
        Self { idle: Mutex::default(), age_max, count_max }
    }

    /// The ready connection to `server` that was used last. The server may be closing it at this moment.
    pub fn take(&self, server: &str) -> Option<C> {
        let now = Instant::now();
        let mut idle = self.idle.lock();
        idle.retain(|it| now - it.since < self.age_max && !it.connection.is_closed());
        let position = idle.iter().rposition(|it| it.server == server && it.connection.is_ready())?;
        Some(idle.remove(position).connection)
    }

    /// Keeps a connection to `server` whose response was read to its end. A full pool closes its oldest one.
    pub fn keep(&self, server: &str, connection: C) {
        let mut idle = self.idle.lock();
        idle.push(Idle { server: server.to_owned(), connection, since: Instant::now() });
        if idle.len() > self.count_max {
            idle.remove(0);
        }
    }

    /// Closes the idle connections to `server`.
    pub fn forget(&self, server: &str) {
        self.idle.lock().retain(|it| it.server != server);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

    #[derive(Debug, PartialEq)]
    enum Fake {
        Ready(u32),
        Busy,
        Closed,
    }

    impl Reusable for Fake {
        fn is_ready(&self) -> bool {
            matches!(self, Self::Ready(_))
        }

        fn is_closed(&self) -> bool {
            *self == Self::Closed
        }
    }

    #[test]
    fn the_newest_ready_connection_to_the_server_is_reused() {
        let pool = Pool::new(Duration::MAX, usize::MAX);
        for connection in [Fake::Ready(1), Fake::Ready(2), Fake::Busy, Fake::Closed] {
            pool.keep("a", connection);
        }
        pool.keep("b", Fake::Ready(3));
        pool.keep("c", Fake::Ready(4));
        pool.forget("c");
        let taken = ["a", "a", "a", "b", "c"].map(|server| pool.take(server));
        assert_eq!(taken, [Some(Fake::Ready(2)), Some(Fake::Ready(1)), None, Some(Fake::Ready(3)), None]);
    }

    #[tokio::test(start_paused = true)]
    async fn connections_beyond_the_count_or_the_age_are_closed() {
        let pool = Pool::new(Duration::from_secs(4), 2);
        for (number, server) in (1..).zip(["a", "b", "c"]) {
            pool.keep(server, Fake::Ready(number));
        }
        tokio::time::advance(Duration::from_secs(3)).await;
        assert_eq!([pool.take("a"), pool.take("b")], [None, Some(Fake::Ready(2))]);
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(pool.take("c"), None);
    }

    async fn connected() -> (Connection<String>, DuplexStream) {
        let (near, far) = tokio::io::duplex(4096);
        let (connection, driver) = Connection::open(&Route::unix("socket", false), near).await.unwrap();
        tokio::spawn(driver);
        (connection, far)
    }

    #[tokio::test]
    async fn a_request_is_unsent_only_if_the_server_cannot_have_it() {
        let post = || Request::post("/").body("proposal".to_owned()).unwrap();
        let (mut connection, mut far) = connected().await;
        let read_and_close = async move { far.read_u8().await.unwrap() };
        let (sent, _) = tokio::join!(connection.send(post()), read_and_close);
        assert!(!sent.unwrap_err().is_unsent);
        assert!(connection.send(post()).await.unwrap_err().is_unsent);
    }

    #[tokio::test]
    async fn the_host_is_the_callers_or_else_the_routes() {
        let (mut connection, mut far) = connected().await;
        for (request, host) in
            [(Request::get("/").header("host", "given"), "given"), (Request::get("/"), "socket")]
        {
            let respond = async {
                let mut head = [0; 100];
                let count = far.read(&mut head).await.unwrap();
                far.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
                String::from_utf8_lossy(&head[..count]).into_owned()
            };
            let (response, head) =
                tokio::join!(connection.send(request.body(String::new()).unwrap()), respond);
            assert_eq!(response.unwrap().status(), 204);
            assert!(head.contains(&format!("host: {host}")), "{head}");
        }
    }
}
