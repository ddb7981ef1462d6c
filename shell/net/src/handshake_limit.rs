//! Connections that have not said what they speak. As in Go, they may stay silent for ever, unless they are too many or
//! their file descriptors are needed. The oldest then make room, so that a flood of them keeps no other client out.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::task::AbortHandle;
use tokio::time::Instant;

use crate::connection_limit::ConnectionLimit;
use crate::pool::Counters;

/// A younger connection is not closed for its descriptor: its client may be slow rather than silent.
const GRACE: Duration = Duration::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Those of one server on one thread.
#[derive(Clone)]
pub(crate) struct HandshakeLimit(Rc<RefCell<Inner>>);

struct Inner {
    /// By the order in which they came.
    tasks: BTreeMap<u64, Pending>,
    count: u64,
    /// Whether [`HandshakeLimit::watch`] runs.
    is_watched: bool,
    counters: Arc<Counters>,
}

struct Pending {
    task: AbortHandle,
    grace_end: Instant,
    limit: ConnectionLimit,
}

/// A connection's place among the pending handshakes, which it leaves when this is dropped.
pub(crate) struct HandshakeSlot {
    handshakes: HandshakeLimit,
    number: u64,
}

impl HandshakeLimit {
    pub(crate) fn new(counters: Arc<Counters>) -> Self {
        Self(Rc::new(RefCell::new(Inner { tasks: BTreeMap::new(), count: 0, is_watched: false, counters })))
    }

    /// Starts the task of a new connection, which counts towards `limit` and gets its place. Ends the oldest one if there
    /// are more than `most`.
    pub(crate) fn join(
        &self,
        most: usize,
        limit: ConnectionLimit,
        start: impl FnOnce(HandshakeSlot) -> AbortHandle,
    ) {
        let number = self.0.borrow().count + 1;
        self.0.borrow_mut().count = number;
        // The task does not begin before this thread is done here. Where it cannot begin at all, its place is given back.
        let task = start(HandshakeSlot { handshakes: self.clone(), number });
        let mut inner = self.0.borrow_mut();
        inner.tasks.insert(number, Pending { task, grace_end: Instant::now() + GRACE, limit });
        let oldest = inner.tasks.keys().next().copied().filter(|_| inner.tasks.len() > most);
        let is_watched = std::mem::replace(&mut inner.is_watched, true);
        drop(inner);
        if let Some(oldest) = oldest {
            self.close(oldest);
        }
        if !is_watched {
            os::unwind::spawn_local(self.clone().watch());
        }
    }

    fn close(&self, number: u64) {
        // What the task drops looks for its place, so nothing may be borrowed then.
        let Some(pending) = self.0.borrow_mut().tasks.remove(&number) else { return };
        self.0.borrow().counters.crowded_out.fetch_add(1, Ordering::Relaxed);
        let message = "too many connections have sent nothing yet, or file descriptors are short";
        observe::events::count_rejection(observe::events::Cause::Connection, "", &message);
        pending.task.abort();
    }

    /// Frees descriptors whenever they run short, until no connection is pending.
    async fn watch(self) {
        let first_grace_end = || self.0.borrow().tasks.values().next().map(|oldest| oldest.grace_end);
        while let Some(grace_end) = first_grace_end() {
            tokio::time::sleep_until(grace_end.max(Instant::now() + CHECK_INTERVAL)).await;
            for number in self.to_close() {
                self.close(number);
            }
        }
        self.0.borrow_mut().is_watched = false;
    }

    /// Up to a quarter of the connections, the oldest first, whose limit is nearly reached.
    fn to_close(&self) -> Vec<u64> {
        let (inner, now) = (self.0.borrow(), Instant::now());
        // Listeners share few limits, and a check takes system calls.
        let mut checked: Vec<(&ConnectionLimit, bool)> = Vec::new();
        let old = inner.tasks.iter().take_while(|(_, pending)| pending.grace_end <= now);
        let needed = old.filter(|(_, Pending { limit, .. })| {
            let known = checked.iter().find(|(other, _)| other.is_same(limit)).map(|(_, known)| *known);
            known.unwrap_or_else(|| {
                let is_needed = limit.is_nearly_reached();
                checked.push((limit, is_needed));
                is_needed
            })
        });
        needed.map(|(number, _)| *number).take(inner.tasks.len().div_ceil(4)).collect()
    }
}

impl Drop for HandshakeSlot {
    fn drop(&mut self) {
        self.handshakes.0.borrow_mut().tasks.remove(&self.number);
    }
}
