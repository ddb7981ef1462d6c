//! RPCs from a server's HTTP handlers to its own methods, over an in-memory pipe.
//!
//! The server's end of the pipe is served like any connection, so these RPCs get the same checks, limits, metrics,
//! backpressure and graceful shutdown.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use h2::client::{ResponseFuture, SendRequest};
use h2::{Reason, RecvStream, SendStream};
use http::{HeaderMap, HeaderValue, Method, StatusCode, header, uri};
use net::{Code, Counters, Drain, PREFACE, Peer, Status};
use tokio::io::{AsyncReadExt, DuplexStream, duplex};

use crate::accounts::Accounts;
use crate::activity::Activity;
use crate::connection::Limits;
use crate::frame::{PREFIX_BYTES, prefix};
use crate::services::Services;
use crate::{http2, status};

/// One HTTP connection's gRPC client to its own server.
pub(crate) struct Loopback {
    services: Rc<Services>,
    pub(crate) limits: Limits,
    peer: Rc<Peer>,
    drain: Drain,
    counters: Arc<Counters>,
    accounts: Rc<Accounts>,
    client: Rc<Pipe>,
}

/// Opened by an RPC, and kept for the next one. Without it the pipe closes when its RPCs have ended.
type Pipe = RefCell<Option<SendRequest<Bytes>>>;

thread_local! {
    /// The pipes that are kept, oldest first. Each retains buffers as large as its RPCs needed.
    static KEPT: RefCell<VecDeque<Weak<Pipe>>> = const { RefCell::new(VecDeque::new()) };
}

/// Keeps `pipe` for reuse, and closes the oldest if the thread has more than `KEPT_MAX`.
fn keep(pipe: &Rc<Pipe>) {
    let oldest = KEPT.with_borrow_mut(|kept| {
        kept.retain(|pipe| pipe.strong_count() > 0);
        kept.push_back(Rc::downgrade(pipe));
        (kept.len() > KEPT_MAX).then(|| kept.pop_front())?
    });
    drop(oldest.and_then(|pipe| pipe.upgrade()?.take()));
}

impl Loopback {
    /// RPCs come from the address of `peer` and follow `drain`, like those on a connection of its own.
    pub(crate) fn new(
        services: Rc<Services>,
        limits: Limits,
        peer: &Peer,
        drain: Drain,
        counters: Arc<Counters>,
        accounts: Rc<Accounts>,
    ) -> Loopback {
        // Forward only the address: as in etcd, an HTTP client's certificate does not authenticate these RPCs.
        let peer = Rc::new(Peer { address: peer.address, ..Peer::default() });
        Loopback { services, limits, peer, drain, counters, accounts, client: Rc::default() }
    }

    /// Begins an RPC of the method `path`, with `metadata` that HTTP/2 can carry.
    ///
    /// # Errors
    /// UNAVAILABLE during shutdown, INTERNAL for invalid metadata.
    pub(crate) async fn call(
        &self,
        path: &'static str,
        metadata: HeaderMap,
    ) -> Result<(CallRequests, CallAnswers), Status> {
        let target = uri::Builder::new().scheme("http").authority("localhost").path_and_query(path);
        let mut head = http::Request::new(());
        *head.method_mut() = Method::POST;
        *head.uri_mut() = target.build().map_err(|error| internal(&error))?;
        *head.headers_mut() = metadata;
        head.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        head.headers_mut().insert(header::TE, HeaderValue::from_static("trailers"));
        let mut client = match self.client().await?.ready().await {
            Ok(client) => client,
            Err(_) => {
                // The pipe is broken: retry once on a new one. Nothing has been sent yet.
                self.client.take();
                self.client().await?.ready().await.map_err(|error| lost(&error))?
            }
        };
        let (response, stream) = client.send_request(head, false).map_err(|error| internal(&error))?;
        Ok((CallRequests { stream }, CallAnswers { state: Answers::Awaited(response), left: 0 }))
    }

    /// Counts an RPC that was rejected before it could be made.
    pub(crate) fn count_rejected(&self, path: &str, code: Code) {
        self.services.find(path).into_iter().for_each(|method| method.stats.count_rejected(code));
    }

    async fn client(&self) -> Result<SendRequest<Bytes>, Status> {
        if let Some(client) = &*self.client.borrow() {
            return Ok(client.clone());
        }
        let (near, far) = duplex(PIPE_BYTES);
        let mut builder = h2::client::Builder::new();
        builder.initial_window_size(WINDOW_BYTES);
        // The window bounds what a slow client leaves unread, however small its parts are.
        builder.enable_push(false).data_frame_budget(usize::MAX);
        let (client, connection) = builder.handshake(near).await.map_err(|error| lost(&error))?;
        let served = self.serve(far);
        os::unwind::spawn_local(async move {
            // Each end closes the pipe when it is done, which ends the other one.
            let driven = async {
                if let Err(error) = connection.await {
                    tracing::debug!(%error, "RPC from an HTTP handler was aborted");
                }
            };
            tokio::join!(served, driven);
        });
        *self.client.borrow_mut() = Some(client.clone());
        keep(&self.client);
        Ok(client)
    }

    fn serve(&self, mut io: DuplexStream) -> impl Future<Output = ()> + 'static {
        let (services, limits, peer) = (self.services.clone(), self.limits.clone(), self.peer.clone());
        let follower = self.drain.follow();
        let activity = Activity::with_accounts(&limits, self.counters.clone(), self.accounts.clone());
        async move {
            if io.read_exact(&mut [0; PREFACE.len()]).await.is_ok() {
                http2::serve(io, services, &limits, peer, follower, activity, None).await;
            }
        }
    }
}

/// The request half of a loopback RPC.
pub struct CallRequests {
    stream: SendStream<Bytes>,
}

impl CallRequests {
    /// Sends the RPC's only message, which is already encoded, and closes the request stream.
    ///
    /// # Errors
    /// RESOURCE_EXHAUSTED if the message is too large for gRPC. If the RPC has already ended, its response reports why.
    pub fn send_only(mut self, message: &[u8]) -> Result<(), Status> {
        let framed = [&prefix(message.len())?, message].concat();
        let _ended = self.stream.send_data(framed.into(), true);
        Ok(())
    }

    /// Sends a message, encoded, as fast as the handler takes it. Returns whether the RPC goes on.
    ///
    /// # Errors
    /// As [`CallRequests::send_only`].
    pub async fn send(&mut self, message: Vec<u8>) -> Result<bool, Status> {
        let prefix = Bytes::copy_from_slice(&prefix(message.len())?);
        for mut piece in [prefix, message.into()] {
            while piece.has_remaining() {
                self.stream.reserve_capacity(piece.len());
                let room = match self.stream.capacity() {
                    0 => poll_fn(|cx| self.stream.poll_capacity(cx)).await,
                    room => Some(Ok(room)),
                };
                let Some(Ok(room)) = room else { return Ok(false) };
                let next = piece.split_to(room.min(piece.len()));
                if self.stream.send_data(next, false).is_err() {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Closes the request stream.
    pub fn end(mut self) {
        let _ended = self.stream.send_data(Bytes::new(), true);
    }
}

impl fmt::Debug for CallRequests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CallRequests")
    }
}

/// The response half of a loopback RPC. Dropping it early cancels the RPC.
pub struct CallAnswers {
    state: Answers,
    /// Bytes of the present message that were not taken yet.
    left: usize,
}

enum Answers {
    Awaited(ResponseFuture),
    /// The response body, and the bytes received from it that are not consumed yet.
    Open(RecvStream, Bytes),
    Ended,
}

impl CallAnswers {
    /// Waits for the response headers and returns them. Must be called first, and only once.
    ///
    /// # Errors
    /// The RPC's status, if it failed before its first message.
    pub async fn head(&mut self) -> Result<HeaderMap, Status> {
        let Answers::Awaited(response) = std::mem::replace(&mut self.state, Answers::Ended) else {
            return Err(Status::new(Code::Internal, "response headers were sent twice"));
        };
        let (head, body) = response.await.map_err(|error| lost(&error))?.into_parts();
        match status::read_from(&head.headers) {
            Some(status) if status.code != Code::Ok => return Err(Status { is_counted: true, ..status }),
            Some(_) => {}
            None if head.status == StatusCode::OK => self.state = Answers::Open(body, Bytes::new()),
            None => return Err(Status::new(Code::Unknown, format!("responded with {}", head.status))),
        }
        Ok(head.headers)
    }

    /// Whether the RPC has ended and all of its messages were taken.
    pub fn has_ended(&self) -> bool {
        matches!(self.state, Answers::Ended)
    }

    /// Waits for the next message and returns its length in bytes, or `None` if the RPC has ended with OK. The caller
    /// must have consumed the previous message.
    ///
    /// # Errors
    /// The status with which the RPC failed.
    pub async fn message(&mut self) -> Result<Option<usize>, Status> {
        let mut prefix = Vec::with_capacity(PREFIX_BYTES);
        while prefix.len() < PREFIX_BYTES {
            let Some(bytes) = self.take(PREFIX_BYTES - prefix.len()).await? else { return Ok(None) };
            prefix.extend_from_slice(&bytes);
        }
        let length = (&prefix[1..]).get_u32();
        self.left = usize::try_from(length).unwrap_or(usize::MAX);
        Ok(Some(self.left))
    }

    /// The next bytes of the current message; empty at its end. The handler can send more only as these are consumed.
    ///
    /// # Errors
    /// The RPC ended in the middle of the message.
    pub async fn bytes(&mut self) -> Result<Bytes, Status> {
        if self.left == 0 {
            return Ok(Bytes::new());
        }
        let Some(bytes) = self.take(self.left).await? else {
            return Err(Status::new(Code::Unavailable, "the response is truncated"));
        };
        self.left -= bytes.len();
        Ok(bytes)
    }

    /// Between 1 and `max` bytes, or `None` if the RPC has ended with OK.
    async fn take(&mut self, max: usize) -> Result<Option<Bytes>, Status> {
        let Answers::Open(body, rest) = &mut self.state else { return Ok(None) };
        while rest.is_empty() {
            match body.data().await {
                Some(Ok(bytes)) => {
                    // Fails only for more than was received.
                    let _released = body.flow_control().release_capacity(bytes.len());
                    *rest = bytes;
                }
                Some(Err(error)) => return Err(lost(&error)),
                None => {
                    let trailers = body.trailers().await.map_err(|error| lost(&error))?;
                    self.state = Answers::Ended;
                    return match trailers.as_ref().and_then(status::read_from) {
                        Some(status) if status.code == Code::Ok => Ok(None),
                        Some(status) => Err(Status { is_counted: true, ..status }),
                        None => Err(Status::new(Code::Internal, "the RPC ended without a status")),
                    };
                }
            }
        }
        Ok(Some(rest.split_to(max.min(rest.len()))))
    }
}

impl fmt::Debug for CallAnswers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallAnswers").field("left", &self.left).finish_non_exhaustive()
    }
}

/// The status for a broken pipe or a reset stream.
fn lost(error: &h2::Error) -> Status {
    match error.reason() {
        Some(Reason::CANCEL) => Status::cancelled(),
        _ => Status::new(Code::Unavailable, "transport is closing"),
    }
}

fn internal(error: &dyn fmt::Display) -> Status {
    Status::new(Code::Internal, error.to_string())
}

/// Idle pipes per thread.
const KEPT_MAX: usize = 64;
/// What may be in the pipe in each direction.
const PIPE_BYTES: usize = 16 << 10;
/// The flow control window of a loopback response. Every JSON watcher that waits for memory holds this much.
const WINDOW_BYTES: u32 = 16 << 10;
