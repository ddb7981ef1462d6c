//! The progress requests of one upstream stream.
//!
//! A response does not say which request it is for. Go etcd drops a request while any watcher lags, and lets the confirmation
//! of a newer watcher overtake a response. So requests are repeated, and counted to tell which watchers a response covers.

use super::downstream::Downstream;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::Instant;

#[derive(Default)]
pub(super) struct Progress {
    /// Requests sent on this stream. The first has the number 1.
    sent: u64,
    /// The latest response is for a request with at least this number.
    reached: u64,
    /// Clients that have asked since the latest request, by serial. Its response may be too old for them.
    waiting: BTreeMap<u64, Rc<Downstream>>,
    /// Clients that have asked before it.
    in_flight: BTreeMap<u64, Rc<Downstream>>,
    /// When the latest request is repeated.
    retry_at: Option<Instant>,
}

impl Progress {
    pub(super) fn ask(&mut self, client: &Rc<Downstream>) {
        self.waiting.insert(client.serial, client.clone());
    }

    /// For a request that the client made earlier. One that is still in flight would get two responses.
    pub(super) fn ask_again(&mut self, client: &Rc<Downstream>) {
        if !self.in_flight.contains_key(&client.serial) {
            self.ask(client);
        }
    }

    pub(super) fn is_awaited(&self) -> bool {
        !self.waiting.is_empty() || !self.in_flight.is_empty()
    }

    pub(super) fn sent(&self) -> u64 {
        self.sent
    }

    pub(super) fn retry_at(&self) -> Option<Instant> {
        self.retry_at
    }

    /// Counts a request, unless it is too early for one.
    pub(super) fn try_send(&mut self, now: Instant) -> bool {
        if self.retry_at.is_some_and(|at| now < at) {
            return false;
        }
        self.sent += 1;
        self.retry_at = Some(now + RETRY_INTERVAL);
        self.in_flight.append(&mut self.waiting);
        self.in_flight.retain(|_, client| client.has_watches());
        true
    }

    /// Counts a response, which is known to be for a later request than the one with the number `after`.
    pub(super) fn count_response(&mut self, after: u64) {
        self.reached = self.reached.max(after) + 1;
    }

    /// Whether the latest response is for a later request than the one with this number.
    pub(super) fn is_after(&self, request: u64) -> bool {
        self.reached > request
    }

    /// Offers the latest response to the clients that it is recent enough for. Returns whether none of them waits on.
    pub(super) fn serve(&mut self, mut waits_on: impl FnMut(&Downstream) -> bool) -> bool {
        self.in_flight.retain(|_, client| waits_on(client));
        self.in_flight.is_empty()
    }

    /// Lets the next request leave at once.
    pub(super) fn hurry(&mut self) {
        self.retry_at = None;
    }

    /// For a new stream.
    pub(super) fn restart(&mut self) {
        (self.sent, self.reached, self.retry_at) = (0, 0, None);
    }
}

/// Go etcd syncs lagging watchers this often.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
