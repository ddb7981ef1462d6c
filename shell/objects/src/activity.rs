//! What all requests of one store know about the progress of their target.

use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The slowest upload whose progress need not be visible, in bytes per second: less than a third of 2 Mbit/s.
const RATE_MIN: u64 = 64 << 10;

pub(crate) struct Activity {
    last_progress: Mutex<Instant>,
    unconfirmed_bytes: AtomicU64,
}

/// Counts bytes as unconfirmed until it is dropped.
#[must_use]
pub(crate) struct Unconfirmed<'a>(&'a AtomicU64, u64);

impl Activity {
    pub fn new() -> Self {
        Self { last_progress: Mutex::new(Instant::now()), unconfirmed_bytes: AtomicU64::new(0) }
    }

    /// The target has responded, or has accepted more of an upload.
    pub fn note_progress(&self) {
        *self.last_progress.lock() = Instant::now();
    }

    pub fn last_progress(&self) -> Instant {
        *self.last_progress.lock()
    }

    /// For how long there was no progress, within the last `waited`.
    pub fn silence(&self, waited: Duration) -> Duration {
        self.last_progress().elapsed().min(waited)
    }

    /// `bytes` are on their way to the target. Buffers of the kernel or of a proxy may hide how far they are.
    pub fn sending(&self, bytes: u64) -> Unconfirmed<'_> {
        self.unconfirmed_bytes.fetch_add(bytes, Ordering::Relaxed);
        Unconfirmed(&self.unconfirmed_bytes, bytes)
    }

    /// How long all unconfirmed bytes take on the slowest link. They share it.
    pub fn drain_time(&self) -> Duration {
        transfer_time(self.unconfirmed_bytes.load(Ordering::Relaxed))
    }
}

/// How long `bytes` take on the slowest link, in whole seconds.
pub(crate) fn transfer_time(bytes: u64) -> Duration {
    Duration::from_secs(bytes / RATE_MIN)
}

impl Drop for Unconfirmed<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Ordering::Relaxed);
    }
}
