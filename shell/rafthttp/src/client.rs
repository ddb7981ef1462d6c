//! HTTP/1.1 requests to the peer port of other members.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use grpc::{Body, BodyWriter, ByteStream, Status, WriteTimeout};
use http::header::HOST;
use http::{HeaderMap, HeaderValue, Method, Request, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpSocket, TcpStream, UnixSocket, lookup_host};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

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
    #[error("{}", with_cause(.0))]
    Http(#[from] hyper::Error),
    /// It took too long.
    #[error("timed out")]
    Timeout,
    /// The answer is an error.
    #[error("the peer answers {0}")]
    Status(u16),
    /// It cannot tell; why.
    #[error("{0}")]
    Refused(String),
    /// It says something else than was asked for.
    #[error("unusable answer: {0}")]
    Answer(String),
    /// More than was asked for.
    #[error("the answer is longer than {0} bytes")]
    TooLarge(usize),
}

/// hyper's own text names only the operation, not the timeout or reset that failed it.
fn with_cause(error: &hyper::Error) -> String {
    std::error::Error::source(error).map_or_else(|| error.to_string(), |cause| format!("{error}: {cause}"))
}

/// How connections are made.
#[derive(Clone, Debug)]
pub struct Dialing {
    /// How long it may take until one stands: as in etcd a second and an election timeout.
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
    idle: RefCell<BTreeMap<String, Vec<Idle>>>,
}

#[derive(Debug)]
struct Idle {
    sender: SendRequest<Body>,
    since: Instant,
}

/// Go closes a connection that was idle for 5 s; one that it may be closing is not used.
const IDLE_MAX: Duration = Duration::from_secs(4);
/// How long the body of a request may make no progress. This also closes the connection of a request that its caller has
/// abandoned, which hyper would try to flush for ever.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(30);

impl Client {
    /// A client without connections.
    pub fn new(dialing: Dialing) -> Rc<Self> {
        Rc::new(Self { dialing, idle: RefCell::default() })
    }

    /// A new connection to `url`, a peer URL.
    ///
    /// # Errors
    /// [`Error::Dial`], [`Error::Http`], [`Error::Timeout`].
    pub(crate) async fn connect(&self, url: &str) -> Result<SendRequest<Body>, Error> {
        let connect = async {
            let io = dial(url, &self.dialing).await;
            let failed = |error: io::Error| Error::Dial {
                url: url.into(),
                reason: os::words(&error),
                is_deserted: error.kind() == io::ErrorKind::ConnectionRefused,
            };
            let io = WriteTimeout::new(io.map_err(failed)?, STALL_TIMEOUT);
            let (sender, connection) = handshake(TokioIo::new(io)).await?;
            // Its failure is also that of the request under way.
            tokio::task::spawn_local(async { drop(connection.await) });
            Ok(sender)
        };
        let late = || Error::Dial { url: url.into(), reason: "i/o timeout".into(), is_deserted: false };
        timeout(self.dialing.timeout, connect).await.unwrap_or_else(|_| Err(late()))
    }

    /// Asks `url`, a peer URL, for `path` and reads the whole answer, of `size_max` bytes at most.
    ///
    /// A connection that was idle may just be ending. Then the request goes by a new one, but only if it changes nothing or has
    /// not left: what the other member may have taken, a proposal above all, must not come to it twice.
    ///
    /// # Errors
    /// [`Error`]; with [`Error::Dial`] the request has certainly not left.
    pub async fn ask(
        &self,
        url: &str,
        request: Request<Bytes>,
        size_max: usize,
    ) -> Result<Response<Bytes>, Error> {
        if let Some(mut sender) = self.take_idle(url) {
            let answered = match send(&mut sender, url, again(&request)).await {
                Ok(response) => read(response, size_max).await,
                Err(error) => Err(error),
            };
            let has_not_left = matches!(&answered, Err(Error::Http(error)) if error.is_canceled());
            if answered.is_ok() {
                self.keep(url, sender);
            }
            if answered.is_ok() || (request.method() != Method::GET && !has_not_left) {
                return answered;
            }
        }
        let mut sender = self.connect(url).await?;
        let response = read(send(&mut sender, url, request).await?, size_max).await?;
        self.keep(url, sender);
        Ok(response)
    }

    fn take_idle(&self, url: &str) -> Option<SendRequest<Body>> {
        let mut idle = self.idle.borrow_mut();
        let connections = idle.get_mut(url)?;
        while let Some(connection) = connections.pop() {
            if connection.since.elapsed() < IDLE_MAX && !connection.sender.is_closed() {
                return Some(connection.sender);
            }
        }
        idle.remove(url);
        None
    }

    fn keep(&self, url: &str, sender: SendRequest<Body>) {
        if sender.is_closed() {
            return;
        }
        let mut idle = self.idle.borrow_mut();
        let connections = idle.entry(url.to_owned()).or_default();
        connections.retain(|connection| connection.since.elapsed() < IDLE_MAX);
        connections.push(Idle { sender, since: Instant::now() });
    }
}

/// The same request once more.
fn again(request: &Request<Bytes>) -> Request<Bytes> {
    let mut copy = Request::new(request.body().clone());
    *copy.method_mut() = request.method().clone();
    *copy.uri_mut() = request.uri().clone();
    *copy.headers_mut() = request.headers().clone();
    copy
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
    sender: &mut SendRequest<Body>,
    url: &str,
    request: Request<B>,
) -> Result<Response<Incoming>, Error> {
    let (mut parts, body) = request.into_parts();
    let host = url.split_once("://").map_or(url, |(_, address)| address);
    parts.headers.insert(HOST, HeaderValue::from_str(host).unwrap_or(HeaderValue::from_static("")));
    Ok(sender.send_request(Request::from_parts(parts, body.into())).await?)
}

/// Sends a request whose body is streamed, and reads a response of `size_max` bytes at most. The body may take any time
/// while it makes progress; the response must be complete `response_timeout` after its end.
pub(crate) async fn upload<F: Future<Output = Result<(), Status>> + 'static>(
    sender: &mut SendRequest<Body>,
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
    while let Some(frame) = body.frame().await {
        if let Ok(data) = frame?.into_data() {
            if whole.len() + data.len() > size_max {
                return Err(Error::TooLarge(size_max));
            }
            whole.extend_from_slice(&data);
        }
    }
    Ok(Response::from_parts(parts, whole.freeze()))
}

async fn dial(url: &str, dialing: &Dialing) -> io::Result<Box<dyn ByteStream>> {
    let (scheme, address) = url.split_once("://").unwrap_or(("", url));
    let (io, host): (Box<dyn ByteStream>, _) = match scheme {
        "http" | "https" => {
            let stream = connect_from(dialing.source, address).await?;
            grpc::prepare_connection(&stream)?;
            (Box::new(stream), address.rsplit_once(':').map_or(address, |(host, _)| host))
        }
        "unix" | "unixs" => {
            let socket = UnixSocket::new_stream()?;
            grpc::Reserve::Files.check(&socket)?;
            (Box::new(socket.connect(address).await?), "localhost")
        }
        _ => return Err(io::Error::new(io::ErrorKind::InvalidInput, format!("unknown scheme {scheme:?}"))),
    };
    if matches!(scheme, "http" | "unix") {
        return Ok(io);
    }
    let tls = match &dialing.tls {
        Some(tls) => tls,
        None => tls::Client::of_system().map_err(io::Error::other)?,
    };
    Ok(Box::new(tls.connect(io, host).await?))
}

/// Connects to the first address of `to`, `host:port`, that can be reached from `source`.
async fn connect_from(source: Option<IpAddr>, to: &str) -> io::Result<TcpStream> {
    let from = source.map(|source| format!(" from {source}")).unwrap_or_default();
    let mut failed = io::Error::new(io::ErrorKind::NotFound, format!("no address to be reached{from}"));
    for address in
        lookup_host(to).await?.filter(|to| source.is_none_or(|from| from.is_ipv4() == to.is_ipv4()))
    {
        let connect = async {
            let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
            // Each request that is forwarded to a hung leader holds a connection.
            grpc::Reserve::Files.check(&socket)?;
            if let Some(source) = source {
                socket.bind(SocketAddr::new(source, 0))?;
            }
            socket.connect(address).await
        };
        match connect.await {
            Ok(stream) => return Ok(stream),
            Err(error) => failed = error,
        }
    }
    Err(failed)
}

#[cfg(test)]
mod tests {
    use super::*;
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
    async fn what_a_peer_may_have_taken_is_not_sent_again() {
        tokio::task::LocalSet::new()
            .run_until(async {
                assert_eq!(asked_twice(Method::POST).await, (false, 2), "a proposal would be applied twice");
                assert_eq!(asked_twice(Method::GET).await, (true, 3), "questions change nothing");
            })
            .await;
    }
}
