//! The background scrub: what to read next, and when.
//!
//! What was written is read once, soon. A *pass* over everything is spread over the interval. The database and the WAL are paced
//! separately, so that a long WAL does not delay the check of the file that clients read.

use crate::member::durability::wal_repair::{Finding, LogFiles, is_unreadable};
use std::sync::Arc;
use std::time::Duration;
use stdx::Instant;
use vfs::Disk;
use wal::snap::SnapshotName;

/// Bounds how long a step pins a root and delays a shutdown.
const STEP_BYTES_MAX: u64 = 4 << 20;
/// Nothing is served from the WAL without a CRC check, so it is read at this fraction of the rate.
const WAL_RATE_DIVISOR: u64 = 4;
/// The time from a boot to the first step, and between two checks of what was written.
const SOON: Duration = Duration::from_secs(10);
/// The pause after an error.
const RETRY_DELAY: Duration = Duration::from_secs(60);

/// How much the scrub reads.
#[derive(Clone, Copy, Debug)]
pub struct ScrubPace {
    /// The time that a pass is spread over (`--scrub-interval`).
    pub interval: Duration,
    /// The highest read rate for the database (`--scrub-bytes-per-second`); 0 is unlimited.
    pub bytes_per_second: u64,
}

/// What one step did for the database or the WAL.
#[derive(Clone, Debug, Default)]
pub struct ScrubProgress {
    /// Bytes verified.
    pub bytes: u64,
    /// How far the pass is, from 0 to 100; `None` after a check of what was written.
    pub percent: Option<u64>,
    /// Whether it ended a pass that skipped nothing.
    pub has_completed_pass: bool,
    /// The member is to be woken, and then logs and repairs.
    pub has_found_corruption: bool,
    /// Why the step failed, such as a lack of file descriptors.
    pub error: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Job {
    Pass,
    Written,
}

/// The result of a step.
#[derive(Default)]
struct Step {
    progress: ScrubProgress,
    /// The part of a pass that it did, up to 1.
    share: f64,
    is_done: bool,
}

/// The schedule of one kind of file.
struct Pacer {
    pace: ScrubPace,
    /// When the rate allows the next step.
    free_at: Instant,
    pass_at: Instant,
    written_at: Instant,
}

impl Pacer {
    fn new(pace: ScrubPace, pass_delay: Duration, now: Instant) -> Self {
        Self { pace, free_at: now, pass_at: now + pass_delay, written_at: now + pace.interval.min(SOON) }
    }

    fn due_at(&self) -> Instant {
        self.free_at.max(self.pass_at.min(self.written_at))
    }

    /// The pass goes first: if it is always due, it reads what was written too.
    fn due(&self, now: Instant) -> Option<Job> {
        (now >= self.due_at()).then_some(if now >= self.pass_at { Job::Pass } else { Job::Written })
    }

    fn step_bytes(&self) -> u64 {
        if self.pace.bytes_per_second == 0 {
            STEP_BYTES_MAX
        } else {
            self.pace.bytes_per_second.min(STEP_BYTES_MAX)
        }
    }

    fn record(&mut self, job: Job, outcome: Result<Step, String>, now: Instant) -> ScrubProgress {
        let ScrubPace { interval, bytes_per_second } = self.pace;
        let Step { progress, share, is_done } = match outcome {
            Ok(step) => step,
            Err(error) => {
                self.free_at = now + interval.min(RETRY_DELAY);
                return ScrubProgress { error: Some(error), ..Default::default() };
            }
        };
        let pause_ns = progress.bytes.saturating_mul(1_000_000_000).checked_div(bytes_per_second);
        self.free_at = now + Duration::from_nanos(pause_ns.unwrap_or(0));
        match job {
            Job::Pass => self.pass_at = now + interval.mul_f64(share),
            Job::Written if is_done => self.written_at = now + interval.min(SOON),
            Job::Written => {}
        }
        progress
    }
}

/// A read of the WAL in progress.
struct WalRead {
    scrub: wal::Scrub,
    total_bytes: u64,
    until: wal::Synced,
}

/// The scrub of one boot of a member; see [`crate::Node::scrubber`]. It may run on another thread.
pub struct Scrubber {
    files: Arc<LogFiles>,
    database_pass: bolt::Scrub,
    database_written: bolt::WrittenScrub,
    /// Whether `database_written` has yet to read the whole file.
    is_database_new: bool,
    database_pacer: Pacer,
    wal_pass: Option<WalRead>,
    wal_written: Option<WalRead>,
    /// How far the written WAL is verified. Boot tolerates corrupt files that it does not need, so at first all of it counts as
    /// written. It does so again after a finding, until the repair has succeeded.
    wal_verified: Option<wal::Synced>,
    snapshot_verified: Option<SnapshotName>,
    has_wal_finding: bool,
    wal_pacer: Pacer,
}

impl Scrubber {
    pub(crate) fn new(files: Arc<LogFiles>, pace: ScrubPace, now: Instant) -> Self {
        let wal_pace =
            ScrubPace { bytes_per_second: pace.bytes_per_second.div_ceil(WAL_RATE_DIVISOR), ..pace };
        Self {
            files,
            database_pass: bolt::Scrub::default(),
            database_written: bolt::WrittenScrub::default(),
            is_database_new: true,
            database_pacer: Pacer::new(pace, pace.interval.min(SOON), now),
            wal_pass: None,
            wal_written: None,
            wal_verified: None,
            snapshot_verified: None,
            has_wal_finding: false,
            wal_pacer: Pacer::new(wal_pace, pace.interval, now),
        }
    }

    /// Continues the pass that an earlier process has left at `position` of this database, whose state at boot is `root`.
    /// Otherwise the whole database counts as just written.
    pub fn resume(&mut self, position: bolt::PageId, root: &bolt::Root) {
        self.database_pass = bolt::Scrub::at(position);
        self.database_written = bolt::WrittenScrub::after(root);
        self.is_database_new = false;
    }

    /// What [`Scrubber::resume`] takes; `None` while a new database has not been read once.
    pub fn position(&self) -> Option<bolt::PageId> {
        (!self.is_database_new).then(|| self.database_pass.position())
    }

    /// When the next step is due.
    pub fn wake_at(&self) -> Instant {
        self.database_pacer.due_at().min(self.wal_pacer.due_at())
    }

    /// Verifies a part of the database if that is due. `root` is the newest, or `None` while the member serves none.
    pub fn step_database(&mut self, root: Option<&bolt::Root>, now: Instant) -> Option<ScrubProgress> {
        let job = self.database_pacer.due(now)?;
        let Some(root) = root.filter(|root| root.corruption().is_none()) else {
            self.database_pacer.free_at = now + self.database_pacer.pace.interval.min(SOON);
            return None;
        };
        let outcome = self.read_database(job, root);
        Some(self.database_pacer.record(job, outcome, now))
    }

    /// Verifies a part of the WAL if that is due, and after its end the newest `.snap` file.
    pub fn step_wal(&mut self, disk: &dyn Disk, now: Instant) -> Option<ScrubProgress> {
        let job = self.wal_pacer.due(now)?;
        let outcome = self.read_wal(job, disk);
        Some(self.wal_pacer.record(job, outcome, now))
    }

    fn read_database(&mut self, job: Job, root: &bolt::Root) -> Result<Step, String> {
        let (page_size, pages) = (u64::from(root.page_size()), root.high_water().0);
        let bytes_max = self.database_pacer.step_bytes().max(page_size) as usize;
        let read = &mut |file: &dyn vfs::File, offset: u64, buffer: &mut [u8]| {
            twice(|| file.read_uncached_at(offset, buffer)).inspect_err(|error| {
                if is_unreadable(error) {
                    root.report_corruption(
                        bolt::PageId(offset / page_size),
                        format!("unreadable: {}", error.detail),
                    );
                }
            })
        };
        let start = self.database_pass.position().0;
        let scrubbed = match job {
            Job::Pass => self.database_pass.step(root, bytes_max, read),
            Job::Written => self.database_written.step(root, bytes_max, read),
        };
        let bolt::Scrubbed { bytes, is_pass_complete: is_done } = match scrubbed {
            Ok(scrubbed) => scrubbed,
            Err(_) if root.corruption().is_some() => {
                let progress = ScrubProgress { has_found_corruption: true, ..Default::default() };
                return Ok(Step { progress, ..Step::default() });
            }
            Err(error) => return Err(error.to_string()),
        };
        let end = if is_done { pages } else { self.database_pass.position().0 };
        let has_completed_pass = is_done && (job == Job::Pass || self.is_database_new);
        self.is_database_new &= !is_done;
        let percent = (job == Job::Pass).then(|| percent(end, pages));
        let progress = ScrubProgress { bytes, percent, has_completed_pass, ..Default::default() };
        Ok(Step { progress, share: share(end.saturating_sub(start), pages), is_done })
    }

    fn read_wal(&mut self, job: Job, disk: &dyn Disk) -> Result<Step, String> {
        let in_progress = if job == Job::Pass { self.wal_pass.take() } else { self.wal_written.take() };
        let from = self.wal_verified.filter(|_| job == Job::Written);
        let mut read = match in_progress {
            Some(read) => Some(read),
            None => self.begin_wal_read(disk, from).map_err(|error| error.to_string())?,
        };
        let (mut step, mut findings) = (Step { is_done: true, ..Step::default() }, Vec::new());
        if let Some(WalRead { scrub, total_bytes, .. }) = &mut read {
            let (budget, left) = (self.wal_pacer.step_bytes(), scrub.bytes_left());
            step.progress.bytes = match scrub.step(disk, budget) {
                Ok(bytes) => bytes,
                Err(error) => {
                    findings.push(Finding::of_wal(&error).ok_or_else(|| error.to_string())?);
                    budget.min(left)
                }
            };
            step.is_done = scrub.is_done();
            step.share = share(left.saturating_sub(scrub.bytes_left()), *total_bytes);
            let read_bytes = total_bytes.saturating_sub(scrub.bytes_left());
            step.progress.percent = from.is_none().then(|| percent(read_bytes, *total_bytes));
        }
        if step.is_done {
            findings.extend(self.read_snapshot(job, disk)?);
        }
        step.progress.has_completed_pass = step.is_done && from.is_none();
        step.progress.has_found_corruption = !findings.is_empty();
        match (job, read) {
            (_, None) => {}
            (Job::Pass, read) => self.wal_pass = read.filter(|_| !step.is_done),
            (Job::Written, Some(read)) if step.is_done => self.wal_verified = Some(read.until),
            (Job::Written, read) => self.wal_written = read,
        }
        if !findings.is_empty() {
            self.files.findings.lock().extend(findings);
            self.has_wal_finding = true;
        }
        if job == Job::Written && step.is_done && std::mem::take(&mut self.has_wal_finding) {
            self.wal_verified = None;
            self.snapshot_verified = None;
        }
        Ok(step)
    }

    /// `None` if nothing was written after `from`.
    fn begin_wal_read(&self, disk: &dyn Disk, from: Option<wal::Synced>) -> wal::Result<Option<WalRead>> {
        let (dir, until) = (&self.files.wal_dir, *self.files.synced.lock());
        let scrub = match from {
            Some(from) if from == until => return Ok(None),
            Some(from) => wal::Scrub::between(disk, dir, from, until)?,
            None => wal::Scrub::new(disk, dir, Some(until))?,
        };
        Ok(Some(WalRead { total_bytes: scrub.bytes_left(), scrub, until }))
    }

    fn read_snapshot(&mut self, job: Job, disk: &dyn Disk) -> Result<Option<Finding>, String> {
        let Some(name) = *self.files.snapshot.lock() else { return Ok(None) };
        if job == Job::Written && self.snapshot_verified.replace(name) == Some(name) {
            return Ok(None);
        }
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

fn share(done: u64, total: u64) -> f64 {
    if done >= total { 1.0 } else { done as f64 / total as f64 }
}
