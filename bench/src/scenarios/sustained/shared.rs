//! What the threads of a run share, and how one of them stops the others.

use std::sync::atomic::AtomicI64;
use std::thread::ScopedJoinHandle;

use anyhow::anyhow;
use tokio::sync::watch;

use super::clock::Clock;
use super::constants::MEMBERS;
use super::meter::Meter;
use super::workload::RESOURCES;
use crate::harness::target::{Target, runtime};

pub(super) struct Shared {
    /// The members, with the leader at [`LEADER`](super::constants::LEADER).
    pub(super) targets: Vec<Target>,
    pub(super) clock: Clock,
    /// Per second, of all API servers together.
    pub(super) write_rate: u32,
    pub(super) revisions: Revisions,
    pub(super) meter: Meter,
    pub(super) is_stopped: watch::Sender<bool>,
}

impl Shared {
    /// Runs the work of one thread. A failure stops the other threads, which return `None`.
    pub(super) fn block_on<T>(
        &self,
        work: impl Future<Output = anyhow::Result<T>>,
    ) -> anyhow::Result<Option<T>> {
        let mut is_stopped = self.is_stopped.subscribe();
        let outcome = runtime()?.block_on(async {
            tokio::select! {
                outcome = work => outcome.map(Some),
                _ = is_stopped.wait_for(|is_stopped| *is_stopped) => Ok(None),
            }
        });
        if outcome.is_err() {
            self.is_stopped.send_replace(true);
        }
        outcome
    }
}

pub(super) fn join<T>(thread: ScopedJoinHandle<'_, anyhow::Result<T>>) -> anyhow::Result<T> {
    thread.join().map_err(|_| anyhow!("a thread of the load generator panicked"))?
}

/// How far the clients have come.
pub(super) struct Revisions {
    /// Of the newest acknowledged write.
    pub(super) written: AtomicI64,
    /// Of the last event or progress notification, by API server and resource.
    pub(super) watched: [[AtomicI64; RESOURCES.len()]; MEMBERS],
    /// By API server, a lower bound for its list in progress; `i64::MAX` without one.
    pub(super) listed: [AtomicI64; MEMBERS],
}

impl Revisions {
    pub(super) fn new(start: i64) -> Revisions {
        Revisions {
            written: start.into(),
            watched: [[start; RESOURCES.len()]; MEMBERS].map(|watchers| watchers.map(AtomicI64::new)),
            listed: [i64::MAX; MEMBERS].map(AtomicI64::new),
        }
    }
}
