//! Whether a connection is served as gRPC or as plain HTTP (contract C25), and within which limits.

use std::cell::LazyCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use admission::Reservation;
use net::{Connection, ConnectionLimit, Drain, Peer, Version};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::accounts::Accounts;
use crate::activity::Activity;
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

/// Serves `connection` if the listener offers its protocol.
pub(crate) async fn serve(connection: Connection, services: Rc<Services>, limits: &Limits) {
    let Connection { io, version, negotiated_h2, peer, follower, counters, limit, .. } = connection;
    let mut _memory = None;
    if let Some(admission) = &services.admission {
        let account = admission.open(&peer, None, false);
        if let Err(rejection) = _memory.insert(Reservation::intake(&account)).try_add(connection_bytes(&peer))
        {
            admission.reject(&account, rejection);
            return;
        }
    }
    let connect = {
        let (services, limits, peer) = (services.clone(), limits.clone(), peer.clone());
        let (drain, counters) = (follower.drain(), counters.clone());
        let (admission, client) = (services.admission.clone(), peer.clone());
        let accounts = LazyCell::new(move || Accounts::new(admission, client, true));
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
    let admission = services.admission.clone();
    let activity =
        || Activity::with_accounts(limits, counters, Accounts::new(admission, peer.clone(), false));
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
            let handler = |request| services.answer_http(request, http.clone());
            Box::pin(net::serve_http1(io, first, &http, limits.read_header_timeout, follower, handler)).await;
        }
        (version, _) => {
            tracing::debug!(peer = ?peer.address, ?version, "the listener does not serve this protocol")
        }
    }
}
