//! The handle of a server, for any thread: its counters and its graceful shutdown.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use super::thread::Command;
use crate::mailbox::Mailbox;

/// What one [`NetPool::serve`](super::NetPool::serve) opened. Dropping it changes nothing.
#[derive(Clone, Debug)]
pub struct Server {
    pub(super) id: ServerId,
    pub(super) mailboxes: Arc<[Mailbox<Command>]>,
    pub(super) counters: Arc<Counters>,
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
pub(super) struct ServerId(pub u64);

/// Counts one thread off when dropped.
pub(super) struct Done(Arc<(Mutex<usize>, Condvar)>);

impl Drop for Done {
    fn drop(&mut self) {
        *self.0.0.lock() -= 1;
        self.0.1.notify_all();
    }
}
