//! A TCP relay on loopback that simulates a load balancer, faults of the network, and outages of the server behind it.

use rustix::net::sockopt::set_socket_linger;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

/// Forwards each connection to a server, until the value is dropped.
pub struct Relay {
    port: u16,
    shared: Arc<Shared>,
}

/// What [`Relay::stall`] holds back.
#[derive(Default)]
pub enum Traffic {
    /// Nothing.
    #[default]
    None,
    /// Both directions of every connection.
    All,
    /// What the server sends.
    Responses,
    /// Both directions of the connections whose client has sent this text near the start.
    Mentioning(String),
}

/// A slow network between all clients and the server.
#[derive(Clone, Copy, Debug)]
pub struct Link {
    /// Added to each request of a protocol in which client and server take turns, such as HTTP/1.
    pub latency: Duration,
    /// For all connections and both directions together.
    pub bits_per_second: u32,
}

/// Bytes that the relay has read at once, as the filter of [`Relay::set_filter`] sees them.
pub struct Chunk<'a> {
    /// Whether the client sent them.
    pub is_request: bool,
    /// The bytes, with invalid UTF-8 replaced.
    pub text: &'a str,
    /// What the client has sent near the start of the connection.
    pub head: &'a str,
}

/// What the relay does with a [`Chunk`].
pub enum Action {
    /// Forwards it at once.
    Forward,
    /// Forwards it after this time.
    Delay(Duration),
    /// Closes the connection.
    Close,
    /// Drops it and all that follows in its direction. The connection stays open.
    Discard,
}

type Filter = dyn Fn(&Chunk<'_>) -> Action + Send + Sync;

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    is_down: bool,
    is_dropped: bool,
    /// The servers for the next connections.
    route: Option<Box<dyn Iterator<Item = String> + Send>>,
    filter: Option<Arc<Filter>>,
    stalled: Traffic,
    link: Option<Link>,
    /// When the link will have carried what is queued for it.
    link_free_at: Option<Instant>,
    link_bytes: usize,
    connections: Vec<Weak<Connection>>,
}

struct Connection {
    client: TcpStream,
    server: TcpStream,
    /// What the client has sent, until it exceeds [`HEAD_BYTES`].
    head: Mutex<String>,
    is_reset: AtomicBool,
    /// The client has sent something since the server last did.
    is_in_request: AtomicBool,
}

#[derive(Clone, Copy, PartialEq)]
enum Direction {
    ToServer,
    ToClient,
}

impl Relay {
    /// Listens on a free port.
    pub fn start(server_port: u16) -> Self {
        Self::listen(0, server_port)
    }

    /// Listens on a free port, with [`Relay::route`] set to `servers`.
    pub fn balancing(servers: impl Iterator<Item = String> + Send + 'static) -> Self {
        Self::bind(0, servers)
    }

    /// Listens on `port`.
    ///
    /// # Panics
    /// If it is in use.
    pub fn listen(port: u16, server_port: u16) -> Self {
        Self::bind(port, std::iter::repeat(format!("127.0.0.1:{server_port}")))
    }

    fn bind(port: u16, servers: impl Iterator<Item = String> + Send + 'static) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", port)).expect("the loopback port is free");
        let relay = Self { port: listener.local_addr().expect("it is bound").port(), shared: Arc::default() };
        relay.route(servers);
        let shared = relay.shared.clone();
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let mut state = shared.lock();
                if state.is_dropped {
                    break;
                }
                if !state.is_down
                    && let Some(address) = state.route.as_mut().and_then(Iterator::next)
                    && let Ok(server) = TcpStream::connect(address)
                {
                    let (head, is_reset, is_in_request) = Default::default();
                    let connection = Arc::new(Connection { client, server, head, is_reset, is_in_request });
                    state.connections.push(Arc::downgrade(&connection));
                    for direction in [Direction::ToServer, Direction::ToClient] {
                        let (shared, connection) = (shared.clone(), connection.clone());
                        std::thread::spawn(move || shared.forward(&connection, direction));
                    }
                }
            }
        });
        relay
    }

    /// The port on which it listens.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Where it listens, as `host:port`.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Gives each new connection to the next of `servers`, which are `host:port`. Open connections stay as they are.
    pub fn route(&self, servers: impl Iterator<Item = String> + Send + 'static) {
        self.shared.lock().route = Some(Box::new(servers));
    }

    /// Lets `filter` decide about all further traffic, on open connections too.
    pub fn set_filter(&self, filter: impl Fn(&Chunk<'_>) -> Action + Send + Sync + 'static) {
        self.shared.lock().filter = Some(Arc::new(filter));
    }

    /// Closes the open connections whose [`Chunk::head`] matches.
    pub fn close_connections(&self, matches: impl Fn(&str) -> bool) {
        for connection in self.shared.lock().connections.iter().filter_map(Weak::upgrade) {
            if matches(&connection.head()) {
                connection.close();
            }
        }
    }

    /// While it is unreachable, it closes every connection.
    pub fn set_reachable(&self, is_reachable: bool) {
        let mut state = self.shared.lock();
        state.is_down = !is_reachable;
        if state.is_down {
            for connection in state.connections.drain(..).filter_map(|connection| connection.upgrade()) {
                connection.close();
            }
        }
    }

    /// Holds back `traffic` and releases the rest. Connections stay open, and new ones are accepted.
    pub fn stall(&self, traffic: Traffic) {
        self.shared.lock().stalled = traffic;
        self.shared.changed.notify_all();
    }

    /// Slows all traffic down to `link`, or ends that.
    pub fn set_link(&self, link: Option<Link>) {
        let mut state = self.shared.lock();
        (state.link, state.link_free_at, state.link_bytes) = (link, None, 0);
    }

    /// The bytes that have entered the link since [`Relay::set_link`].
    pub fn link_bytes(&self) -> usize {
        self.shared.lock().link_bytes
    }

    /// Sends a TCP reset to both ends of every connection, discards what was held back, and ends the stall.
    pub fn reset(&self) {
        let mut state = self.shared.lock();
        for connection in state.connections.drain(..).filter_map(|connection| connection.upgrade()) {
            connection.is_reset.store(true, Ordering::SeqCst);
            for socket in [&connection.client, &connection.server] {
                // This wakes the forwarding threads. The last one closes the sockets, which sends the resets.
                let _ = set_socket_linger(socket, Some(Duration::ZERO));
                let _ = socket.shutdown(Shutdown::Read);
            }
        }
        state.stalled = Traffic::None;
        self.shared.changed.notify_all();
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.set_reachable(false);
        self.stall(Traffic::None);
        let mut state = self.shared.lock();
        state.is_dropped = true;
        let _wakes_the_listener = TcpStream::connect(("127.0.0.1", self.port));
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sleeps for as long as the link takes to carry `bytes`.
    fn cross_link(&self, bytes: usize, begins_request: bool) {
        let Some(link) = self.lock().link else { return };
        if begins_request {
            std::thread::sleep(link.latency);
        }
        let (mut state, now) = (self.lock(), Instant::now());
        let start = state.link_free_at.map_or(now, |free_at| free_at.max(now));
        let end = start + Duration::from_secs(8 * bytes as u64) / link.bits_per_second;
        state.link_free_at = Some(end);
        state.link_bytes += bytes;
        drop(state);
        std::thread::sleep(end - now);
    }

    fn action_for(&self, connection: &Connection, direction: Direction, bytes: &[u8]) -> Action {
        let Some(filter) = self.lock().filter.clone() else { return Action::Forward };
        let is_request = direction == Direction::ToServer;
        filter(&Chunk { is_request, text: &String::from_utf8_lossy(bytes), head: &connection.head() })
    }

    fn forward(&self, connection: &Connection, direction: Direction) {
        let (mut from, mut to) = match direction {
            Direction::ToServer => (&connection.client, &connection.server),
            Direction::ToClient => (&connection.server, &connection.client),
        };
        let is_reset = || connection.is_reset.load(Ordering::SeqCst);
        let _ = to.set_nodelay(true);
        let mut buffer = vec![0; 64 << 10];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            if direction == Direction::ToServer && connection.head().len() < HEAD_BYTES {
                connection.head().push_str(&String::from_utf8_lossy(&buffer[..count]));
            }
            match self.action_for(connection, direction, &buffer[..count]) {
                Action::Forward => {}
                Action::Delay(delay) => std::thread::sleep(delay),
                Action::Close => {
                    connection.close();
                    return;
                }
                Action::Discard => {
                    let _ = std::io::copy(&mut from, &mut std::io::sink());
                    break;
                }
            }
            drop(self.changed.wait_while(self.lock(), |state| state.stalled.includes(connection, direction)));
            let is_request = direction == Direction::ToServer;
            let was_in_request = connection.is_in_request.swap(is_request, Ordering::SeqCst);
            self.cross_link(count, is_request && !was_in_request);
            if is_reset() || to.write_all(&buffer[..count]).is_err() {
                break;
            }
        }
        if !is_reset() {
            let _ = to.shutdown(Shutdown::Write);
        }
    }
}

impl Connection {
    fn close(&self) {
        let _ = self.client.shutdown(Shutdown::Both);
        let _ = self.server.shutdown(Shutdown::Both);
    }

    fn head(&self) -> MutexGuard<'_, String> {
        self.head.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Traffic {
    fn includes(&self, connection: &Connection, direction: Direction) -> bool {
        match self {
            Self::None => false,
            Self::All => true,
            Self::Responses => direction == Direction::ToClient,
            Self::Mentioning(text) => connection.head().contains(text),
        }
    }
}

const HEAD_BYTES: usize = 16 << 10;
