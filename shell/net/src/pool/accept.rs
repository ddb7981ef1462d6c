//! Accepting connections, and handing them to the threads in turn.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use super::server::ServerId;
use super::thread::Command;
use crate::connection_limit::{ConnectionLimit, Permit};
use crate::listen::{Bound, Listener};
use crate::mailbox::Mailbox;

/// An accepted connection that no runtime has registered yet.
pub(super) enum Socket {
    Tcp(std::net::TcpStream),
    Unix(std::os::unix::net::UnixStream),
}

pub(super) fn set_nonblocking(listener: &Listener) -> io::Result<()> {
    match &listener.socket {
        Bound::Tcp(listener) => listener.set_nonblocking(true),
        Bound::Unix(listener) => listener.set_nonblocking(true),
    }
}

/// Accepts from one listener and hands sockets to the threads in turn.
pub(super) struct Acceptor {
    pub id: ServerId,
    pub mailboxes: Arc<[Mailbox<Command>]>,
    pub turn: Arc<AtomicUsize>,
    pub limit: ConnectionLimit,
}

impl Acceptor {
    pub async fn run(self, listener: Listener) {
        let security = listener.security;
        let listener = match Accepting::new(listener.socket) {
            Ok(listener) => listener,
            Err(error) => return tracing::error!(%error, "cannot listen"),
        };
        let mut pause = ACCEPT_PAUSE_MIN;
        loop {
            match std::future::poll_fn(|cx| listener.poll_accept(cx, &self.limit)).await {
                Ok(None) => tokio::time::sleep(ACCEPT_PAUSE_MIN).await,
                Ok(Some((socket, permit))) => {
                    pause = ACCEPT_PAUSE_MIN;
                    let thread = self.turn.fetch_add(1, Ordering::Relaxed) % self.mailboxes.len();
                    let security = security.clone();
                    // A thread that is gone drops the socket, which closes it.
                    let _gone = self.mailboxes[thread].push(Command::Connection {
                        id: self.id,
                        socket,
                        security,
                        permit,
                    });
                }
                // Out of file descriptors, most likely: as in Go, wait for some to be closed.
                Err(error) => {
                    tracing::warn!(%error, "accept failed");
                    tokio::time::sleep(pause).await;
                    pause = (pause * 2).min(ACCEPT_PAUSE_MAX);
                }
            }
        }
    }
}

/// A listener on a thread's runtime.
enum Accepting {
    Tcp(tokio::net::TcpListener),
    Unix(tokio::net::UnixListener),
}

impl Accepting {
    fn new(socket: Bound) -> io::Result<Accepting> {
        Ok(match socket {
            Bound::Tcp(listener) => Accepting::Tcp(tokio::net::TcpListener::from_std(listener)?),
            Bound::Unix(listener) => Accepting::Unix(tokio::net::UnixListener::from_std(listener)?),
        })
    }

    /// The next connection, or `None` at the limit. An idle listener holds no permit, which another one could use.
    fn poll_accept(
        &self,
        cx: &mut Context<'_>,
        limit: &ConnectionLimit,
    ) -> Poll<io::Result<Option<(Socket, Permit)>>> {
        let Some(permit) = limit.try_acquire() else { return Poll::Ready(Ok(None)) };
        let socket = match self {
            Accepting::Tcp(listener) => Socket::Tcp(ready!(listener.poll_accept(cx))?.0.into_std()?),
            Accepting::Unix(listener) => Socket::Unix(ready!(listener.poll_accept(cx))?.0.into_std()?),
        };
        match &socket {
            Socket::Tcp(socket) => limit.reserve.check(socket)?,
            Socket::Unix(socket) => limit.reserve.check(socket)?,
        }
        Poll::Ready(Ok(Some((socket, permit))))
    }
}

/// Pauses after a failed accept double from the first to the second, as in Go.
const ACCEPT_PAUSE_MIN: Duration = Duration::from_millis(5);
const ACCEPT_PAUSE_MAX: Duration = Duration::from_secs(1);
