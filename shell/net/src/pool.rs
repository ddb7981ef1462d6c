//! Threads that serve connections, each with a runtime of its own.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tokio::runtime::{Builder, LocalOptions, LocalRuntime};
use tokio::task::AbortHandle;

use crate::LocalFuture;
use crate::connection::{Connection, Peer};
use crate::connection_limit::{ConnectionLimit, Permit, Reserve};
use crate::drain::{Drain, Phase};
use crate::error::Error;
use crate::handshake_limit::HandshakeLimit;
use crate::listen::{Bound, Listener, Security, prepare_connection};
use crate::mailbox::{Mailbox, MailboxReceiver, mailbox};
use crate::secure::settle;
use crate::socket_buffers::SocketIo;
use crate::stream::Stream;

/// Serves the connections of one server on one thread, each to its end.
pub type Handler = Rc<dyn Fn(Connection) -> LocalFuture<()>>;

/// Limits on the connections of one server.
#[derive(Clone, Copy, Debug)]
pub struct AcceptLimits {
    /// How long a new connection may stay silent; at most ten seconds where only a TLS handshake can follow.
    pub first_bytes_timeout: Duration,
    /// Connections of one thread whose protocol is not yet known; the oldest of more are closed.
    pub undecided_max: usize,
    /// Open connections at which the server stops accepting.
    pub connections_max: u64,
}

/// N threads that share nothing but their mailboxes. Dropping the pool ends the threads and every connection, and so does
/// a panic in the [`unwind::Scope`] that started it.
#[derive(Debug)]
pub struct NetPool {
    threads: Vec<Thread>,
    /// Whose turn the next connection is.
    turn: Arc<AtomicUsize>,
    next_server: AtomicU64,
}

#[derive(Debug)]
struct Thread {
    commands: Mailbox<Command>,
    join: Mutex<Option<JoinHandle<()>>>,
}

impl NetPool {
    /// Starts `threads` threads named `name-0`, `name-1`, ...
    ///
    /// # Errors
    /// [`Error::Start`].
    pub fn start(threads: NonZeroUsize, name: &str) -> Result<NetPool, Error> {
        let threads = (0..threads.get()).map(|index| start_thread(index, format!("{name}-{index}")));
        let threads = threads.collect::<Result<_, _>>()?;
        Ok(NetPool { threads, turn: Arc::new(AtomicUsize::new(0)), next_server: AtomicU64::new(0) })
    }

    /// How many threads there are; they are numbered from 0.
    pub fn threads(&self) -> usize {
        self.threads.len()
    }

    /// Runs `work` on a thread, inside its runtime: it may spawn local tasks.
    ///
    /// # Panics
    /// If there is no thread `index`.
    pub fn run_on(&self, index: usize, work: impl FnOnce() + Send + 'static) {
        self.send(index, Command::Run(Box::new(work)));
    }

    /// Accepts connections on `listeners`. `handler` is called once on each thread, with the thread's number, inside its
    /// runtime.
    ///
    /// # Errors
    /// [`Error::Listen`] for an unusable listener.
    pub fn serve(
        &self,
        listeners: Vec<Listener>,
        limits: AcceptLimits,
        handler: impl Fn(usize) -> Handler + Send + Sync + 'static,
    ) -> Result<Server, Error> {
        let offer = Arc::new(Offer { limits, handler: Box::new(handler) });
        let id = ServerId(self.next_server.fetch_add(1, Ordering::Relaxed));
        let limit = ConnectionLimit::new(offer.limits.connections_max, Reserve::Files);
        let counters = Arc::new(Counters::default());
        for (index, listener) in listeners.iter().enumerate() {
            check_nonblocking(listener).map_err(|source| Error::Listen {
                address: format!("{index}: {}", listener.name()),
                source,
            })?;
        }
        for index in 0..self.threads() {
            self.send(index, Command::Open { id, offer: offer.clone(), counters: counters.clone() });
        }
        let mailboxes: Arc<[Mailbox<Command>]> =
            self.threads.iter().map(|thread| thread.commands.clone()).collect();
        for (index, listener) in listeners.into_iter().enumerate() {
            let acceptor = Acceptor {
                id,
                mailboxes: mailboxes.clone(),
                turn: self.turn.clone(),
                limit: listener.limit.clone().unwrap_or_else(|| limit.clone()),
            };
            self.send(index % self.threads(), Command::Accept { acceptor, listener });
        }
        Ok(Server { id, mailboxes, counters })
    }

    /// Ends the threads and waits until every listener and connection is closed. Not for net threads.
    pub fn stop(&self) {
        for index in 0..self.threads() {
            self.send(index, Command::Stop);
        }
        for thread in &self.threads {
            if let Some(join) = thread.join.lock().take() {
                // A panic was printed by its thread.
                let _panicked = join.join();
            }
        }
    }

    fn send(&self, index: usize, command: Command) {
        // A thread is gone only once the pool has stopped.
        let _gone = self.threads[index].commands.push(command);
    }
}

impl Drop for NetPool {
    fn drop(&mut self) {
        self.stop();
    }
}

/// What one [`NetPool::serve`] opened. Dropping it changes nothing.
#[derive(Clone, Debug)]
pub struct Server {
    id: ServerId,
    mailboxes: Arc<[Mailbox<Command>]>,
    counters: Arc<Counters>,
}

impl Server {
    /// Stops accepting, tells every connection, and closes those that still have calls in flight after `grace`.
    pub fn shutdown(&self, grace: Duration) -> Draining {
        let left = Arc::new((Mutex::new(self.mailboxes.len()), Condvar::new()));
        for mailbox in self.mailboxes.iter() {
            let done = Done(left.clone());
            // A thread that is gone has no connections; its part of the count ends with the command.
            let _gone = mailbox.push(Command::Drain { id: self.id, grace, done });
        }
        Draining { left }
    }

    /// Counters of all threads.
    pub fn counters(&self) -> &Arc<Counters> {
        &self.counters
    }
}

/// A server that ends.
#[derive(Debug)]
pub struct Draining {
    left: Arc<(Mutex<usize>, Condvar)>,
}

impl Draining {
    /// Blocks until every connection has ended. Not for net threads.
    pub fn wait(self) {
        let (count, changed) = &*self.left;
        let mut count = count.lock();
        changed.wait_while(&mut count, |count| *count > 0);
    }
}

/// Counted over all threads.
#[derive(Debug, Default)]
pub struct Counters {
    /// Connections accepted.
    pub accepted: AtomicU64,
    /// Connections open now.
    pub open: AtomicU64,
    /// Connections closed before they said what they speak, because there were too many or descriptors ran short.
    pub crowded_out: AtomicU64,
    /// Connections ended because the client sent too many frames that ask for nothing.
    pub floods: AtomicU64,
    /// Connections ended because the client sent too many pings.
    pub ping_floods: AtomicU64,
    /// Connections ended because the client did not take its answers.
    pub unread: AtomicU64,
    /// Connections ended because the client said nothing when it had to: at their beginning, or to a keep-alive ping.
    pub silent: AtomicU64,
    /// Bytes of requests that are not complete, held now.
    pub partial_bytes: AtomicUsize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ServerId(u64);

struct Offer {
    limits: AcceptLimits,
    handler: Box<dyn Fn(usize) -> Handler + Send + Sync>,
}

enum Command {
    Run(Box<dyn FnOnce() + Send>),
    /// A server begins; comes before anything else about it.
    Open {
        id: ServerId,
        offer: Arc<Offer>,
        counters: Arc<Counters>,
    },
    Accept {
        acceptor: Acceptor,
        listener: Listener,
    },
    Connection {
        id: ServerId,
        socket: Socket,
        security: Security,
        permit: Permit,
    },
    Drain {
        id: ServerId,
        grace: Duration,
        done: Done,
    },
    Stop,
}

/// Counts one thread off when dropped.
struct Done(Arc<(Mutex<usize>, Condvar)>);

impl Drop for Done {
    fn drop(&mut self) {
        *self.0.0.lock() -= 1;
        self.0.1.notify_all();
    }
}

enum Socket {
    Tcp(std::net::TcpStream),
    Unix(std::os::unix::net::UnixStream),
}

fn check_nonblocking(listener: &Listener) -> io::Result<()> {
    match &listener.socket {
        Bound::Tcp(listener) => listener.set_nonblocking(true),
        Bound::Unix(listener) => listener.set_nonblocking(true),
    }
}

fn start_thread(index: usize, name: String) -> Result<Thread, Error> {
    let (commands, receiver) = mailbox();
    let stop = commands.clone();
    unwind::Scope::current().on_panic(move |_| drop(stop.push(Command::Stop)));
    let (started, result) = std::sync::mpsc::sync_channel(1);
    let run = move || {
        let runtime = Builder::new_current_thread()
            .enable_all()
            .global_queue_interval(TASKS_BEFORE_NEWS)
            .build_local(LocalOptions::default());
        match runtime {
            Ok(runtime) => {
                // The parent waits for this; if it is gone there is nobody to serve for.
                if started.send(Ok(())).is_ok() {
                    run_thread(&runtime, index, receiver);
                    // A name that is being looked up for half a minute does not hold up the end.
                    runtime.shutdown_background();
                }
            }
            Err(error) => drop(started.send(Err(error))),
        }
    };
    let start = |source| Error::Start { name: name.clone(), source };
    let join = unwind::spawn_thread(&name, run).map_err(start)?;
    match result.recv() {
        Ok(Ok(())) => Ok(Thread { commands, join: Mutex::new(Some(join)) }),
        Ok(Err(source)) => Err(start(source)),
        Err(_) => Err(start(io::Error::other("the thread exited during startup"))),
    }
}

fn run_thread(runtime: &LocalRuntime, index: usize, mut commands: MailboxReceiver<Command>) {
    runtime.block_on(async {
        unwind::spawn_local(be_due_early());
        let (scope, mut servers) = (unwind::Scope::current(), BTreeMap::new());
        while let Some(batch) = commands.next_batch().await {
            for command in batch {
                // A panic is recorded before the remaining commands are dropped, which wakes their senders.
                if matches!(command, Command::Stop)
                    || scope.catch(|| obey(command, index, &mut servers)).is_err()
                {
                    return;
                }
            }
        }
    });
}

/// Keeps a timer that is due before the timeouts of calls. Whoever sets the earliest of all timers wakes the thread, which costs
/// two system calls, although it is awake. Without this one, each call of a lone client would.
async fn be_due_early() {
    loop {
        tokio::time::sleep(Duration::from_secs(4)).await;
    }
}

/// One server on one thread.
struct LocalServer {
    offer: Arc<Offer>,
    handler: Handler,
    drain: Drain,
    counters: Arc<Counters>,
    undecided: HandshakeLimit,
    acceptors: Vec<AbortHandle>,
}

fn obey(command: Command, index: usize, servers: &mut BTreeMap<ServerId, LocalServer>) {
    match command {
        Command::Run(work) => work(),
        Command::Open { id, offer, counters } => {
            let handler = (offer.handler)(index);
            let (drain, undecided) = (Drain::new(), HandshakeLimit::new(counters.clone()));
            servers.insert(
                id,
                LocalServer { offer, handler, drain, counters, undecided, acceptors: Vec::new() },
            );
        }
        Command::Accept { acceptor, listener } => {
            if let Some(server) = servers.get_mut(&acceptor.id) {
                server.acceptors.push(unwind::spawn_local(acceptor.run(listener)).abort_handle());
            }
        }
        // A connection that arrives after the end is dropped with its socket.
        Command::Connection { id, socket, security, permit } => {
            if let Some(server) = servers.get(&id) {
                server.connect(socket, security, permit);
            }
        }
        Command::Drain { id, grace, done } => {
            if let Some(server) = servers.remove(&id) {
                server.end(grace, done);
            }
        }
        Command::Stop => {}
    }
}

impl LocalServer {
    fn connect(&self, socket: Socket, security: Security, permit: Permit) {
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
        let (handler, timeout) = (self.handler.clone(), self.offer.limits.first_bytes_timeout);
        let open = CountedOpen::new(self.counters.clone());
        let follower = self.drain.follow();
        let (counters, limit) = (self.counters.clone(), permit.0.clone());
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

    fn end(self, grace: Duration, done: Done) {
        self.acceptors.iter().for_each(AbortHandle::abort);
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

/// Accepts from one listener and hands sockets to the threads in turn.
struct Acceptor {
    id: ServerId,
    mailboxes: Arc<[Mailbox<Command>]>,
    turn: Arc<AtomicUsize>,
    limit: ConnectionLimit,
}

impl Acceptor {
    async fn run(self, listener: Listener) {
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
                    // A thread that is gone drops the socket, which closes it.
                    let security = security.clone();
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
/// Tasks that run before the news of other threads are looked at. tokio's own measure is 31, which is milliseconds when each
/// of them reads a part of a large range.
const TASKS_BEFORE_NEWS: u32 = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_ends_although_something_beside_it_does_not() {
        let pool = NetPool::start(NonZeroUsize::MIN, "net").unwrap();
        let (go_on, waits) = std::sync::mpsc::channel::<()>();
        let (begins, begun) = std::sync::mpsc::channel();
        let work = move || {
            begins.send(()).unwrap();
            waits.recv()
        };
        pool.run_on(0, move || drop(tokio::task::spawn_blocking(work)));
        begun.recv().unwrap();
        // It would wait for ever.
        drop(pool);
        drop(go_on);
    }
}
