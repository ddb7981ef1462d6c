//! Measurements of a member's inner steps. Times are in nanoseconds; the buckets are those of etcd 3.7.5.

use metrics::{Counter, Histogram, doubling};
use std::sync::Arc;

static SHORT_NS: [u64; 14] = doubling(1_000_000);
static PAUSE_NS: [u64; 14] = doubling(500_000);

/// Measurements of the Raft and backend threads; each field has one writer.
#[derive(Debug)]
#[non_exhaustive]
pub struct DebuggingStats {
    /// ReadIndex rounds that timed out, or whose response came too late.
    pub slow_read_rounds: Counter,
    /// Steps of a compaction of the key index.
    pub index_compaction_pauses: Histogram,
    /// Saves of a `.snap` file, from its creation to its fsync.
    pub snapshot_saves: Arc<Histogram>,
    /// The part of a backend commit that builds pages.
    pub commit_spills: Histogram,
    /// The part that waits for the disk.
    pub commit_writes: Histogram,
    /// States of the backend that were pinned at the last commit.
    pub pinned_states: Counter,
}

impl Default for DebuggingStats {
    fn default() -> Self {
        Self {
            slow_read_rounds: Counter::default(),
            index_compaction_pauses: Histogram::new(&PAUSE_NS),
            snapshot_saves: Arc::new(Histogram::new(&SHORT_NS)),
            commit_spills: Histogram::new(&SHORT_NS),
            commit_writes: Histogram::new(&SHORT_NS),
            pinned_states: Counter::default(),
        }
    }
}

/// Timings of the watch streams of one network thread.
#[derive(Debug)]
#[non_exhaustive]
pub struct WatchStats {
    /// Steps that sent events.
    pub sends: Histogram,
    /// The same, divided by the number of events.
    pub sends_per_event: Histogram,
    /// Create, cancel and progress requests.
    pub requests: Histogram,
    /// Ticks of the progress notification timer.
    pub progress_ticks: Histogram,
}

impl Default for WatchStats {
    fn default() -> Self {
        let new = || Histogram::new(&SHORT_NS);
        Self { sends: new(), sends_per_event: new(), requests: new(), progress_ticks: new() }
    }
}
