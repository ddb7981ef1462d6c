//! Measurements of a member's inner steps. Times are in nanoseconds; the buckets are those of etcd 3.7.5.

use observe::metrics::{Counter, Histogram, doubling};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

static SHORT_NS: [u64; 14] = doubling(1_000_000);
static PAUSE_NS: [u64; 14] = doubling(500_000);

/// Measurements of the Raft and backend threads; each public field has one writer.
#[derive(Debug)]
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
    /// The free space of the backend's disk at the last commit.
    pub free_disk_bytes: Counter,
    /// What apply has done since the process started.
    pub applied: AppliedStats,
    stream_failures: [AtomicU64; StreamApi::ALL.len()],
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
            free_disk_bytes: Counter::default(),
            applied: AppliedStats::default(),
            stream_failures: Default::default(),
        }
    }
}

impl DebuggingStats {
    /// Counts a stream whose next request could not be read. Any thread may call it.
    pub(crate) fn count_stream_failure(&self, api: StreamApi) {
        self.stream_failures[api as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// The count of `DebuggingStats::count_stream_failure`.
    pub fn stream_failures(&self, api: StreamApi) -> u64 {
        self.stream_failures[api as usize].load(Ordering::Relaxed)
    }
}

/// The streams whose failures etcd counts.
#[derive(Clone, Copy, Debug)]
pub enum StreamApi {
    /// `Lease/LeaseKeepAlive`
    LeaseKeepAlive,
    /// `Watch/Watch`
    Watch,
}

impl StreamApi {
    /// All of them.
    pub const ALL: &[Self] = &[Self::LeaseKeepAlive, Self::Watch];

    /// The value of the label `API`.
    pub fn label(self) -> &'static str {
        match self {
            Self::LeaseKeepAlive => "lease-keepalive",
            Self::Watch => "watch",
        }
    }
}

/// The sums of [`apply::Counts`] over all boots, so that a snapshot install resets no metric.
#[derive(Debug, Default)]
#[allow(missing_docs)]
pub struct AppliedStats {
    pub puts: Counter,
    pub put_bytes: Counter,
    pub deletes: Counter,
    pub ranges: Counter,
    pub txns: Counter,
    pub lease_grants: Counter,
    pub lease_revocations: Counter,
}

impl AppliedStats {
    /// Adds what one boot has applied between two of its views.
    pub fn add(&self, before: &apply::Counts, now: &apply::Counts) {
        self.puts.add(now.store.puts - before.store.puts);
        self.put_bytes.add(now.store.put_bytes - before.store.put_bytes);
        self.deletes.add(now.store.deletes - before.store.deletes);
        self.ranges.add(now.store.ranges - before.store.ranges);
        self.txns.add(now.store.txns - before.store.txns);
        let succeeded = |kind| now.requests(kind).succeeded - before.requests(kind).succeeded;
        self.lease_grants.add(succeeded(apply::RequestKind::LeaseGrant));
        self.lease_revocations.add(succeeded(apply::RequestKind::LeaseRevoke));
    }
}

/// Timings of the watch streams of one network thread.
#[derive(Debug)]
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
