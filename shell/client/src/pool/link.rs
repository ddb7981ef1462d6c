//! One endpoint: its connection, and further ones for long-lived RPCs beyond the server's limit on streams.

use super::health::Health;
use super::{Pick, RETRY_PAUSE, Rank};
use crate::diagnosis::Diagnosis;
use crate::endpoint::{ConnectionOptions, Endpoint};
use crate::transport::{Connection, Slot};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::Instant;

/// How long an RPC waits for a dial in progress before it takes a connection that is in trouble.
const DIAL_GRACE: Duration = Duration::from_millis(250);
/// A connection that works is kept at least this long.
const AGE_MIN: Duration = Duration::from_secs(1);

/// An endpoint, and its TLS configuration if it uses TLS.
pub(crate) type Target = (Endpoint, Option<Arc<tls::Client>>);

/// What the dials of a client share.
#[derive(Debug)]
pub(super) struct Dialer {
    pub options: ConnectionOptions,
    pub diagnosis: Diagnosis,
    /// Notified when a dial has ended.
    pub done: Notify,
}

#[derive(Debug)]
pub(super) struct Link {
    target: Target,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    current: Option<Current>,
    dial: Option<Dial>,
    /// When the last dial failed, unless one has succeeded since.
    failed_at: Option<Instant>,
}

#[derive(Debug)]
struct Current {
    connection: Connection,
    overflow: Vec<Connection>,
    health: Arc<Health>,
    has_had_rpc: bool,
}

/// A dial in progress. Dropping it aborts it.
#[derive(Debug)]
struct Dial {
    task: AbortHandle,
    began: Instant,
}

impl Drop for Dial {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[derive(Clone, Copy)]
enum Purpose {
    Current,
    Overflow,
}

impl Link {
    pub fn new(target: Target) -> Arc<Self> {
        Arc::new(Self { target, state: Mutex::default() })
    }

    pub fn endpoint(&self) -> &Arc<str> {
        self.target.0.text()
    }

    /// Locks the state, and removes a closed connection or a finished dial. A dial leaves no result if its runtime is shut down.
    fn state(&self) -> parking_lot::MutexGuard<'_, State> {
        let mut state = self.state.lock();
        let ended = state.current.take_if(|current| !current.connection.takes_requests());
        // A server that closes each connection at once must not be dialed in a tight loop.
        if let Some(unused) = ended.filter(|ended| !ended.has_had_rpc) {
            state.failed_at = Some(unused.connection.opened_at);
        }
        state.dial.take_if(|dial| dial.task.is_finished());
        state
    }

    pub fn rank(&self, tried: &[Arc<str>]) -> Rank {
        let state = self.state();
        // An endpoint whose last dial failed is not worth a wait.
        let is_connecting = state.failed_at.is_none()
            && state.dial.as_ref().is_some_and(|dial| dial.began.elapsed() < DIAL_GRACE);
        match &state.current {
            Some(current) if !current.health.is_suspect() && !tried.contains(self.endpoint()) => {
                Rank::Healthy
            }
            _ if is_connecting => Rank::Connecting,
            Some(_) if tried.contains(self.endpoint()) => Rank::Tried,
            Some(_) => Rank::Suspect,
            None => Rank::Disconnected,
        }
    }

    pub fn fail_if_suspect(&self) {
        if let Some(current) = self.state().current.as_ref().filter(|current| current.health.is_suspect()) {
            current.health.fail();
        }
    }

    /// Dials if there is no connection, or if `replaces_failed` and its member has failed an RPC. The old connection stays in
    /// use until the new one is established.
    pub fn dial_if_due(self: &Arc<Self>, dialer: &Arc<Dialer>, pause: Duration, replaces_failed: bool) {
        let mut state = self.state();
        let is_needed = state.current.as_ref().is_none_or(|current| {
            replaces_failed
                && current.health.has_failed()
                && current.connection.opened_at.elapsed() >= AGE_MIN
        });
        if is_needed {
            self.dial(&mut state, dialer, pause, Purpose::Current);
        }
    }

    pub fn probe_if_due(&self, pause: Duration) {
        if let Some(current) = &self.state().current {
            current.health.probe_if_due(&current.connection, pause);
        }
    }

    /// The connection for an attempt; `None` if it has to be dialed first.
    ///
    /// Long-lived RPCs get half of the streams that the server allows on the first connection, and further connections after
    /// that. So they block neither each other nor short RPCs.
    pub fn take(self: &Arc<Self>, dialer: &Arc<Dialer>, is_long_lived: bool) -> Option<Pick> {
        let mut state = self.state();
        let Current { connection, overflow, health, has_had_rpc } = state.current.as_mut()?;
        *has_had_rpc = true;
        overflow.retain_mut(|other| {
            other.takes_requests() && (other.slots_taken() > 0 || other.opened_at.elapsed() < AGE_MIN)
        });
        let found = if !is_long_lived || connection.slots_taken() < connection.streams_max() / 2 {
            Some(&*connection)
        } else {
            overflow.iter().find(|other| other.slots_taken() < other.streams_max().max(1))
        };
        let Some(connection) = found else {
            self.dial(&mut state, dialer, RETRY_PAUSE, Purpose::Overflow);
            return None;
        };
        let slot = if is_long_lived { connection.slot() } else { Slot::default() };
        Some(Pick {
            endpoint: self.endpoint().clone(),
            connection: connection.clone(),
            slot,
            health: health.clone(),
        })
    }

    /// Starts a dial, unless one is in progress or has failed within `pause`.
    fn dial(self: &Arc<Self>, state: &mut State, dialer: &Arc<Dialer>, pause: Duration, purpose: Purpose) {
        if state.dial.is_some() || state.failed_at.is_some_and(|at| at.elapsed() < pause) {
            return;
        }
        let (link, (endpoint, tls), dialer) = (Arc::downgrade(self), self.target.clone(), dialer.clone());
        let task = tokio::spawn(async move {
            let connection = endpoint.connect(dialer.options, tls.as_deref(), &dialer.diagnosis).await;
            if let Some(link) = link.upgrade() {
                link.state().end_dial(connection, purpose);
            }
            dialer.done.notify_waiters();
        });
        state.dial = Some(Dial { task: task.abort_handle(), began: Instant::now() });
    }
}

impl State {
    fn end_dial(&mut self, connection: Option<Connection>, purpose: Purpose) {
        self.dial = None;
        self.failed_at = connection.is_none().then(Instant::now);
        let Some(connection) = connection else { return };
        match (purpose, &mut self.current) {
            (Purpose::Overflow, Some(current)) => current.overflow.push(connection),
            _ => {
                let health = Health::new(connection.setup);
                self.current = Some(Current { connection, overflow: Vec::new(), health, has_had_rpc: false });
            }
        }
    }
}
