//! Calls of a server's own methods from its HTTP handlers: gRPC over a pipe in memory.
//!
//! The other end of the pipe is served like any connection, so that whoever comes this way meets the same checks, limits
//! and counters, waits as others do, and is told likewise when the server stops.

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
use crate::http2;
use crate::services::Services;
use crate::status;

/// The way of one HTTP connection to the methods of its server.
pub(crate) struct Loopback {
    services: Rc<Services>,
    pub(crate) limits: Limits,
    peer: Rc<Peer>,
    drain: Drain,
    counters: Arc<Counters>,
    accounts: Rc<Accounts>,
    client: Rc<Pipe>,
}

/// Opened by a call, and kept for the next one. Without it the pipe closes when its calls have ended.
type Pipe = RefCell<Option<SendRequest<Bytes>>>;

thread_local! {
    /// The pipes that are kept, oldest first. Each retains buffers as large as its calls needed.
    static KEPT: RefCell<VecDeque<Weak<Pipe>>> = const { RefCell::new(VecDeque::new()) };
}

/// Keeps `pipe`, and closes the oldest of too many.
fn keep(pipe: &Rc<Pipe>) {
    let oldest = KEPT.with_borrow_mut(|kept| {
        kept.retain(|pipe| pipe.strong_count() > 0);
        kept.push_back(Rc::downgrade(pipe));
        (kept.len() > KEPT_MAX).then(|| kept.pop_front())?
    });
    drop(oldest.and_then(|pipe| pipe.upgrade()?.take()));
}

impl Loopback {
    /// Calls come from the address of `peer` and follow `drain`, like those on a connection of its own.
    pub(crate) fn new(
        services: Rc<Services>,
        limits: Limits,
        peer: &Peer,
        drain: Drain,
        counters: Arc<Counters>,
        accounts: Rc<Accounts>,
    ) -> Loopback {
        // Nothing but the address: as in etcd, who has proved more about himself does not call with it this way.
        let peer = Rc::new(Peer { address: peer.address, ..Peer::default() });
        Loopback { services, limits, peer, drain, counters, accounts, client: Rc::default() }
    }

    /// Begins a call of the method `path`, with `metadata` that HTTP/2 can carry.
    ///
    /// # Errors
    /// UNAVAILABLE when the server stops, INTERNAL for metadata that it cannot.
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
                // The next one may do better.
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
        unwind::spawn_local(async move {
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

/// What a caller sends.
pub struct CallRequests {
    stream: SendStream<Bytes>,
}

impl CallRequests {
    /// Sends the one message of a call that has no more, encoded.
    ///
    /// # Errors
    /// RESOURCE_EXHAUSTED for one that gRPC cannot carry. That the call has ended is not one: its answer says why.
    pub fn send_only(mut self, message: &[u8]) -> Result<(), Status> {
        let framed = [&prefix(message.len())?, message].concat();
        let _ended = self.stream.send_data(framed.into(), true);
        Ok(())
    }

    /// Sends a message, encoded, as fast as the handler takes it. Returns whether the call goes on.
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

    /// Says that no more comes.
    pub fn end(mut self) {
        let _ended = self.stream.send_data(Bytes::new(), true);
    }
}

impl fmt::Debug for CallRequests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CallRequests")
    }
}

/// What comes back. The call is cancelled when this is dropped before its end.
pub struct CallAnswers {
    state: Answers,
    /// Bytes of the present message that were not taken yet.
    left: usize,
}

enum Answers {
    Awaited(ResponseFuture),
    /// The answers, and what has arrived of them.
    Open(RecvStream, Bytes),
    Ended,
}

impl CallAnswers {
    /// Waits for the beginning of the answer and returns its metadata. To be called first, and once.
    ///
    /// # Errors
    /// What the call ended with, if it has no messages.
    pub async fn head(&mut self) -> Result<HeaderMap, Status> {
        let Answers::Awaited(response) = std::mem::replace(&mut self.state, Answers::Ended) else {
            return Err(Status::new(Code::Internal, "response headers were sent twice"));
        };
        let (head, body) = response.await.map_err(|error| lost(&error))?.into_parts();
        match status::read_from(&head.headers) {
            Some(status) if status.code != Code::Ok => return Err(status),
            Some(_) => {}
            None if head.status == StatusCode::OK => self.state = Answers::Open(body, Bytes::new()),
            None => return Err(Status::new(Code::Unknown, format!("responded with {}", head.status))),
        }
        Ok(head.headers)
    }

    /// Whether the call has ended and all of its messages were taken.
    pub fn has_ended(&self) -> bool {
        matches!(self.state, Answers::Ended)
    }

    /// Waits for the next message and returns its length in bytes, `None` when the call has ended in order. The message
    /// before has to be taken to its end.
    ///
    /// # Errors
    /// What the call ended with.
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

    /// The next bytes of the message, as they come; none at its end. More is read from the handler only when this is
    /// asked for.
    ///
    /// # Errors
    /// What the call ended with in the middle of the message.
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

    /// Between 1 and `max` bytes, `None` when the call has ended in order.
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
                        Some(status) => Err(status),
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

/// What it means that the pipe or the call was cut off.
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
/// What a handler may send ahead of who reads its answer. Every JSON watcher that waits for memory holds this much.
const WINDOW_BYTES: u32 = 16 << 10;
