//! The connection that a client and all its clones use, and further ones for streams beyond the server's limit.

use crate::diagnosis::{Diagnosis, ReportOnDrop};
use crate::endpoint::{ConnectionOptions, Endpoint, Established};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

/// Pause between attempts to connect, and before a call is made again.
pub(crate) const RECONNECT_PAUSE: Duration = Duration::from_millis(100);

/// What the others get ahead of the endpoint whose connection was given up last: it may accept connections and yet be
/// cut off from the cluster.
const HEAD_START: Duration = Duration::from_millis(250);

/// How long a caller waits for a connection before the causes are reported.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// An address with what encrypts connections to it.
pub(crate) type Target = (Endpoint, Option<Arc<tls::Client>>);

/// The endpoints, and the one connection to any of them that is in use.
#[derive(Debug)]
pub(crate) struct Connections {
    options: ConnectionOptions,
    pub diagnosis: Arc<Diagnosis>,
    state: Mutex<State>,
    /// Held while dialling, so that callers who lack a connection wait for the same one.
    dialling: tokio::sync::Mutex<()>,
    /// The same for overflow connections.
    dialling_overflow: tokio::sync::Mutex<()>,
}

#[derive(Debug)]
struct State {
    targets: Vec<Target>,
    current: Option<Connection>,
    /// For the long-lived RPCs that `current` has no room for.
    overflow: Vec<Connection>,
    /// How many connections there were.
    count: u64,
    /// Where the connection led that was given up last.
    given_up: Option<Arc<str>>,
}

/// A connection; clones of it are the same one.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    /// Makes calls.
    pub channel: Channel,
    number: u64,
    endpoint: Arc<str>,
    /// The server's limit on concurrent streams.
    streams_max: usize,
    /// Each [`Slot`] has a clone of the inner pointer.
    slots: Arc<Slot>,
}

/// Counts a long-lived RPC on its connection until it is dropped.
#[derive(Debug, Default)]
pub(crate) struct Slot(Arc<()>);

impl Connection {
    fn slots_taken(&self) -> usize {
        Arc::strong_count(&self.slots.0) - 1
    }

    fn with_slot(&self) -> (Self, Slot) {
        (self.clone(), Slot(self.slots.0.clone()))
    }
}

impl State {
    fn number(
        &mut self,
        endpoint: Arc<str>,
        Established { channel, streams_max }: Established,
    ) -> Connection {
        self.count += 1;
        Connection { channel, number: self.count, endpoint, streams_max, slots: Arc::default() }
    }
}

impl Connections {
    pub(crate) fn new(targets: Vec<Target>, options: ConnectionOptions) -> Self {
        let state = State { targets, current: None, overflow: Vec::new(), count: 0, given_up: None };
        Self {
            options,
            diagnosis: Arc::new(Diagnosis::new()),
            state: Mutex::new(state),
            dialling: tokio::sync::Mutex::default(),
            dialling_overflow: tokio::sync::Mutex::default(),
        }
    }

    /// Whether there is somebody else to ask.
    pub(crate) fn has_several(&self) -> bool {
        self.state.lock().targets.len() > 1
    }

    /// The addresses, in order.
    pub(crate) fn endpoints(&self) -> Vec<Arc<str>> {
        self.state.lock().targets.iter().map(|(endpoint, _)| endpoint.text().clone()).collect()
    }

    /// Puts others in place of the endpoints. A connection to one that is not among them is given up.
    pub(crate) fn replace(&self, targets: Vec<Target>) {
        let mut state = self.state.lock();
        let is_kept = |current: &Connection| targets.iter().any(|(to, _)| *to.text() == current.endpoint);
        state.current = state.current.take().filter(is_kept);
        state.overflow.retain(is_kept);
        state.targets = targets;
    }

    /// The connection in use, or the first that any endpoint grants. Tries for ever: the caller bounds it.
    pub(crate) async fn get(&self) -> Connection {
        if let Some(connection) = self.current() {
            return connection;
        }
        let _dialling = self.dialling.lock().await;
        let _report = ReportOnDrop(&self.diagnosis);
        loop {
            if let Some(connection) = self.current() {
                return connection;
            }
            match self.dial().await {
                Some((endpoint, established)) => {
                    self.diagnosis.clear();
                    let mut state = self.state.lock();
                    state.current = Some(state.number(endpoint, established));
                }
                None => sleep(RECONNECT_PAUSE).await,
            }
        }
    }

    /// As [`Connections::get`], for an RPC that may last indefinitely. These get half of the streams that the server allows on
    /// the connection in use, and further connections after that, so that they block neither each other nor short RPCs.
    pub(crate) async fn get_with_slot(&self) -> (Connection, Slot) {
        loop {
            let current = self.get().await;
            if let Some(found) = self.free_slot(&current) {
                return found;
            }
            let _dialling = self.dialling_overflow.lock().await;
            if let Some(found) = self.free_slot(&current) {
                return found;
            }
            if let Some((endpoint, established)) = self.dial().await {
                let mut state = self.state.lock();
                let found = state.number(endpoint, established).with_slot();
                state.overflow.push(found.0.clone());
                return found;
            }
        }
    }

    fn free_slot(&self, current: &Connection) -> Option<(Connection, Slot)> {
        let mut state = self.state.lock();
        state.overflow.retain(|connection| connection.slots_taken() > 0);
        if current.slots_taken() < current.streams_max / 2 {
            return Some(current.with_slot());
        }
        state.overflow.iter().find(|other| other.slots_taken() < other.streams_max).map(Connection::with_slot)
    }

    fn current(&self) -> Option<Connection> {
        self.state.lock().current.clone()
    }

    /// Makes the next call use a new connection, unless it would already.
    pub(crate) fn give_up(&self, connection: &Connection) {
        let mut state = self.state.lock();
        state.overflow.retain(|other| other.number != connection.number);
        if state.current.as_ref().is_some_and(|current| current.number == connection.number) {
            state.current = None;
            state.given_up = Some(connection.endpoint.clone());
        }
    }

    /// Makes the next call use a new connection, whichever there is now.
    pub(crate) fn give_up_current(&self) {
        if let Some(connection) = self.current() {
            self.give_up(&connection);
        }
    }

    /// Dials every endpoint at once and keeps the first that responds. Each is retried at its own pace, so that one slow
    /// lookup does not hold up the others. `None` if the endpoints were replaced.
    async fn dial(&self) -> Option<(Arc<str>, Established)> {
        let (options, endpoints) = (self.options, self.endpoints());
        let (targets, given_up) = {
            let state = self.state.lock();
            (state.targets.clone(), state.given_up.clone())
        };
        let has_several = targets.len() > 1;
        let mut dials = JoinSet::new();
        for (endpoint, tls) in targets {
            let is_last_choice = has_several && given_up.as_ref() == Some(endpoint.text());
            let diagnosis = self.diagnosis.clone();
            dials.spawn(async move {
                if is_last_choice {
                    sleep(HEAD_START).await;
                }
                loop {
                    match endpoint.connect(options, tls.as_deref(), &diagnosis).await {
                        Some(established) => return (endpoint.text().clone(), established),
                        None => sleep(RECONNECT_PAUSE).await,
                    }
                }
            });
        }
        while endpoints == self.endpoints() {
            match timeout(REPORT_INTERVAL, dials.join_next()).await {
                Ok(found) => return found?.ok(),
                Err(_) => self.diagnosis.report(),
            }
        }
        None
    }
}
