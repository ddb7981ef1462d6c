//! The part of a server that runs on one thread: from an accepted socket to its handler, and to its end.

use os::unwind;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::task::AbortHandle;

use super::accept::{Acceptor, Socket};
use super::server::{Counters, Done};
use super::{AcceptLimits, Handler};
use crate::connection::{Connection, Peer};
use crate::connection_limit::Permit;
use crate::drain::{Drain, Phase};
use crate::handshake_limit::HandshakeLimit;
use crate::listen::{Listener, Security, prepare_connection};
use crate::secure::settle;
use crate::socket_buffers::SocketIo;
use crate::stream::Stream;

/// What all threads know of a server.
pub(super) struct Offer {
    pub limits: AcceptLimits,
    pub handler: Box<dyn Fn(usize) -> Handler + Send + Sync>,
}

/// One server on one thread.
pub(super) struct LocalServer {
    offer: Arc<Offer>,
    handler: Handler,
    drain: Drain,
    counters: Arc<Counters>,
    undecided: HandshakeLimit,
    acceptors: Vec<AbortHandle>,
}

impl LocalServer {
    /// Calls the handler of `offer` for the thread with the number `thread`.
    pub fn new(offer: Arc<Offer>, counters: Arc<Counters>, thread: usize) -> Self {
        let handler = (offer.handler)(thread);
        let undecided = HandshakeLimit::new(counters.clone());
        Self { offer, handler, drain: Drain::new(), counters, undecided, acceptors: Vec::new() }
    }

    /// Runs `acceptor` on this thread until the server ends.
    pub fn accept(&mut self, acceptor: Acceptor, listener: Listener) {
        self.acceptors.push(unwind::spawn_local(acceptor.run(listener)).abort_handle());
    }

    pub fn connect(&self, socket: Socket, security: Security, permit: Permit) {
        self.counters.accepted.fetch_add(1, Ordering::Relaxed);
        let prepared = match socket {
            Socket::Tcp(socket) => {
                let address = socket.peer_addr().ok();
                // A listener for every address sees IPv4 as a part of IPv6.
                let address =
                    address.map(|address| SocketAddr::new(address.ip().to_canonical(), address.port()));
                let peer = Peer { address, ..Peer::default() };
                prepare_connection(&socket)
                    .and_then(|()| tokio::net::TcpStream::from_std(socket))
                    .map(|socket| self.spawn(Stream::Tcp(socket), peer, security, permit))
            }
            Socket::Unix(socket) => tokio::net::UnixStream::from_std(socket)
                .map(|socket| self.spawn(Stream::Unix(socket, None), Peer::default(), security, permit)),
        };
        if let Err(error) = prepared {
            tracing::debug!(%error, "failed to register an accepted connection");
        }
    }

    fn spawn(&self, stream: Stream, mut peer: Peer, security: Security, permit: Permit) {
        let io = Box::new(SocketIo::new(stream));
        let buffers = io.buffers();
        let handler = self.handler.clone();
        let timeout = self.offer.limits.first_bytes_timeout;
        let open = CountedOpen::new(self.counters.clone());
        let follower = self.drain.follow();
        let counters = self.counters.clone();
        let limit = permit.0.clone();
        let serve = |undecided| async move {
            if let Some((io, protocol)) =
                settle(io, &security, &mut peer, timeout, &follower, &counters).await
                && let Some(connection) =
                    Connection::detect(io, Rc::new(peer), follower, counters, timeout).await
            {
                drop(undecided);
                let negotiated_h2 = protocol == Some(tls::Protocol::Http2);
                handler(Connection { negotiated_h2, limit: Some(permit.0.clone()), buffers, ..connection })
                    .await;
            }
            drop((open, permit));
        };
        let start = |undecided| unwind::spawn_local(serve(undecided)).abort_handle();
        self.undecided.join(self.offer.limits.undecided_max, limit, start);
    }

    pub fn end(self, grace: Duration, done: Done) {
        for acceptor in &self.acceptors {
            acceptor.abort();
        }
        self.drain.advance(Phase::Draining);
        unwind::spawn_local(async move {
            if tokio::time::timeout(grace, self.drain.emptied()).await.is_err() {
                self.drain.advance(Phase::Closing);
                self.drain.emptied().await;
            }
            drop(done);
        });
    }
}

/// Counts an open connection while it lives.
struct CountedOpen(Arc<Counters>);

impl CountedOpen {
    fn new(counters: Arc<Counters>) -> CountedOpen {
        counters.open.fetch_add(1, Ordering::Relaxed);
        CountedOpen(counters)
    }
}

impl Drop for CountedOpen {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Ordering::Relaxed);
    }
}
