//! [`vfs::pacing`] on the real clock. The members of one process count as sharing a disk.

use crate::clock::monotonic;
use parking_lot::Mutex;
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use vfs::pacing::FsyncLatency;

static WAL: LazyLock<Mutex<FsyncLatency>> = LazyLock::new(Mutex::default);

/// Reports an fsync of a WAL that has just ended.
pub fn record_wal_fsync(took: Duration) {
    WAL.lock().record(took, monotonic());
}

/// The pauses of one background job.
#[derive(Debug)]
pub struct Pacer(vfs::pacing::Pacer);

impl Pacer {
    /// For a job that begins now.
    pub fn begin() -> Self {
        Self(vfs::pacing::Pacer::new(monotonic()))
    }

    /// The pause after a step that `took` so long.
    pub fn pause_after(&mut self, took: Duration) -> Duration {
        self.0.pause(took, &WAL.lock(), monotonic())
    }
}

/// The items of `reads`, each of which is a step of one job. The thread sleeps during the pauses.
pub fn paced<T>(mut reads: impl Iterator<Item = T>) -> impl Iterator<Item = T> {
    let mut pacer = Pacer::begin();
    std::iter::from_fn(move || {
        let began = Instant::now();
        let item = reads.next()?;
        std::thread::sleep(pacer.pause_after(began.elapsed()));
        Some(item)
    })
}
