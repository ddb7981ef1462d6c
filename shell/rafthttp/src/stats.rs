//! What is counted about other members, for operators.

use membership::address::Link;
use observe::metrics::{Counter, Histogram, Series, doubling};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use types::MemberId;

/// Counters of each other member; the transport's thread changes them.
#[derive(Debug, Default)]
pub struct PeerStats(
    Series<MemberId, OnePeer, 64>,
    Series<MemberId, PeerTransfers, 64>,
    Series<MemberId, crate::PeerAppends, 64>,
    Series<MemberId, AtomicI64, 64>,
    Series<MemberId, AtomicBool, 64>,
    Mutex<BTreeMap<MemberId, Link>>,
    Dialling,
);

/// What new connections show, in both directions.
#[derive(Debug, Default)]
struct Dialling {
    /// The peers that are connected, and cannot be dialled again.
    failing: Mutex<BTreeSet<MemberId>>,
    probe_wanted: tokio::sync::Notify,
    foreign_requests: Counter,
}

/// Snapshots in flight to and from one peer, and what could not be received from it.
#[derive(Debug)]
pub struct PeerTransfers {
    /// Snapshots being sent.
    pub sending: Counter,
    /// Snapshots being received.
    pub receiving: Counter,
    /// Snapshots that could not be saved.
    pub snapshot_failures: Counter,
    /// Raft messages that could not be read or decoded.
    pub message_failures: Counter,
    /// Fsyncs of received snapshots, in nanoseconds.
    pub fsyncs: Histogram,
}

impl Default for PeerTransfers {
    fn default() -> Self {
        Self {
            sending: Counter::default(),
            receiving: Counter::default(),
            snapshot_failures: Counter::default(),
            message_failures: Counter::default(),
            fsyncs: Histogram::new(&FSYNC_NS),
        }
    }
}

/// Raises a gauge for as long as it lives.
pub(crate) struct Raised<'a>(&'a Counter);

impl<'a> Raised<'a> {
    pub fn new(gauge: &'a Counter) -> Self {
        gauge.add(1);
        Self(gauge)
    }
}

impl Drop for Raised<'_> {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}

/// Counters of one other member.
#[derive(Debug)]
pub struct OnePeer {
    /// 1 while it is connected.
    pub is_active: Counter,
    /// How often its last connection was lost.
    pub disconnects: Counter,
    /// Bytes of messages to it, keep-alives and delivered snapshots included.
    pub sent_bytes: Counter,
    /// Bytes of messages from it, saved snapshots included.
    pub received_bytes: Counter,
    /// Messages to it that were given up.
    pub send_failures: Counter,
    /// How long it takes to answer, in nanoseconds.
    pub round_trips: Histogram,
    /// Snapshots that it was sent, in nanoseconds.
    pub snapshots_sent: Histogram,
    /// Snapshots that it did not get.
    pub snapshot_failures: Counter,
    /// Snapshots that came from it, in nanoseconds.
    pub snapshots_received: Histogram,
}

/// Source: etcd's `rafthttp/metrics.go`.
static ROUND_TRIP_NS: [u64; 16] = doubling(100_000);
static FSYNC_NS: [u64; 14] = doubling(1_000_000);
static SNAPSHOT_NS: [u64; 10] = doubling(100_000_000);

impl Default for OnePeer {
    fn default() -> Self {
        Self {
            is_active: Counter::default(),
            disconnects: Counter::default(),
            sent_bytes: Counter::default(),
            received_bytes: Counter::default(),
            send_failures: Counter::default(),
            round_trips: Histogram::new(&ROUND_TRIP_NS),
            snapshots_sent: Histogram::new(&SNAPSHOT_NS),
            snapshot_failures: Counter::default(),
            snapshots_received: Histogram::new(&SNAPSHOT_NS),
        }
    }
}

impl PeerStats {
    /// Those of all members that anything was counted of.
    pub fn iter(&self) -> impl Iterator<Item = (&MemberId, &OnePeer)> {
        self.0.iter()
    }

    /// Those of all peers that had a snapshot transfer or a failure.
    pub fn transfers(&self) -> impl Iterator<Item = (&MemberId, &PeerTransfers)> {
        self.1.iter()
    }

    /// Those that `/v2/stats` reports.
    pub fn appends(&self) -> impl Iterator<Item = (&MemberId, &crate::PeerAppends)> {
        self.2.iter()
    }

    /// Each peer's wall clock minus this host's monotonic one, in microseconds, as last probed.
    pub fn clocks(&self) -> impl Iterator<Item = (MemberId, i64)> {
        self.3.iter().map(|(id, offset_us)| (*id, offset_us.load(Ordering::Relaxed)))
    }

    /// Whether the last request of peer `id` came from Go etcd.
    pub fn runs_go_etcd(&self, id: MemberId) -> bool {
        self.4.iter().any(|(known, is_go)| *known == id && is_go.load(Ordering::Relaxed))
    }

    /// What the streams have shown about peer `id`.
    pub fn link(&self, id: MemberId) -> Link {
        self.5.lock().get(&id).copied().unwrap_or_default()
    }

    /// Whether only the connections to peer `id` that are already open work, as after a wrong certificate was installed.
    pub fn is_redial_failing(&self, id: MemberId) -> bool {
        self.6.failing.lock().contains(&id)
    }

    /// Returns whether that is a change.
    pub(crate) fn set_redial_failing(&self, id: MemberId, is_failing: bool) -> bool {
        let mut failing = self.6.failing.lock();
        if is_failing { failing.insert(id) } else { failing.remove(&id) }
    }

    /// Has all peers probed without the usual pause.
    pub fn probe_now(&self) {
        self.6.probe_wanted.notify_waiters();
    }

    pub(crate) async fn probe_wanted(&self) {
        self.6.probe_wanted.notified().await;
    }

    /// The Raft requests that came with another cluster's ID.
    pub fn foreign_requests(&self) -> u64 {
        self.6.foreign_requests.get()
    }

    pub(crate) fn count_foreign_request(&self) {
        self.6.foreign_requests.add(1);
    }

    /// Has an entry for each current peer.
    pub(crate) fn links(&self) -> parking_lot::MutexGuard<'_, BTreeMap<MemberId, Link>> {
        self.5.lock()
    }

    pub(crate) fn set_runs_go_etcd(&self, id: MemberId, is_go: bool) {
        if let Some(known) = self.4.find(|known| *known == id, || (id, AtomicBool::new(is_go))) {
            known.store(is_go, Ordering::Relaxed);
        }
    }

    pub(crate) fn set_clock(&self, id: MemberId, offset_us: i64) {
        if let Some(known) = self.3.find(|known| *known == id, || (id, AtomicI64::new(offset_us))) {
            known.store(offset_us, Ordering::Relaxed);
        }
    }

    pub(crate) fn count_appends(&self, id: MemberId, count: impl FnOnce(&crate::PeerAppends)) {
        if let Some(peer) = self.2.find(|known| *known == id, || (id, Default::default())) {
            count(peer);
        }
    }

    pub(crate) fn transfers_of(&self, id: MemberId) -> Option<&PeerTransfers> {
        self.1.find(|known| *known == id, || (id, PeerTransfers::default()))
    }

    /// Counts something about member `id`; what finds no place is not counted.
    pub(crate) fn count(&self, id: MemberId, count: impl FnOnce(&OnePeer)) {
        if let Some(peer) = self.0.find(|known| *known == id, || (id, OnePeer::default())) {
            count(peer);
        }
    }
}
