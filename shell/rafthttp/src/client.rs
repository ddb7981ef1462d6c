//! HTTP/1.1 requests to the peer port of other members.

use std::io;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dial::http1::{Pool, SendError, next_piece};
use dial::{Proxies, Route, SocketOptions};
use http::{HeaderMap, Method, Request, Response};
use hyper::body::Incoming;
use net::client::Connection;
use net::{Body, BodyWriter, Status};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use types::ClusterId;

use crate::addressee;

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No connection.
    #[error("dial {url}: {reason}")]
    Dial {
        /// Where to.
        url: String,
        /// In the words of the system.
        reason: String,
        /// Whether that is because nothing listens there.
        is_deserted: bool,
    },
    /// The connection broke, or the other end does not speak HTTP.
    #[error("{}", net::client::describe(source))]
    Http {
        /// What hyper reports.
        source: hyper::Error,
        /// No byte of the request was written.
        is_unsent: bool,
    },
    /// It took too long.
    #[error("timed out")]
    Timeout,
    /// The answer is an error.
    #[error("the peer responded with {0}")]
    Status(u16),
    /// It cannot tell; why.
    #[error("{0}")]
    Refused(String),
    /// It says something else than was asked for.
    #[error("invalid response: {0}")]
    Answer(String),
    /// More than was asked for.
    #[error("the response is longer than {0} bytes")]
    TooLarge(usize),
}

impl From<hyper::Error> for Error {
    fn from(source: hyper::Error) -> Self {
        Self::Http { source, is_unsent: false }
    }
}

impl From<SendError> for Error {
    fn from(error: SendError) -> Self {
        Self::Http { source: error.cause, is_unsent: error.is_unsent }
    }
}

/// How connections are made.
#[derive(Clone, Debug)]
pub struct Dialing {
    /// The timeout of a connection, name lookup excluded: as in etcd a second and an election timeout.
    pub timeout: Duration,
    /// The address that connections come from, if the system is not to choose it.
    pub source: Option<IpAddr>,
    /// For `https` and `unixs`; without it members are verified by the authorities of the system.
    pub tls: Option<Arc<tls::Client>>,
}

/// Connections of one thread to other members. Those that are idle are used again.
#[derive(Debug)]
pub struct Client {
    dialing: Dialing,
    cluster: Option<ClusterId>,
    idle: Pool<Connection>,
}

/// Go closes a connection that was idle for 5 s; one that it may be closing is not used.
const IDLE_MAX: Duration = Duration::from_secs(4);
/// How long the body of a request may make no progress. This also closes the connection of a request that its caller has
/// abandoned, which hyper would try to flush for ever.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(30);

impl Client {
    /// A client without connections.
    pub fn new(dialing: Dialing) -> Rc<Self> {
        Rc::new(Self { dialing, cluster: None, idle: Pool::new(IDLE_MAX, usize::MAX) })
    }

    /// A client that takes no response from another cluster.
    pub fn of_cluster(dialing: Dialing, cluster: ClusterId) -> Rc<Self> {
        Rc::new(Self { dialing, cluster: Some(cluster), idle: Pool::new(IDLE_MAX, usize::MAX) })
    }

    /// A new connection to `url`, a peer URL.
    ///
    /// # Errors
    /// [`Error::Dial`], [`Error::Http`], [`Error::Timeout`].
    pub(crate) async fn connect(&self, url: &str) -> Result<Connection, Error> {
        let failed = |error: io::Error| Error::Dial {
            url: url.into(),
            reason: os::words(&error).trim_start_matches("dial ").to_owned(),
            is_deserted: error.kind() == io::ErrorKind::ConnectionRefused,
        };
        let Some(route) = Route::of_url(url, Proxies::from_env()).await.map_err(failed)? else {
            return Err(failed(io::Error::other("expected an http, https, unix or unixs URL")));
        };
        // Each request that is forwarded to a hung leader holds a connection.
        let options = SocketOptions {
            source: self.dialing.source,
            timeout: self.dialing.timeout,
            admit: |socket| net::Reserve::Files.check(&socket),
        };
        let tls = tls::Handshaker(self.dialing.tls.as_deref());
        let io = timeout(route.timeout(self.dialing.timeout), route.connect(options, &tls)).await;
        let io = io.unwrap_or_else(|_| Err(io::Error::other("i/o timeout"))).map_err(failed)?;
        Ok(net::client::open(route, io, STALL_TIMEOUT).await?)
    }

    /// Asks `url`, a peer URL, for `path` and reads the whole answer, of `size_max` bytes at most.
    ///
    /// A connection that was idle may just be ending. Then the request goes by a new one, but only if it changes nothing or has
    /// not left: what the other member may have taken, a proposal above all, must not come to it twice.
    ///
    /// # Errors
    /// [`Error`]; with [`Error::Dial`] the request has certainly not reached the member at `url`.
    pub async fn ask(
        &self,
        url: &str,
        mut request: Request<Bytes>,
        size_max: usize,
    ) -> Result<Response<Bytes>, Error> {
        // Raft's own requests carry the IDs, as in Go etcd.
        let is_addressed = !crate::serves(request.uri().path());
        if is_addressed {
            addressee::add_cluster(request.headers_mut(), self.cluster);
        }
        let response = self.exchange(url, request, size_max).await?;
        if is_addressed && let Some(reason) = addressee::objection(&response, self.cluster) {
            self.forget(url);
            return Err(Error::Dial { url: url.into(), reason, is_deserted: false });
        }
        Ok(response)
    }

    /// Closes the idle connections to `url`, so that the next request resolves it again.
    pub(crate) fn forget(&self, url: &str) {
        self.idle.forget(url);
    }

    async fn exchange(
        &self,
        url: &str,
        request: Request<Bytes>,
        size_max: usize,
    ) -> Result<Response<Bytes>, Error> {
        if let Some(mut sender) = self.idle.take(url) {
            let answered = match send(&mut sender, url, request.clone()).await {
                Ok(response) => read(response, size_max).await,
                Err(error) => Err(error),
            };
            match answered {
                Ok(response) => {
                    self.idle.keep(url, sender);
                    return Ok(response);
                }
                Err(Error::Http { is_unsent: true, .. }) => {}
                Err(_) if request.method() == Method::GET => {}
                Err(error) => return Err(error),
            }
        }
        let mut sender = Box::pin(self.connect(url)).await?;
        let response = read(send(&mut sender, url, request).await?, size_max).await?;
        self.idle.keep(url, sender);
        Ok(response)
    }
}

/// A request for `path` with `headers`.
pub(crate) fn request<B>(method: Method, path: &str, headers: HeaderMap, body: B) -> Request<B> {
    let mut request = Request::new(body);
    *request.method_mut() = method;
    *request.uri_mut() = path.parse().unwrap_or_default();
    *request.headers_mut() = headers;
    request
}

/// Sends a request on a connection to `url`; the answer's body is read by the caller.
pub(crate) async fn send<B: Into<Body>>(
    sender: &mut Connection,
    url: &str,
    request: Request<B>,
) -> Result<Response<Incoming>, Error> {
    let mut request = request.map(Into::into);
    let may_be_intercepted = sender.is_forwarded() && request.uri().path().starts_with("/raft");
    addressee::add_url(request.headers_mut(), url);
    let response = sender.send(request).await?;
    // From a peer, 403 and 410 mean that this member was removed, and stop it. A proxy's access rules must not.
    let status = response.status();
    if may_be_intercepted
        && matches!(status.as_u16(), 403 | 407 | 410)
        && !response.headers().contains_key(crate::CLUSTER_ID)
    {
        return Err(Error::Refused(format!(
            "HTTP_PROXY responds {status} for {url}; list the host in NO_PROXY to connect directly"
        )));
    }
    Ok(response)
}

/// Sends a request whose body is streamed, and reads a response of `size_max` bytes at most. The body may take any time
/// while it makes progress; the response must be complete `response_timeout` after its end.
pub(crate) async fn upload<F: Future<Output = Result<(), Status>> + 'static>(
    sender: &mut Connection,
    url: &str,
    request: Request<impl FnOnce(BodyWriter) -> F>,
    response_timeout: Duration,
    size_max: usize,
) -> Result<Response<Bytes>, Error> {
    let (in_progress, body_ended) = oneshot::channel::<()>();
    let request = request.map(|write| {
        Body::written(|writer| {
            let writing = write(writer);
            async move {
                let _in_progress = in_progress;
                writing.await
            }
        })
    });
    let overdue = async {
        let _dropped = body_ended.await;
        sleep(response_timeout).await;
    };
    tokio::select! {
        response = async { read(send(sender, url, request).await?, size_max).await } => response,
        () = overdue => Err(Error::Timeout),
    }
}

/// Reads a whole answer, of `size_max` bytes at most.
pub(crate) async fn read(response: Response<Incoming>, size_max: usize) -> Result<Response<Bytes>, Error> {
    let (parts, mut body) = response.into_parts();
    let mut whole = BytesMut::new();
    while let Some(piece) = next_piece(&mut body).await? {
        if whole.len() + piece.len() > size_max {
            return Err(Error::TooLarge(size_max));
        }
        whole.extend_from_slice(&piece);
    }
    Ok(Response::from_parts(parts, whole.freeze()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use dial::Address;
    use std::cell::Cell;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    /// Answers the first request, takes the second one without an answer and leaves, and answers all others.
    async fn forgetful(listener: TcpListener, seen: Rc<Cell<u32>>) {
        while let Ok((mut socket, _)) = listener.accept().await {
            let mut bytes = [0; 4096];
            while socket.read(&mut bytes).await.is_ok_and(|count| count > 0) {
                seen.set(seen.get() + 1);
                if seen.get() == 2 {
                    break;
                }
                socket.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
            }
        }
    }

    async fn asked_twice(method: Method) -> (bool, u32) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let seen = Rc::new(Cell::new(0));
        let server = tokio::task::spawn_local(forgetful(listener, seen.clone()));
        let client = Client::new(Dialing { timeout: Duration::from_secs(5), source: None, tls: None });
        let ask = || client.ask(&url, request(method.clone(), "/raft", HeaderMap::new(), Bytes::new()), 10);
        ask().await.unwrap();
        let second = ask().await;
        server.abort();
        (second.is_ok(), seen.get())
    }

    #[tokio::test]
    async fn a_403_of_the_proxy_is_not_taken_for_the_peers() {
        let (to, proxies) = (Address::parse("m.test:1", None).unwrap(), Proxies::new("127.0.0.1:1", "", ""));
        let route = Route::http(&to, false, &proxies).await.unwrap();
        for (header, is_from_peer) in [("Via", false), ("X-Etcd-Cluster-ID", true)] {
            let (near, mut far) = tokio::io::duplex(4096);
            let (mut sender, connection) = Connection::open(&route, near).await.unwrap();
            let respond = async {
                far.read_u8().await.unwrap();
                let response = format!(
                    "HTTP/1.1 403 No\r\n{header}: 1\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
                );
                far.write_all(response.as_bytes()).await.unwrap();
            };
            let sent = send(&mut sender, "", request(Method::POST, "/raft", HeaderMap::new(), Bytes::new()));
            assert_eq!(tokio::join!(sent, respond, connection).0.is_ok(), is_from_peer);
        }
    }

    #[tokio::test]
    async fn what_a_peer_may_have_taken_is_not_sent_again() {
        tokio::task::LocalSet::new()
            .run_until(async {
                assert_eq!(asked_twice(Method::POST).await, (false, 2), "a proposal would be applied twice");
                assert_eq!(asked_twice(Method::GET).await, (true, 3), "questions change nothing");
            })
            .await;
    }
}
