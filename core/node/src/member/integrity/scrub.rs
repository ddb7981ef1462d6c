//! The background scrub: what to read next, and when. The database and the WAL are paced separately, so that a long WAL
//! does not delay the check of the file that clients read.

use crate::member::durability::wal_repair::{Finding, LogFiles, is_unreadable};
use std::sync::Arc;
use std::time::Duration;
use stdx::Instant;
use vfs::Disk;

/// Bounds how long a step pins a root and delays a shutdown.
const STEP_BYTES_MAX: u64 = 4 << 20;
/// Nothing is served from the WAL without a CRC check, so it is read at this fraction of the rate.
const WAL_RATE_DIVISOR: u64 = 4;
/// Boot tolerates corrupt files that it does not need, so their first pass comes early.
const FIRST_WAL_PASS_DELAY: Duration = Duration::from_secs(10);

/// See [`Scrubber::follow_size`].
const PASS_SECONDS_MAX: u64 = 3600;

/// How much the scrub reads.
#[derive(Clone, Copy, Debug)]
pub struct ScrubPace {
    /// The least time between the starts of two passes (`--scrub-interval`).
    pub interval: Duration,
    /// The read rate for the database (`--scrub-bytes-per-second`); 0 is unlimited.
    pub bytes_per_second: u64,
}

/// What one step did for the database or the WAL.
#[derive(Clone, Debug, Default)]
pub struct ScrubProgress {
    /// Bytes verified.
    pub bytes: u64,
    /// How far the pass is, from 0 to 100.
    pub percent: u64,
    /// Whether it ended a pass that skipped nothing.
    pub has_completed_pass: bool,
    /// The member is to be woken, and then logs and repairs.
    pub has_found_corruption: bool,
    /// Why the pass was abandoned, such as a lack of file descriptors.
    pub error: Option<String>,
}

/// The schedule of one kind of file.
struct Pacer {
    pace: ScrubPace,
    due_at: Instant,
    pass_began_at: Option<Instant>,
}

impl Pacer {
    fn step_bytes(&self) -> u64 {
        if self.pace.bytes_per_second == 0 {
            STEP_BYTES_MAX
        } else {
            self.pace.bytes_per_second.min(STEP_BYTES_MAX)
        }
    }

    fn record(&mut self, outcome: Result<ScrubProgress, String>, now: Instant) -> ScrubProgress {
        let progress =
            outcome.unwrap_or_else(|error| ScrubProgress { error: Some(error), ..Default::default() });
        let began_at = *self.pass_began_at.get_or_insert(now);
        let pause_ns = progress.bytes.saturating_mul(1_000_000_000).checked_div(self.pace.bytes_per_second);
        self.due_at = now + Duration::from_nanos(pause_ns.unwrap_or(0));
        if progress.has_completed_pass || progress.error.is_some() {
            self.pass_began_at = None;
            self.due_at = self.due_at.max(began_at + self.pace.interval);
        }
        progress
    }
}

/// The scrub of one boot of a member; see [`crate::Node::scrubber`]. It may run on another thread.
pub struct Scrubber {
    files: Arc<LogFiles>,
    database: bolt::Scrub,
    database_pacer: Pacer,
    /// The pass in progress, and its bytes.
    wal: Option<(wal::Scrub, u64)>,
    wal_pacer: Pacer,
    /// The rate for a small database, if the rate follows the size.
    rate_min: Option<u64>,
}

impl Scrubber {
    pub(crate) fn new(files: Arc<LogFiles>, pace: ScrubPace, now: Instant) -> Self {
        let pacer = |pace, delay| Pacer { pace, due_at: now + delay, pass_began_at: None };
        let wal_pace =
            ScrubPace { bytes_per_second: pace.bytes_per_second.div_ceil(WAL_RATE_DIVISOR), ..pace };
        Self {
            files,
            database: bolt::Scrub::default(),
            database_pacer: pacer(pace, pace.interval),
            wal: None,
            wal_pacer: pacer(wal_pace, pace.interval.min(FIRST_WAL_PASS_DELAY)),
            rate_min: None,
        }
    }

    /// Raises the rate for the database as far as needed to end a pass within an hour.
    pub fn follow_size(&mut self) {
        self.rate_min = Some(self.database_pacer.pace.bytes_per_second).filter(|rate| *rate > 0);
    }

    /// When the next step is due.
    pub fn wake_at(&self) -> Instant {
        self.database_pacer.due_at.min(self.wal_pacer.due_at)
    }

    /// Verifies a part of the database if that is due. `root` is the newest, or `None` while the member serves none.
    pub fn step_database(&mut self, root: Option<&bolt::Root>, now: Instant) -> Option<ScrubProgress> {
        if now < self.database_pacer.due_at {
            return None;
        }
        let Some(root) = root.filter(|root| root.corruption().is_none()) else {
            self.database_pacer.due_at = now + self.database_pacer.pace.interval;
            return None;
        };
        if let Some(rate_min) = self.rate_min {
            self.database_pacer.pace.bytes_per_second =
                rate_min.max(root.size_bytes().div_ceil(PASS_SECONDS_MAX));
        }
        let outcome = self.read_database(root);
        Some(self.database_pacer.record(outcome, now))
    }

    /// Verifies a part of the WAL if that is due, and at the end of a pass the newest `.snap` file.
    pub fn step_wal(&mut self, disk: &dyn Disk, now: Instant) -> Option<ScrubProgress> {
        if now < self.wal_pacer.due_at {
            return None;
        }
        let outcome = self.read_wal(disk);
        Some(self.wal_pacer.record(outcome, now))
    }

    fn read_database(&mut self, root: &bolt::Root) -> Result<ScrubProgress, String> {
        let page_size = u64::from(root.page_size());
        let bytes = self.database_pacer.step_bytes().max(page_size) as usize;
        let scrubbed = self.database.step(root, bytes, &mut |file, offset, buffer| {
            twice(|| file.read_uncached_at(offset, buffer)).inspect_err(|error| {
                if is_unreadable(error) {
                    root.report_corruption(
                        bolt::PageId(offset / page_size),
                        format!("unreadable: {}", error.detail),
                    );
                }
            })
        });
        match scrubbed {
            Ok(bolt::Scrubbed { bytes, is_pass_complete, .. }) => {
                let percent = if is_pass_complete {
                    100
                } else {
                    percent(self.database.position().0, root.high_water().0)
                };
                Ok(ScrubProgress {
                    bytes,
                    percent,
                    has_completed_pass: is_pass_complete,
                    ..Default::default()
                })
            }
            Err(_) if root.corruption().is_some() => {
                Ok(ScrubProgress { has_found_corruption: true, ..Default::default() })
            }
            Err(error) => Err(error.to_string()),
        }
    }

    fn read_wal(&mut self, disk: &dyn Disk) -> Result<ScrubProgress, String> {
        let (mut pass, total) = if let Some(in_progress) = self.wal.take() {
            in_progress
        } else {
            let synced = *self.files.synced.lock();
            let pass = wal::Scrub::new(disk, &self.files.wal_dir, Some(synced))
                .map_err(|error| error.to_string())?;
            let total = pass.bytes_left();
            (pass, total)
        };
        let mut findings = Vec::new();
        let (budget, left) = (self.wal_pacer.step_bytes(), pass.bytes_left());
        let bytes = match pass.step(disk, budget) {
            Ok(bytes) => bytes,
            Err(error) => {
                findings.push(Finding::of_wal(&error).ok_or_else(|| error.to_string())?);
                budget.min(left)
            }
        };
        if pass.is_done() {
            findings.extend(self.read_snapshot(disk)?);
        }
        let progress = ScrubProgress {
            bytes,
            percent: percent(total - pass.bytes_left(), total),
            has_completed_pass: pass.is_done(),
            has_found_corruption: !findings.is_empty(),
            error: None,
        };
        self.files.findings.lock().extend(findings);
        self.wal = (!pass.is_done()).then_some((pass, total));
        Ok(progress)
    }

    fn read_snapshot(&self, disk: &dyn Disk) -> Result<Option<Finding>, String> {
        let Some(name) = *self.files.snapshot.lock() else { return Ok(None) };
        match twice(|| wal::snap::verify(disk, &self.files.snap_dir, name)) {
            // Otherwise it was superseded, and may be purged.
            Err(error) if *self.files.snapshot.lock() == Some(name) => {
                Finding::of_snap(&error).map(Some).ok_or_else(|| error.to_string())
            }
            _ => Ok(None),
        }
    }
}

/// Repeats a read that fails. One failure, as of a network volume's link, does not show that a file is corrupt.
fn twice<T, E>(mut read: impl FnMut() -> Result<T, E>) -> Result<T, E> {
    read().or_else(|_| read())
}

fn percent(done: u64, total: u64) -> u64 {
    (done.min(total) * 100).checked_div(total).unwrap_or(100)
}
