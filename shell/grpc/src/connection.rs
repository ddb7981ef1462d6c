//! Whether a connection is served as gRPC or as plain HTTP (contract C25), and within which limits.

use std::cell::LazyCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use admission::{Account, Reservation};
use net::{Connection, ConnectionLimit, Drain, HttpRequest, HttpResponse, LocalFuture, Peer, Version};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::accounts::Accounts;
use crate::activity::Activity;
use crate::eviction::READ_GRACE;
use crate::http_connection::HttpConnection;
use crate::http_streams::HttpStreams;
use crate::http2;
use crate::services::Services;

/// The protocols that a listener serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocols {
    /// gRPC and plain HTTP.
    Both,
    /// gRPC only, as on the client listeners when `--listen-client-http-urls` is set.
    GrpcOnly,
    /// Plain HTTP only: HTTP/1, and HTTP/2 over TLS.
    HttpOnly,
}

/// Bounds of one server.
#[derive(Clone, Debug)]
pub struct Limits {
    /// The protocols that the listeners serve.
    pub protocols: Protocols,
    /// Largest request message, in bytes: `--max-request-bytes` plus 512 KiB.
    pub message_received_max: usize,
    /// The most RPCs in flight on one connection. As in Go, 0 and `u32::MAX` mean no limit.
    pub concurrent_streams_max: u32,
    /// Least time between pings of a client that has RPCs in flight.
    pub ping_interval_min: Duration,
    /// The idle time after which the server sends a keepalive ping.
    pub keepalive_interval: Duration,
    /// The timeout for a keepalive ping, and for a client that reads none of its pending responses.
    pub keepalive_timeout: Duration,
    /// The timeout for a connection's first bytes, which select the protocol. With the default, [`Duration::MAX`],
    /// silent connections and idle HTTP/1 connections are closed only to make room for others.
    pub first_bytes_timeout: Duration,
    /// How long an HTTP/1 request's head may take, and how long an idle connection is kept at least.
    pub read_header_timeout: Duration,
    /// The most connections per thread whose protocol is not known yet. Beyond that the oldest are closed.
    pub undecided_max: usize,
    /// Open connections of the server at which it accepts no more until one has ended.
    pub connections_max: u64,
    /// Bytes of incomplete requests that all connections of the server may hold; more are RESOURCE_EXHAUSTED.
    pub partial_bytes_max: usize,
}

impl Default for Limits {
    /// The defaults of etcd 3.7.1, where it has one.
    fn default() -> Self {
        Limits {
            protocols: Protocols::Both,
            message_received_max: 1_572_864 + 512 * 1024,
            concurrent_streams_max: u32::MAX,
            ping_interval_min: Duration::from_secs(5),
            keepalive_interval: Duration::from_secs(2 * 60 * 60),
            keepalive_timeout: Duration::from_secs(20),
            first_bytes_timeout: Duration::MAX,
            read_header_timeout: Duration::from_secs(5 * 60),
            undecided_max: 4096,
            connections_max: u64::MAX,
            partial_bytes_max: 1 << 30,
        }
    }
}

/// Serves one connection to its end, on a [`tokio::runtime::LocalRuntime`] or inside a [`tokio::task::LocalSet`].
pub async fn serve_connection<IO: AsyncRead + AsyncWrite + Unpin + 'static>(
    io: IO,
    services: Rc<Services>,
    limits: &Limits,
    peer: Rc<Peer>,
    drain: &Drain,
) {
    let detecting =
        Connection::detect(Box::new(io), peer, drain.follow(), Arc::default(), limits.first_bytes_timeout);
    if let Some(connection) = detecting.await {
        serve(connection, services, limits).await;
    }
}

/// The resident memory of an idle connection that has been used.
fn connection_bytes(peer: &Peer) -> u64 {
    if peer.is_encrypted { 36 << 10 } else { 24 << 10 }
}

/// Whether descriptors and memory are left for a good many more connections.
fn has_room(services: &Services, peer: &Rc<Peer>, limit: Option<&ConnectionLimit>) -> bool {
    let has_memory = services.admission.as_ref().is_none_or(|admission| {
        Reservation::intake(&admission.open(peer, None, false)).try_add(16 * connection_bytes(peer)).is_ok()
    });
    has_memory && !limit.is_some_and(ConnectionLimit::is_nearly_reached)
}

/// Serves `connection` within its client's share of the memory budget.
pub(crate) async fn serve(connection: Connection, services: Rc<Services>, limits: &Limits) {
    let (peer, buffers) = (connection.peer.clone(), connection.buffers.clone());
    let is_translated = matches!(connection.version, Version::Http1(_));
    let accounts = Accounts::new(services.admission.clone(), peer.clone(), is_translated);
    let mut memory = Reservation::intake(accounts.anonymous());
    let socket_account = services.socket_account.as_ref().map(|open| open(&peer));
    let account = || socket_account.clone().unwrap_or_else(|| accounts.latest());
    let mut outcome = memory.try_add(connection_bytes(&peer));
    if outcome.is_ok() {
        let serving = Box::pin(serve_protocol(connection, services, limits, accounts.clone(), account()));
        outcome = buffers.charge_during(account, serving).await;
    }
    if let Err(rejection) = outcome {
        accounts.reject(accounts.anonymous(), rejection);
    }
}

/// The metrics page is the one large response that reserves no memory, so that an overloaded member can be scraped. Once
/// unread responses have filled the sockets, it waits and yields like any read.
async fn scrape_within_budget(
    request: HttpRequest,
    http: Rc<HttpConnection>,
    services: Rc<Services>,
    account: Rc<Account>,
) -> HttpResponse {
    let mut memory = Reservation::new(&account);
    let _fits_any_budget = memory.wait_for(METRICS_PAGE_BYTES).await;
    http.yield_when_stalled(&account, READ_GRACE);
    let response = services.answer_http(request, http).await;
    // Released after the first write, by when a blocked socket is charged.
    os::unwind::spawn_local(async move { drop(memory) });
    response
}

/// Closes an HTTP/1 connection after `response`.
async fn as_last_response(response: LocalFuture<HttpResponse>) -> HttpResponse {
    let mut response = response.await;
    // An upgrade has this header already.
    response.headers_mut().entry(http::header::CONNECTION).or_insert(http::HeaderValue::from_static("close"));
    response
}

/// Serves `connection` if the listener offers its protocol.
async fn serve_protocol(
    connection: Connection,
    services: Rc<Services>,
    limits: &Limits,
    accounts: Rc<Accounts>,
    socket_account: Rc<Account>,
) {
    let Connection { io, version, negotiated_h2, peer, follower, counters, limit, .. } = connection;
    let connect = {
        let (services, limits, peer) = (services.clone(), limits.clone(), peer.clone());
        let (drain, counters) = (follower.drain(), counters.clone());
        let (admission, client) = (services.admission.clone(), peer.clone());
        let translated = accounts.anonymous().is_translated().then(|| accounts.clone());
        let accounts =
            LazyCell::new(move || translated.unwrap_or_else(|| Accounts::new(admission, client, true)));
        move || {
            HttpConnection::new(
                services.clone(),
                &limits,
                peer.clone(),
                drain.clone(),
                counters.clone(),
                accounts.clone(),
            )
        }
    };
    let activity = || Activity::with_accounts(limits, counters, accounts);
    // Boxed, so that a connection takes only the memory of its own protocol.
    match (version, limits.protocols) {
        (Version::Http2, protocols) if negotiated_h2 => {
            let http = Some(HttpStreams::new(protocols, connect));
            Box::pin(http2::serve(io, services, limits, peer.clone(), follower, activity(), http)).await;
        }
        (Version::Http2, Protocols::Both | Protocols::GrpcOnly) => {
            Box::pin(http2::serve(io, services, limits, peer.clone(), follower, activity(), None)).await;
        }
        (Version::Http1(first), Protocols::Both | Protocols::HttpOnly) => {
            let http = connect();
            if limits.first_bytes_timeout == Duration::MAX {
                let (services, peer) = (services.clone(), peer.clone());
                http.keep_idle_while(move || has_room(&services, &peer, limit.as_ref()));
            }
            let handler = |request: HttpRequest| -> LocalFuture<HttpResponse> {
                if request.uri().path() == "/metrics" && socket_account.budget().are_sockets_full() {
                    Box::pin(scrape_within_budget(
                        request,
                        http.clone(),
                        services.clone(),
                        socket_account.clone(),
                    ))
                } else if services.moved.has_happened() {
                    Box::pin(as_last_response(services.answer_http(request, http.clone())))
                } else {
                    services.answer_http(request, http.clone())
                }
            };
            Box::pin(net::serve_http1(io, first, &http, limits.read_header_timeout, follower, handler)).await;
        }
        (version, _) => {
            tracing::debug!(peer = ?peer.address, ?version, "the listener does not serve this protocol")
        }
    }
}

/// An estimate of its buffer.
const METRICS_PAGE_BYTES: u64 = 256 << 10;
