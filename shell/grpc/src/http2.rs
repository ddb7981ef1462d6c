//! gRPC over one HTTP/2 connection.

use os::unwind;
use std::future::{Future, poll_fn};
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Instant;

use admission::Reservation;
use h2::RecvStream;
use h2::server::{Connection, SendResponse};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use net::{Code, Counters, Drain, Follower, PREFACE, Peer, Phase, Status};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::activity::{Activity, OpenCall, Outgoing};
use crate::call::{GRPC_ENCODING, Incoming, MessageLimits, Responder, UnaryCall};
use crate::connection::Limits;
use crate::gzip::Encoding;
use crate::http_streams::HttpStreams;
use crate::keepalive::{Keepalive, KeepalivePolicy, Stall};
use crate::meter::{Meter, PingPolicy, Violation};
use crate::moved::MoveTimer;
use crate::services::{self, Kind, Life, Services};
use crate::status::quote;
use crate::stream::StreamCall;
use crate::wire::Wire;
use crate::{headers, timeout};

/// Serves gRPC on `io`, whose preface was read already, until either side ends. `http` takes the requests that are not gRPC.
pub(crate) async fn serve<IO: AsyncRead + AsyncWrite + Unpin + 'static>(
    io: IO,
    services: Rc<Services>,
    limits: &Limits,
    peer: Rc<Peer>,
    follower: Follower,
    activity: Rc<Activity>,
    http: Option<Rc<HttpStreams>>,
) {
    // No ping policy with TLS, as in Go etcd, whose TLS port is served by an HTTP/2 library that has none.
    let interval_min = (!peer.is_encrypted).then_some(limits.ping_interval_min);
    let meter = Meter::new(PingPolicy { interval_min }, Instant::now());
    let wire = Wire::new(io, PREFACE, meter, activity.clone());
    if http.is_some() {
        wire.escape_paths();
    }
    let connection = match handshake(&wire, limits, &follower, services.admission.is_some()).await {
        Ok(Some(connection)) => connection,
        Ok(None) => return,
        Err(error) => return tracing::debug!(%error, "http2 handshake failed"),
    };
    let mut driver = Driver {
        keepalive: None,
        // The gateway's connection is internal.
        move_timer: (!activity.accounts.anonymous().is_translated())
            .then(|| MoveTimer::new(services.moved.clone())),
        frame_slots: Reservation::intake(activity.accounts.anonymous()),
        stall: Stall::new(limits.keepalive_timeout),
        ended: None,
        connection,
        wire: wire.clone(),
        services,
        http,
        message_max: limits.message_received_max,
        peer,
        activity,
        follower,
        streams: Drain::new(),
        is_told: false,
        is_widened: false,
    };
    let policy = KeepalivePolicy { interval: limits.keepalive_interval, timeout: limits.keepalive_timeout };
    driver.keepalive = driver.connection.ping_pong().map(|ping_pong| Keepalive::new(policy, ping_pong));
    poll_fn(|cx| driver.follower_registered(cx)).await;
    let ended = poll_fn(|cx| driver.poll(cx)).await;
    if let Some(counter) = fault(wire.violation(), ended.as_ref().err(), driver.activity.counters()) {
        counter.fetch_add(1, Ordering::Relaxed);
        let message = match (wire.violation(), &ended) {
            (Some(Violation::TooManyPings), _) => {
                "it pings more often than --grpc-keepalive-min-time allows".to_owned()
            }
            (None, Err(error)) => error.to_string(),
            _ => "it floods the server with control frames".to_owned(),
        };
        observe::events::count_rejection(observe::events::Cause::Connection, &driver.peer.name(), &message);
    }
    if let Err(error) = &ended {
        tracing::debug!(%error, "http2 connection ended");
    }
    if let Some(violation) = wire.violation() {
        tracing::warn!(target: observe::events::COUNTED, peer = ?driver.peer.address, ?violation, "closed a connection that flooded the server with control frames");
        wire.refuse(violation).await;
    } else if ended.is_ok() && wire.is_closing() {
        tokio::select! {
            () = wire.linger() => {}
            () = driver.follower.reached(Phase::Closing) => {}
        }
    }
}

/// The counter for a connection that was closed because its client misbehaved or stopped responding.
fn fault<'a>(
    violation: Option<Violation>,
    ended: Option<&Ended>,
    counters: &'a Counters,
) -> Option<&'a AtomicU64> {
    match violation {
        Some(Violation::Flood) => return Some(&counters.floods),
        Some(Violation::TooManyPings) => return Some(&counters.ping_floods),
        None => {}
    }
    match ended? {
        // `h2` has flood limits of its own, mainly on CONTINUATION frames.
        Ended::Protocol(error)
            if !error.is_remote() && error.reason() == Some(h2::Reason::ENHANCE_YOUR_CALM) =>
        {
            Some(&counters.floods)
        }
        Ended::Stuck => Some(&counters.unread),
        Ended::Silent => Some(&counters.silent),
        Ended::Protocol(_) | Ended::Write(_) | Ended::Memory => None,
    }
}

/// Performs the HTTP/2 handshake. Returns `None` if the server begins to shut down meanwhile.
async fn handshake<IO: AsyncRead + AsyncWrite + Unpin>(
    wire: &Wire<IO>,
    limits: &Limits,
    follower: &Follower,
    has_budget: bool,
) -> Result<Option<Connection<Wire<IO>, Outgoing>>, Ended> {
    let mut builder = h2::server::Builder::new();
    builder
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .initial_window_size(STREAM_WINDOW_BYTES)
        .max_header_list_size(HEADER_LIST_BYTES_MAX)
        .data_frame_budget(if has_budget { BUDGETED_UNREAD_FRAMES_MAX } else { UNREAD_FRAMES_MAX } * 256)
        // The meter limits floods by rate (contract C11). These `h2` limits count over a connection's life, and would
        // close legitimate ones.
        .max_pending_accept_reset_streams(usize::MAX)
        .max_local_error_reset_streams(None);
    if (1..u32::MAX).contains(&limits.concurrent_streams_max) {
        builder.max_concurrent_streams(limits.concurrent_streams_max);
    }
    let mut handshake = pin!(builder.handshake(wire.clone()));
    poll_fn(|cx| {
        if follower.phase() > Phase::Serving {
            return Poll::Ready(Ok(None));
        }
        let connection = handshake.as_mut().poll(cx).map_ok(Some).map_err(Ended::from);
        let _unwritten_waits = wire.poll_write_gathered(cx)?;
        connection
    })
    .await
}

/// Drives one connection; one task.
struct Driver<IO> {
    connection: Connection<Wire<IO>, Outgoing>,
    wire: Wire<IO>,
    services: Rc<Services>,
    http: Option<Rc<HttpStreams>>,
    message_max: usize,
    peer: Rc<Peer>,
    activity: Rc<Activity>,
    follower: Follower,
    /// Tells the streaming RPCs of this connection that the server drains.
    streams: Drain,
    /// Whether the graceful shutdown with GOAWAY has begun.
    is_told: bool,
    /// `None` if the connection stays open after a move; see [`Services::close_connections_when`].
    move_timer: Option<MoveTimer>,
    /// Whether the stream window fits the largest request.
    is_widened: bool,
    keepalive: Option<Keepalive>,
    stall: Stall,
    frame_slots: Reservation,
    /// The result of the `h2` connection once it has ended. Buffered output is still written.
    ended: Option<Result<(), h2::Error>>,
}

impl<IO: AsyncRead + AsyncWrite + Unpin> Driver<IO> {
    fn follower_registered(&self, cx: &Context<'_>) -> Poll<()> {
        self.follower.register(cx);
        self.move_timer.iter().for_each(|timer| timer.register(cx));
        Poll::Ready(())
    }

    /// Reads the available frames, starts RPCs, responds to those that need not wait, and writes all output at once.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Ended>> {
        match self.follower.phase() {
            Phase::Closing => return Poll::Ready(Ok(())),
            Phase::Draining if !self.is_told => {
                self.is_told = true;
                self.connection.graceful_shutdown();
                self.streams.advance(Phase::Draining);
            }
            _ => {}
        }
        if self.move_timer.as_mut().is_some_and(|timer| timer.poll_expired(cx).is_ready()) {
            self.connection.graceful_shutdown();
        }
        self.widen_for_large_requests();
        let machine = if self.ended.is_none() { self.poll_machine(cx) } else { Machine::Rests };
        let written = self.wire.poll_write_gathered(cx).map_err(Ended::from)?;
        if self.wire.violation().is_some() {
            return Poll::Ready(Ok(()));
        }
        if let Err(rejection) = self.frame_slots.try_cover(self.wire.take_frames_read() * FRAME_SLOT_BYTES) {
            self.activity.accounts.reject(self.activity.accounts.anonymous(), rejection);
            return Poll::Ready(Err(Ended::Memory));
        }
        if written.is_ready()
            && let Some(ended) = self.ended.take()
        {
            return Poll::Ready(ended.map_err(Ended::from));
        }
        if machine == Machine::Rests && self.wire.needs_repoll() {
            cx.waker().wake_by_ref();
        }
        if self.stall.poll_dead(cx, self.wire.stuck_at()).is_ready() {
            if written.is_pending() && self.must_close_stalled() {
                return Poll::Ready(Err(Ended::Stuck));
            }
            // A slow client may still be reading a wide window. One that is not will fill the socket.
            self.activity.pace.suspend(Instant::now());
        }
        if let Some(keepalive) = &mut self.keepalive
            && keepalive.poll_dead(cx, self.wire.last_sign()).is_ready()
        {
            return Poll::Ready(Err(Ended::Silent));
        }
        if self.activity.pace.wants_ping()
            && let Some(keepalive) = &mut self.keepalive
        {
            keepalive.ping();
        }
        Poll::Pending
    }

    /// etcd keeps the connection of a paused client, so it is closed only if it has ended or others need its memory.
    fn must_close_stalled(&self) -> bool {
        let account = self.activity.account();
        let is_memory_short = account.budget().waiting() > 0 || account.budget().are_sockets_full();
        !self.activity.has_written.get()
            && (self.ended.is_some() || self.wire.is_closing() || is_memory_short)
    }

    /// Lets a client that sends large requests send each in one round trip. Others keep the narrow window, which bounds
    /// the small messages that queue up on a stream.
    fn widen_for_large_requests(&mut self) {
        if !self.is_widened && self.activity.largest_request.get() >= STREAM_WINDOW_BYTES as usize / 2 {
            let window = u32::try_from(self.message_max).unwrap_or(u32::MAX);
            let window = window.clamp(STREAM_WINDOW_BYTES, STREAM_WINDOW_BYTES_MAX);
            // Fails until the client has acknowledged the first SETTINGS.
            self.is_widened = self.connection.set_initial_window_size(window).is_ok();
        }
    }

    /// Polls the `h2` connection, and starts the RPCs that it has received.
    fn poll_machine(&mut self, cx: &mut Context<'_>) -> Machine {
        for _ in 0..CALLS_PER_POLL_MAX {
            match self.connection.poll_accept(cx) {
                Poll::Pending => return Machine::Rests,
                Poll::Ready(Some(Ok((request, stream)))) => self.accept(request, stream),
                Poll::Ready(ended) => {
                    self.ended = Some(ended.transpose().map(drop));
                    return Machine::Rests;
                }
            }
        }
        // More are waiting; other connections of this thread come first.
        cx.waker().wake_by_ref();
        Machine::IsBusy
    }

    fn accept(&mut self, request: http::Request<RecvStream>, mut stream: SendResponse<Outgoing>) {
        if let Some(timer) = self.move_timer.as_ref().filter(|_| self.services.moved.has_happened()) {
            self.connection.graceful_shutdown();
            if !timer.is_new() {
                // gRPC clients repeat a refused request on a new connection, even a write.
                return stream.send_reset(h2::Reason::REFUSED_STREAM);
            }
        }
        self.start(request, stream);
    }

    /// Validates an RPC in grpc-go's order, admits it and runs it.
    fn start(&self, request: http::Request<RecvStream>, stream: SendResponse<Outgoing>) {
        if let Some(http) = self.http.as_ref().filter(|http| http.serves(&request)) {
            return http.clone().start(request, stream, self.services.clone(), self.activity.clone());
        }
        let (head, body) = request.into_parts();
        headers::show(&head);
        let content_type = head.headers.get(header::CONTENT_TYPE);
        let Some(echoed) = content_type_echoed(content_type) else {
            let text = format!("invalid gRPC request content-type {}", quote(bytes_of(content_type)));
            let responder = self.responder(stream, GRPC);
            let status = Status::new(Code::InvalidArgument, text);
            return responder.refusal(StatusCode::UNSUPPORTED_MEDIA_TYPE, self.ending(&head, &status));
        };
        let responder = self.responder(stream, echoed);
        let deadline = match deadline(&head.headers) {
            Ok(deadline) => deadline,
            Err(status) => return responder.refusal(StatusCode::BAD_REQUEST, self.ending(&head, &status)),
        };
        if head.method != Method::POST {
            let method = quote(head.method.as_str().as_bytes());
            let text = format!("Received a HEADERS frame with :method {method} which should be POST");
            let status = Status::new(Code::Internal, text);
            return responder.refusal(StatusCode::METHOD_NOT_ALLOWED, self.ending(&head, &status));
        }
        if deadline.is_some_and(|deadline| deadline.is_past) {
            return responder.status(self.ending(&head, &Status::deadline_exceeded()));
        }
        let method = match self.services.find(head.uri.path()) {
            Ok(method) => method.clone(),
            Err(status) => return responder.status(self.ending(&head, &status)),
        };
        let encoding = match Encoding::announced(head.headers.get(GRPC_ENCODING)) {
            Ok(encoding) => encoding,
            Err(status) => return responder.unknown_encoding(self.ending(&head, &status)),
        };
        let charge = match self.activity.accounts.admit(&self.activity, &head) {
            Ok(charge) => charge,
            Err(status) => {
                method.stats.count_rejected(status.code);
                return responder.status(self.ending(&head, &status));
            }
        };
        let context = services::Context {
            headers: head.headers,
            deadline: deadline.map(|deadline| deadline.at),
            peer: self.peer.clone(),
        };
        let incoming = Incoming {
            body,
            responder: responder.encoded(encoding),
            context,
            message: MessageLimits { encoding, bytes_max: self.message_max },
            activity: self.activity.clone(),
            charge,
        };
        self.run(method, incoming);
    }

    /// For an RPC that ends before its handler.
    fn ending<'s>(&self, head: &http::request::Parts, status: &'s Status) -> crate::accounts::Ending<'s> {
        self.activity.accounts.ending(&self.activity.account_for(&head.headers), head.uri.path(), status)
    }

    fn run(&self, method: Rc<services::Method>, incoming: Incoming) {
        if let Kind::Stream(handler, life) = &method.kind {
            let follower = (*life == Life::Endless).then(|| self.streams.follow());
            let call = StreamCall::new(method.clone(), handler, incoming, follower);
            unwind::spawn_local(call);
            return;
        }
        let mut call = UnaryCall::new(method, incoming);
        // Most requests are complete by now and many handlers never wait, so try without a task first. The no-op waker
        // loses no wake-up, because a spawned task polls again with its own.
        if call.poll_run(&mut Context::from_waker(Waker::noop())).is_pending() {
            unwind::spawn_local(call);
        }
    }

    fn responder(&self, stream: SendResponse<Outgoing>, content_type: HeaderValue) -> Responder {
        Responder::new(stream, content_type, OpenCall::new(self.activity.clone()))
    }
}

/// The state of the `h2` connection after a poll.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Machine {
    /// It has done all it can for the moment.
    Rests,
    /// More RPCs may be waiting to be started.
    IsBusy,
}

/// Why a connection ended abnormally.
#[derive(Debug, thiserror::Error)]
enum Ended {
    #[error("protocol")]
    Protocol(#[from] h2::Error),
    #[error("write")]
    Write(#[from] io::Error),
    #[error("keepalive ping timed out")]
    Silent,
    #[error("client is not reading its responses")]
    Stuck,
    #[error("client has no memory for its frames")]
    Memory,
}

/// The content type of the response to a request of `content_type`: the same, so that a subtype comes back. `None` for
/// what is not gRPC.
fn content_type_echoed(content_type: Option<&HeaderValue>) -> Option<HeaderValue> {
    let subtype = content_type?.as_bytes().strip_prefix(GRPC.as_bytes())?;
    match subtype {
        [] | [b'+' | b';'] => Some(GRPC),
        b"+proto" | b";proto" => Some(GRPC_PROTO),
        [b'+' | b';', rest @ ..] => HeaderValue::from_bytes(&[GRPC.as_bytes(), b"+", rest].concat()).ok(),
        _ => None,
    }
}

fn bytes_of(value: Option<&HeaderValue>) -> &[u8] {
    value.map(HeaderValue::as_bytes).unwrap_or_default()
}

/// A caller's deadline.
#[derive(Clone, Copy)]
struct Deadline {
    at: Instant,
    is_past: bool,
}

/// The deadline from `grpc-timeout`; `None` without that header, or if the timeout overflows the clock.
fn deadline(headers: &HeaderMap) -> Result<Option<Deadline>, Status> {
    let Some(value) = headers.get(GRPC_TIMEOUT) else {
        return Ok(None);
    };
    let timeout = timeout::parse(value.as_bytes())?;
    let at = Instant::now().checked_add(timeout);
    Ok(at.map(|at| Deadline { at, is_past: timeout.is_zero() }))
}

const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");
const GRPC_PROTO: HeaderValue = HeaderValue::from_static("application/grpc+proto");
const GRPC_TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");

/// The connection's flow control window: the bytes that a client may send, on all streams, before handlers read them.
const CONNECTION_WINDOW_BYTES: u32 = 256 << 20;
/// The most tiny DATA frames that a connection may have unread, since each has a memory overhead. Legitimate clients
/// reach tens of thousands. `h2` charges each frame 256 minus its length.
const UNREAD_FRAMES_MAX: usize = 256 * 1024;
/// The limit with a memory budget. It is lower because RPCs then drain their frames at once.
const BUDGETED_UNREAD_FRAMES_MAX: usize = 32 * 1024;
/// The memory of one slot in the frame buffer of `h2`, which keeps its peak size for the life of the connection.
const FRAME_SLOT_BYTES: u64 = 256;
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
const STREAM_WINDOW_BYTES_MAX: u32 = 32 << 20;
/// The limit on a request's headers; Go's is 16 MiB. An RPC holds them until its message arrives, and short headers
/// take several times their size in memory.
const HEADER_LIST_BYTES_MAX: u32 = 64 << 10;
/// RPCs started before other connections of the thread get their turn.
const CALLS_PER_POLL_MAX: usize = 256;
