//! The counters and histograms for those metrics that cannot be read from a view.
//!
//! Each number is changed by one thread, without a lock, and read by any.

mod debugging;

pub use debugging::{AppliedStats, DebuggingStats, StreamApi, WatchStats};

use grpc::MethodStats;
use observe::metrics::{Counter, Histogram, InFlight, Series, doubling};
use parking_lot::Mutex;
use rafthttp::PeerStats;
use service::api::Command;
use std::sync::Arc;
use std::time::Duration;

/// Progress of the background scrub over one kind of file.
#[derive(Debug, Default)]
pub struct ScrubStats {
    /// Bytes verified.
    pub bytes: Counter,
    /// Completed passes.
    pub passes: Counter,
    /// The progress of the latest pass.
    pub percent: Counter,
    /// When the last pass ended, in Unix seconds.
    pub completed_at: Counter,
}

/// All counters of a member.
#[derive(Debug, Default)]
pub struct Stats {
    threads: Mutex<Vec<Arc<ThreadStats>>>,
    watches: Mutex<Vec<Arc<WatchStats>>>,
    methods: Mutex<Vec<Arc<MethodStats>>>,
    connections: Mutex<Vec<Arc<net::Counters>>>,
    /// Counters of the Raft thread.
    pub member: MemberStats,
    /// Counters of the backend thread.
    pub backend: BackendStats,
    /// Progress of the scrub of the database.
    pub database_scrub: ScrubStats,
    /// Progress of the scrub of the WAL and the newest `.snap` file.
    pub wal_scrub: ScrubStats,
    /// WAL writes and fsyncs.
    pub log: Arc<LogStats>,
    /// Writes and fsyncs of the WAL and the backend that have not returned.
    pub disk: Arc<InFlight>,
    /// Counters of the peer transport.
    pub peers: Arc<PeerStats>,
    /// Counters of automatic maintenance.
    pub maintenance: MaintenanceStats,
    /// Measurements of internal steps.
    pub debugging: DebuggingStats,
    /// Counters of corruption and repair.
    pub repair: RepairStats,
    /// The last index of the Raft log, as of when the Raft thread last went to sleep.
    pub last_index: std::sync::atomic::AtomicU64,
}

/// Counters of backend corruption.
#[derive(Debug, Default)]
pub struct RepairStats {
    /// Times that the backend was found corrupt or missing.
    pub detected: Counter,
    /// Times that it was replaced.
    pub repaired: Counter,
    /// Times that a peer was found to have another history.
    pub history_mismatches: Counter,
}

/// Counters of automatic maintenance.
#[derive(Debug, Default)]
pub struct MaintenanceStats {
    /// Defragmentations started.
    pub defragmentations: Counter,
    /// Defragmentations postponed for lack of disk space.
    pub postponed: Counter,
    /// Proposals to disarm a NOSPACE alarm.
    pub disarms: Counter,
}

impl Stats {
    /// The counters of each network thread.
    pub fn threads(&self) -> Vec<Arc<ThreadStats>> {
        self.threads.lock().clone()
    }

    /// The counters of each gRPC method, separately for each network thread.
    pub fn methods(&self) -> Vec<Arc<MethodStats>> {
        self.methods.lock().clone()
    }

    /// Registers the counters of gRPC methods, except oxetcd's own, for which etcd has no series.
    pub fn add_methods<'a>(&self, methods: impl Iterator<Item = &'a Arc<MethodStats>>) {
        self.methods.lock().extend(methods.filter(|method| !method.path().starts_with("/oxetcd.")).cloned());
    }

    /// The client connection counters of each gRPC server.
    pub fn connections(&self) -> Vec<Arc<net::Counters>> {
        self.connections.lock().clone()
    }

    /// Registers the connection counters of a gRPC server.
    pub fn add_connections(&self, counters: Arc<net::Counters>) {
        self.connections.lock().push(counters);
    }

    /// The watch counters of each network thread.
    pub fn watches(&self) -> Vec<Arc<WatchStats>> {
        self.watches.lock().clone()
    }

    /// Creates and registers the watch counters of a network thread.
    pub(crate) fn add_watches(&self) -> Arc<WatchStats> {
        let watches = Arc::new(WatchStats::default());
        self.watches.lock().push(watches.clone());
        watches
    }

    /// Creates and registers the counters of a network thread.
    pub(crate) fn add_thread(&self) -> Arc<ThreadStats> {
        let thread = Arc::new(ThreadStats::default());
        self.threads.lock().push(thread.clone());
        thread
    }
}

/// Counters of one net thread. Times are in nanoseconds.
#[derive(Debug)]
pub struct ThreadStats {
    /// RPCs, by kind and by the API version that the client reports.
    pub calls: Series<(CallKind, String), Counter, 32>,
    /// Requests, by whether they succeeded.
    pub requests: Series<(RequestKind, bool), Histogram, 64>,
    /// Reads of the store, by whether they succeeded.
    pub reads: Series<bool, Histogram, 2>,
    /// Operations of transactions that only read.
    pub txn_reads: Counter,
    /// Transactions that only read, with several operations.
    pub read_txns: Counter,
    /// Reads that took longer than expected.
    pub slow_reads: Counter,
    /// `ReadIndex` requests that timed out.
    pub slow_read_indexes: Counter,
    /// `ReadIndex` requests that failed.
    pub failed_read_indexes: Counter,
    /// Proposals that wait for their outcome.
    pub pending_proposals: Counter,
    /// Proposals that failed before apply, timed out or were cancelled.
    pub failed_proposals: Counter,
    /// Leases renewed.
    pub lease_renewals: Counter,
    /// TTLs of granted leases, in seconds.
    pub lease_ttls: Histogram,
    /// Learners promoted.
    pub promotions: Counter,
    /// Learners not promoted, by the reason.
    pub failed_promotions: Series<&'static str, Counter, 8>,
    /// Open streams of watchers.
    pub watch_streams: Counter,
    /// Watchers.
    pub watchers: Counter,
    /// Unsynced watchers.
    pub watchers_behind: Counter,
    /// Events sent to watchers.
    pub watch_events: Counter,
    /// Durations of sending snapshots to clients.
    pub snapshots: Histogram,
    /// Hashes of the file.
    pub file_hashes: Histogram,
    /// Hashes of the history.
    pub history_hashes: Histogram,
}

impl Default for ThreadStats {
    fn default() -> Self {
        Self {
            calls: Series::default(),
            requests: Series::default(),
            reads: Series::default(),
            txn_reads: Counter::default(),
            read_txns: Counter::default(),
            slow_reads: Counter::default(),
            slow_read_indexes: Counter::default(),
            failed_read_indexes: Counter::default(),
            pending_proposals: Counter::default(),
            failed_proposals: Counter::default(),
            lease_renewals: Counter::default(),
            lease_ttls: Histogram::new(&LEASE_TTL_SECONDS),
            promotions: Counter::default(),
            failed_promotions: Series::default(),
            watch_streams: Counter::default(),
            watchers: Counter::default(),
            watchers_behind: Counter::default(),
            watch_events: Counter::default(),
            snapshots: Histogram::new(&SNAPSHOT_NS),
            file_hashes: Histogram::new(&HASH_NS),
            history_hashes: Histogram::new(&HASH_NS),
        }
    }
}

impl ThreadStats {
    /// Counts an RPC of a client that reports this API `version`.
    pub(crate) fn count_call(&self, kind: CallKind, version: Option<&str>) {
        let version = version.filter(|version| version.len() <= API_VERSION_BYTES_MAX).unwrap_or("unknown");
        let is_it = |(known, spoken): &(CallKind, String)| *known == kind && spoken == version;
        let counter = self.calls.find(is_it, || ((kind, version.to_owned()), Counter::default()));
        counter.into_iter().for_each(|counter| counter.add(1));
    }

    /// Records the duration of a request.
    pub(crate) fn count_request(&self, kind: RequestKind, has_succeeded: bool, took: Duration) {
        let label = (kind, has_succeeded);
        let histogram = self.requests.find(|known| *known == label, || (label, Histogram::new(&REQUEST_NS)));
        histogram.into_iter().for_each(|histogram| histogram.observe(stdx::nanos(took)));
    }

    /// Counts a learner that was promoted, or was not for that reason.
    pub(crate) fn count_promotion(&self, failure: Option<&'static str>) {
        let Some(reason) = failure else { return self.promotions.add(1) };
        let counter = self.failed_promotions.find(|known| *known == reason, || (reason, Counter::default()));
        counter.into_iter().for_each(|counter| counter.add(1));
    }

    /// Records the duration of a read of the store.
    pub(crate) fn count_read(&self, has_succeeded: bool, took: Duration) {
        let make = || (has_succeeded, Histogram::new(&APPLY_NS));
        let histogram = self.reads.find(|known| *known == has_succeeded, make);
        histogram.into_iter().for_each(|histogram| histogram.observe(stdx::nanos(took)));
    }
}

/// Counters of the Raft thread. Times are in nanoseconds.
#[derive(Debug, Default)]
pub struct MemberStats {
    /// Times that another leader was seen.
    pub leader_changes: Counter,
    /// Heartbeats that this member, as leader, has sent too late.
    pub late_heartbeats: Counter,
    /// 1 while a snapshot from the leader is being installed, else 0.
    pub snapshots_in_progress: Counter,
    /// Applied requests, by whether they succeeded.
    pub applied: Series<(apply::RequestKind, bool), Histogram, 64>,
    /// Alarms seen, 1 while they are active.
    pub alarms: Series<apply::Alarm, Counter, 64>,
    /// Batches of entries that took longer to apply than expected.
    pub slow_applies: Counter,
}

impl MemberStats {
    /// Counts an alarm as active or not.
    pub(crate) fn set_alarm(&self, alarm: apply::Alarm, is_active: bool) {
        if alarm.is_seal() {
            return;
        }
        let counter = self.alarms.find(|known| *known == alarm, || (alarm, Counter::default()));
        counter.into_iter().for_each(|counter| counter.set(u64::from(is_active)));
    }

    /// Records `times` applied requests, each with the duration `each`.
    pub(crate) fn count_applied(
        &self,
        kind: apply::RequestKind,
        has_succeeded: bool,
        times: u64,
        each: Duration,
    ) {
        let label = (kind, has_succeeded);
        let histogram = self.applied.find(|known| *known == label, || (label, Histogram::new(&APPLY_NS)));
        histogram.into_iter().for_each(|histogram| histogram.observe_many(stdx::nanos(each), times));
    }
}

/// Writes and fsyncs of the WAL and `.snap` files. Times are in nanoseconds.
#[derive(Debug)]
pub struct LogStats {
    /// Fsyncs.
    pub syncs: Histogram,
    /// Writes.
    pub writes: Histogram,
    /// Bytes written.
    pub written_bytes: Counter,
    /// Fsyncs of `.snap` files.
    pub snapshot_syncs: Histogram,
}

impl Default for LogStats {
    fn default() -> Self {
        Self {
            syncs: Histogram::new(&DISK_NS),
            writes: Histogram::new(&DISK_NS),
            written_bytes: Counter::default(),
            snapshot_syncs: Histogram::new(&DISK_NS),
        }
    }
}

/// Counters of the thread that drives the backend's writer. Times are in nanoseconds.
#[derive(Debug)]
pub struct BackendStats {
    /// Commits of the database, those of compactions included.
    pub commits: Histogram,
    /// Defragmentations, from the request on.
    pub defragmentations: Histogram,
    /// Defragmentations in progress.
    pub open_defragmentations: Counter,
    /// Compactions of the file, from the request on.
    pub compactions: Histogram,
    /// Batches of compactions.
    pub compaction_batches: Histogram,
    /// Revisions that compactions have deleted.
    pub deleted_revisions: Counter,
    /// When the last compaction ended, in seconds since 1970; 0 if there was none.
    pub last_compaction: Counter,
}

impl Default for BackendStats {
    fn default() -> Self {
        Self {
            commits: Histogram::new(&DISK_NS),
            defragmentations: Histogram::new(&DEFRAGMENTATION_NS),
            open_defragmentations: Counter::default(),
            compactions: Histogram::new(&COMPACTION_NS),
            compaction_batches: Histogram::new(&COMPACTION_BATCH_NS),
            deleted_revisions: Counter::default(),
            last_compaction: Counter::default(),
        }
    }
}

/// Whether an RPC is unary or streaming.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CallKind {
    /// One request, one response.
    Unary,
    /// Anything else.
    Stream,
}

/// What is timed from request to response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    /// A read of a range.
    Range,
    /// A transaction that only reads.
    ReadonlyTxn,
    /// A request that goes through Raft.
    Proposal(Command),
}

impl RequestKind {
    /// The name that etcd gives it.
    pub fn name(self) -> String {
        match self {
            Self::Proposal(command) => format!("{command:?}"),
            own => format!("{own:?}"),
        }
    }
}

/// A longer client API version is counted as `unknown`.
const API_VERSION_BYTES_MAX: usize = 32;

// The buckets are those of etcd 3.7.5, because dashboards depend on them.
static REQUEST_NS: [u64; 14] = doubling(1_000_000);
static DISK_NS: [u64; 14] = doubling(1_000_000);
static APPLY_NS: [u64; 20] = doubling(100_000);
static HASH_NS: [u64; 15] = doubling(10_000_000);
static SNAPSHOT_NS: [u64; 17] = doubling(10_000_000);
static DEFRAGMENTATION_NS: [u64; 13] = doubling(100_000_000);
static COMPACTION_NS: [u64; 14] = doubling(100_000_000);
static COMPACTION_BATCH_NS: [u64; 13] = doubling(1_000_000);
static LEASE_TTL_SECONDS: [u64; 24] = doubling(1);
