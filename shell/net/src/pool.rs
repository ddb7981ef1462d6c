//! Threads that serve connections, each with a runtime of its own.

mod accept;
mod local_server;
mod server;
mod thread;

use std::num::NonZeroUsize;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use crate::LocalFuture;
use crate::connection::Connection;
use crate::connection_limit::{ConnectionLimit, Reserve};
use crate::error::Error;
use crate::listen::Listener;
use crate::mailbox::Mailbox;
use accept::{Acceptor, set_nonblocking};
use local_server::Offer;
use server::ServerId;
use thread::{Command, Thread, start_thread};

pub use server::{Counters, Draining, Server};

/// Serves the connections of one server on one thread, each to its end.
pub(crate) type Handler = Rc<dyn Fn(Connection) -> LocalFuture<()>>;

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
/// a panic in the [`os::unwind::Scope`] that started it.
#[derive(Debug)]
pub struct NetPool {
    threads: Vec<Thread>,
    /// Whose turn the next connection is.
    turn: Arc<AtomicUsize>,
    next_server: AtomicU64,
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
            set_nonblocking(listener).map_err(|source| Error::Listen {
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
