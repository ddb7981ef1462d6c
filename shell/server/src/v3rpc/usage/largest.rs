//! The largest prefixes, from a paced scan of the history and the key index that runs only while reports are requested.

use super::records::Records;
use crate::shared::LocalMember;
use extapi::usage::Sizes;
use extapi::usage::report::PrefixSize;
use extapi::usage::text::{NAME_BYTES_MAX, truncate};
use mvcc::{KeyRange, Scan, View};
use os::unwind;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

/// The result of the last scan, and the state of the next.
#[derive(Default)]
pub(super) struct Largest {
    /// The largest prefixes, each with the bytes of its history.
    rows: Vec<PrefixSize>,
    /// The revision at which the last completed scan began; 0 if there is none.
    revision: i64,
    compact_revision: i64,
    history_bytes: Option<u64>,
    /// The sums over the history, which the next scan continues.
    records: Option<Records>,
    is_scanning: bool,
    rests_until: Option<Instant>,
    requested: Option<Instant>,
}

/// The largest prefixes with the bytes of their history, their revision, and the bytes of all history. Starts a scan if one is due, and waits for it
/// if the store is small.
pub(super) async fn prefixes(member: &Arc<LocalMember>) -> (Vec<PrefixSize>, i64, Option<u64>) {
    if let Some(scan) = begin(member) {
        // A task of its own, so that the scan also ends if this request is cancelled.
        let (awaited, waiting) = oneshot::channel();
        unwind::spawn_local(scan.run(member.clone(), awaited));
        let _may_go_on = timeout(REPORT_WAIT_MAX, waiting).await;
    }
    let largest = member.usage.largest.lock();
    (largest.rows.clone(), largest.revision, largest.history_bytes)
}

/// Passes the next keys of `scan` to `add`, truncated and with the length of their records.
pub(super) fn step_index(scan: &mut Scan, store: &View, mut add: impl FnMut(&[u8], u64)) {
    // While the index is locked, keys are only copied. They are processed afterwards.
    let (mut keys, mut found) = (Vec::new(), Vec::with_capacity(STEP_KEYS));
    scan.step(store.index(), STEP_KEYS, |key, state| {
        let (start, shared) = (keys.len(), truncate(key.shared));
        keys.extend_from_slice(shared);
        keys.extend_from_slice(&key.rest[..key.rest.len().min(NAME_BYTES_MAX - shared.len())]);
        found.push((start..keys.len(), state));
        ControlFlow::Continue(())
    });
    for (key, state) in found {
        // The index lacks the lengths of huge and of overwritten records. One that is newer than the view must not be
        // looked up: it would be taken for corruption.
        let bytes = match state.record_len {
            0 if state.modified.main <= store.revision() => {
                store.data().unverified_len(state.modified).unwrap_or(0)
            }
            len => len as usize,
        };
        add(&keys[key], bytes as u64);
    }
}

fn begin(member: &LocalMember) -> Option<SizeScan> {
    let (view, now) = (member.view()?, Instant::now());
    let (revision, compact_revision) = (view.state.store.revision(), view.state.store.compact_revision());
    let mut largest = member.usage.largest.lock();
    largest.requested = Some(now);
    if largest.is_scanning
        || (largest.revision, largest.compact_revision) == (revision, compact_revision)
        || largest.rests_until.is_some_and(|until| now < until)
    {
        return None;
    }
    largest.is_scanning = true;
    Some(SizeScan {
        records: Records::resume(largest.records.take(), compact_revision),
        // Each key in its newest state: the index knows that record's length, and no compaction drops it.
        scan: Scan::new(KeyRange::all(), i64::MAX),
        sizes: None,
        revision,
        compact_revision,
        began: now,
        busy: Duration::ZERO,
    })
}

/// Counts all revisions first and the live keys second, so that a key created meanwhile is not taken for history.
struct SizeScan {
    records: Records,
    scan: Scan,
    /// `None` until `records` has reached `revision`.
    sizes: Option<Sizes>,
    revision: i64,
    compact_revision: i64,
    began: Instant,
    /// The time spent in steps.
    busy: Duration,
}

impl SizeScan {
    /// Drops `awaited` at the end of the scan, or once it proves long.
    async fn run(mut self, member: Arc<LocalMember>, awaited: oneshot::Sender<()>) {
        let (mut awaited, mut pacer) = (Some(awaited), os::pacing::Pacer::begin());
        for number in 1.. {
            let (shared, began) = (member.clone(), Instant::now());
            // A step may wait for the disk (contract C33). It fails by a panic or the end of the runtime, which stop the member.
            let stepping = unwind::spawn_blocking(move || (self.step(&shared), self));
            let Ok((busy, stepped)) = stepping.await else { return };
            self = stepped;
            if self.scan.is_done() {
                return self.finish(&member);
            }
            if number < UNPACED_STEPS {
                continue;
            }
            awaited.take();
            sleep((busy * STEP_PAUSE).max(PAUSE_MIN).max(pacer.pause_after(began.elapsed()))).await;
            let mut largest = member.usage.largest.lock();
            if largest.requested.is_some_and(|requested| requested.elapsed() > ABANDONED_AFTER) {
                (largest.records, largest.is_scanning) = (Some(self.records), false);
                return;
            }
        }
    }

    /// Adds the next records or keys, on a view that is held for this step only. Returns the time that took.
    fn step(&mut self, member: &LocalMember) -> Duration {
        let Some(view) = member.view() else { return Duration::ZERO };
        let (store, began) = (&view.state.store, Instant::now());
        if let Some(sizes) = &mut self.sizes {
            step_index(&mut self.scan, store, |key, bytes| sizes.add(key, bytes));
        } else if self.records.step(store, self.revision) {
            self.sizes = Some(Sizes::with_stored(self.records.stored()));
        }
        let took = began.elapsed().min(STEP_TIME_MAX);
        self.busy += took;
        took
    }

    fn finish(self, member: &LocalMember) {
        let sizes = self.sizes.unwrap_or_default();
        let (history_bytes, rows) = (sizes.history_bytes(), sizes.finish());
        let mut largest = member.usage.largest.lock();
        largest.history_bytes = Some(history_bytes);
        (largest.rows, largest.revision, largest.is_scanning) = (rows, self.revision, false);
        (largest.records, largest.compact_revision) = (Some(self.records), self.compact_revision);
        largest.rests_until = Some(self.began + self.busy * SCAN_PERIOD);
    }
}

const STEP_KEYS: usize = 2000;
/// The steps that run without pauses while a report waits: enough for 50,000 keys, or for 200 MB of large values.
const UNPACED_STEPS: usize = 52;
/// How long a report waits for those steps. After that it says that the scan is in progress.
const REPORT_WAIT_MAX: Duration = Duration::from_secs(2);
/// The pause after a step, as a multiple of its time: a running scan takes 5% of a CPU.
const STEP_PAUSE: u32 = 19;
const PAUSE_MIN: Duration = Duration::from_millis(1);
/// The most time counted for a step. A longer one was preempted, which must not lengthen the pauses.
const STEP_TIME_MAX: Duration = Duration::from_millis(3);
/// The interval between scans, as a multiple of a scan's busy time: 1% of a CPU on average.
const SCAN_PERIOD: u32 = 100;
/// A scan stops if no report has been requested for this long.
const ABANDONED_AFTER: Duration = Duration::from_secs(30);
