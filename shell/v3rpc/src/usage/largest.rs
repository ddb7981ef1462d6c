//! The largest prefixes, from a paced scan of the key index that runs only while reports are requested.

use mvcc::{KeyRange, Scan};
use shared::Member;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};
use usage::Sizes;
use usage::report::PrefixSize;
use usage::text::{NAME_BYTES_MAX, truncate};

/// The result of the last scan, and the state of the next.
#[derive(Default)]
pub(super) struct Largest {
    rows: Vec<PrefixSize>,
    /// When that scan began; 0 before the first has ended.
    revision: i64,
    is_scanning: bool,
    rests_until: Option<Instant>,
    requested: Option<Instant>,
}

/// The largest prefixes and their revision. Starts a scan if one is due, and waits for it if the store is small.
pub(super) async fn prefixes(member: &Arc<Member>) -> (Vec<PrefixSize>, i64) {
    if let Some(mut scan) = begin(member) {
        for _ in 0..UNPACED_STEPS {
            scan.step(member);
            if scan.scan.is_done() {
                break;
            }
            yield_now().await;
        }
        if scan.scan.is_done() {
            scan.finish(member);
        } else {
            unwind::spawn_local(scan.run_paced(member.clone()));
        }
    }
    let largest = member.attachment::<crate::usage::Usage>().largest.lock();
    (largest.rows.clone(), largest.revision)
}

fn begin(member: &Member) -> Option<SizeScan> {
    let (revision, now) = (member.view()?.state.store.revision(), Instant::now());
    let mut largest = member.attachment::<crate::usage::Usage>().largest.lock();
    largest.requested = Some(now);
    if largest.is_scanning
        || largest.revision == revision
        || largest.rests_until.is_some_and(|until| now < until)
    {
        return None;
    }
    largest.is_scanning = true;
    // Each key in its newest state: the index knows that record's length, and no compaction drops it.
    let scan = Scan::new(KeyRange::all(), i64::MAX);
    Some(SizeScan { scan, sizes: Sizes::default(), revision, began: now, busy: Duration::ZERO })
}

struct SizeScan {
    scan: Scan,
    sizes: Sizes,
    revision: i64,
    began: Instant,
    /// The time spent in steps.
    busy: Duration,
}

impl SizeScan {
    async fn run_paced(mut self, member: Arc<Member>) {
        while !self.scan.is_done() {
            let took = self.step(&member);
            sleep((took * STEP_PAUSE).max(PAUSE_MIN)).await;
            let mut largest = member.attachment::<crate::usage::Usage>().largest.lock();
            if largest.requested.is_some_and(|requested| requested.elapsed() > ABANDONED_AFTER) {
                largest.is_scanning = false;
                return;
            }
        }
        self.finish(&member);
    }

    /// Adds the next keys, on a view that is held for this step only. Returns the time that took.
    fn step(&mut self, member: &Member) -> Duration {
        let Some(view) = member.view() else { return Duration::ZERO };
        let (store, began) = (&view.state.store, Instant::now());
        // Only copied under the lock of the index.
        let (mut keys, mut found) = (Vec::new(), Vec::with_capacity(STEP_KEYS));
        self.scan.step(store.index(), STEP_KEYS, |key, state| {
            let (start, shared) = (keys.len(), truncate(key.shared));
            keys.extend_from_slice(shared);
            keys.extend_from_slice(&key.rest[..key.rest.len().min(NAME_BYTES_MAX - shared.len())]);
            found.push((start..keys.len(), state));
            ControlFlow::Continue(())
        });
        for (key, state) in found {
            // The index lacks the lengths of huge records. One that is newer than the view must not be looked up: it would be
            // taken for corruption.
            let bytes = match state.record_len {
                0 if state.modified.main <= store.revision() => {
                    store.data().with_value(state.modified, <[u8]>::len).unwrap_or(0)
                }
                len => len as usize,
            };
            self.sizes.add(&keys[key], bytes as u64);
        }
        let took = began.elapsed().min(STEP_TIME_MAX);
        self.busy += took;
        took
    }

    fn finish(self, member: &Member) {
        let rows = self.sizes.finish();
        let mut largest = member.attachment::<crate::usage::Usage>().largest.lock();
        (largest.rows, largest.revision, largest.is_scanning) = (rows, self.revision, false);
        largest.rests_until = Some(self.began + self.busy * SCAN_PERIOD);
    }
}

const STEP_KEYS: usize = 2000;
/// A report waits for these.
const UNPACED_STEPS: usize = 25;
/// The pause after a step, as a multiple of its time: a running scan takes 5% of a CPU.
const STEP_PAUSE: u32 = 19;
const PAUSE_MIN: Duration = Duration::from_millis(1);
/// A step that took longer was preempted, which must not be multiplied.
const STEP_TIME_MAX: Duration = Duration::from_millis(3);
/// From one scan to the next, as a multiple of its time in steps: 1% of a CPU on average.
const SCAN_PERIOD: u32 = 100;
/// Without a request for a report.
const ABANDONED_AFTER: Duration = Duration::from_secs(30);
