//! Slow work that must not delay the log: base snapshots, and the sweep that prunes and looks for lost segments.

use super::sweep::{Findings, Sweep};
use super::{Archiver, Event, Host};
use crate::archiving::attach::Head;
use crate::archiving::health::Problem;
use crate::archiving::log_reader::{LogReader, Seek};
use crate::archiving::retention::{Births, Now};
use crate::format::base::{Encoding, Pinned, Uploaded, failed, has_room_to_spool};
use crate::format::name::{BaseName, Link, Point, TimelineName};
use crate::format::note::Note;
use crate::store::{Store, StoreError, StoreResult};
use node::standby::Record;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use stdx::Instant;
use vfs::Disk;

/// A base is due after this much log, or twice the database if that is more, which bounds the time of a restore.
const LOG_BYTES_MIN: u64 = 512 << 20;
/// By how much a small database may grow while an image is pinned.
const GROWTH_BYTES_MIN: u64 = 256 << 20;
/// How long a follower expects another member's upload of a base to take: 10 MB/s.
const UPLOAD_NS_PER_BYTE: u64 = 100;
const AUDIT_INTERVAL: Duration = Duration::from_hours(1);

/// For so long after a clock has jumped ahead, retention goes by its earlier setting.
const STEP_DISTRUST: Duration = AUDIT_INTERVAL.saturating_mul(24);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Running {
    Base,
    Sweep,
}

#[derive(Default)]
pub(super) struct Schedule {
    running: Option<Running>,
    base_due_since: Option<Instant>,
    base_retry_at: Instant,
    base_failures: u32,
    /// An upload once lost its image, so later ones go through a local copy.
    spools: bool,
    /// A base after which the log has a gap.
    distrusted: Option<Point>,
    /// A base that is not encrypted to this member's recipients.
    pub of_other_key: Option<Point>,
    /// A base whose read-back failed. Nothing is pruned until it succeeds.
    unverified: Option<Uploaded>,
    sweep_at: Instant,
    /// What the last sweep knew of this timeline: the ages of its bases, and where its log had gaps.
    sweeped: Option<(TimelineName, Births, BTreeSet<u64>)>,
}

impl Schedule {
    pub fn trusts(&self, base: Point) -> bool {
        self.distrusted.is_none_or(|distrusted| base > distrusted)
    }

    pub fn is_uploading(&self) -> bool {
        self.running == Some(Running::Base)
    }

    pub fn sweep_soon(&mut self) {
        self.sweep_at = Instant::ZERO;
    }
}

/// Work for another thread.
pub struct Chore {
    store: Arc<dyn Store>,
    timeline: TimelineName,
    work: Work,
}

enum Work {
    Base(Pinned, Encoding, Option<(Arc<dyn Disk>, PathBuf)>),
    Sweep(Sweep, Option<Uploaded>),
}

/// The result of a [`Chore`].
pub struct Outcome(TimelineName, Done);

enum Done {
    /// With the error of its read-back.
    Base(Point, Uploaded, Option<StoreError>),
    BaseFailed {
        error: StoreError,
        was_released: bool,
    },
    Sweep(StoreResult<Findings>),
}

impl Chore {
    /// Does the work.
    pub fn run(self) -> Outcome {
        let (store, timeline) = (&*self.store, self.timeline);
        let done = match self.work {
            Work::Base(pinned, encoding, spool) => {
                let spool = spool.as_ref().map(|(disk, dir)| (&**disk, dir.as_path()));
                let path = BaseName { at: pinned.at, size: 0 }.path(timeline);
                match pinned.upload(store, &path, &encoding, spool).map(|it| (it.read_back(store), it)) {
                    Ok((Ok(false), _)) => {
                        let error =
                            failed(format!("{path} did not read back as written; check the backup target"));
                        Done::BaseFailed { error, was_released: false }
                    }
                    Ok((verified, uploaded)) => Done::Base(pinned.at, uploaded, verified.err()),
                    Err(error) => Done::BaseFailed { error, was_released: pinned.is_released() },
                }
            }
            Work::Sweep(sweep, unverified) => {
                let verified = unverified.iter().try_for_each(|base| base.read_back(store).map(drop));
                Done::Sweep(verified.and_then(|()| sweep.run(store, timeline)))
            }
        };
        Outcome(timeline, done)
    }
}

impl Archiver {
    /// Takes the result of the last chore.
    pub fn chore_done(&mut self, Outcome(timeline, done): Outcome, host: &dyn Host) {
        assert!(self.chores.running.take().is_some(), "only a running chore ends");
        let head = self.head.filter(|head| head.name == timeline);
        match done {
            Done::Base(at, base, unread) => {
                self.settings.is_backend_foreign = false;
                self.chores.base_failures = 0;
                self.chores.sweep_at = Instant::ZERO;
                self.feed.count(|status| status.uploaded_bytes += base.size);
                if let Some(head) = head {
                    self.set_head(Head { base: Some(at), log_bytes: 0, ..head }, host);
                    let (index, time_us) = (at.link.index, at.time_us);
                    self.notes.add(Note::Stored { index, time_us, size: base.size, digest: base.digest });
                    if let Some(own @ Note::Encrypts { fingerprint, .. }) = self.encryption_note() {
                        self.notes.add(Note::Key { index: at.link.index, fingerprint });
                        self.notes.add(own);
                    }
                }
                host.record(Event::BaseArchived(base.path.clone(), base.size));
                if let Some(error) = unread {
                    self.chores.unverified = Some(base);
                    self.fail(host, error);
                }
            }
            Done::BaseFailed { error, was_released } => {
                self.chores.spools |= was_released;
                self.chores.base_failures = (self.chores.base_failures + 1).min(9);
                self.chores.base_retry_at = host.now() + self.tenths(1 << self.chores.base_failures);
                self.feed.health(|health| health.raise(Problem::Base, host.now()));
                self.fail(host, error);
            }
            Done::Sweep(result) => {
                self.chores.sweep_at = host.now() + (self.base_interval() / 2).min(AUDIT_INTERVAL);
                match result {
                    Ok(findings) => self.sweep_done(timeline, findings, head, host),
                    Err(error) => self.fail(host, error),
                }
            }
        }
    }

    fn sweep_done(
        &mut self,
        timeline: TimelineName,
        findings: Findings,
        head: Option<Head>,
        host: &dyn Host,
    ) {
        self.chores.unverified = None;
        self.chores.sweeped = Some((timeline, findings.births, findings.gaps));
        if let Some(what) = findings.lost {
            self.report_loss(host, what);
        }
        if let Some((base, head)) = findings.broken_base.zip(head) {
            self.chores.distrusted = Some(base);
            self.set_head(head, host);
        }
        match findings.deleted {
            Ok(0) => {}
            Ok(deleted) => {
                self.chores.base_retry_at = Instant::ZERO;
                host.record(Event::Pruned(deleted));
            }
            Err(error) => self.fail(host, error),
        }
    }

    pub(super) fn next_chore(&mut self, host: &dyn Host) -> StoreResult<Option<Chore>> {
        if self.head.is_none() || self.chores.running.is_some() {
            return Ok(None);
        }
        // A new timeline's base comes first: its image is pinned.
        if let Some(sweep) = self.pinned.is_none().then(|| self.next_sweep(host)).flatten() {
            return Ok(Some(sweep));
        }
        if self.pinned.is_none() && !self.is_base_due(host) {
            return Ok(None);
        }
        self.ask_who_encrypts(host);
        self.check_encryption_of_peers()?;
        let spool = self.chores.spools.then(|| (self.disk.clone(), self.settings.snap_dir.clone()));
        let encoding =
            Encoding { compresses: self.settings.compresses, recipients: self.settings.recipients.clone() };
        let Some((pinned, head)) = self.prepare_base(host)?.zip(self.head) else { return Ok(None) };
        let applied = self.feed.applied().0.0;
        self.feed.clock(|clock| clock.dates(applied, applied));
        self.chores.running = Some(Running::Base);
        Ok(Some(Chore {
            store: self.store.clone(),
            timeline: head.name,
            work: Work::Base(pinned, encoding, spool),
        }))
    }

    /// A sweep, if one is due. A member that finds no room for a new timeline or its base sweeps the one before.
    pub(super) fn next_sweep(&mut self, host: &dyn Host) -> Option<Chore> {
        // The timeline in the data directory of a copy is its original's.
        let is_copy = self.claim.standing.is_guest() || self.is_displaced || self.departure.is_some();
        let followed = self.origin.filter(|it| it.revision == 0 && !is_copy).map(|it| it.timeline);
        let baseless = self.head.filter(|head| head.base.is_none()).and(self.predecessor);
        let timeline = baseless.or(self.head.map(|head| head.name)).or(followed)?;
        let is_troubled = self.is_failing() || self.chores.base_failures > 0;
        let is_wanted = is_troubled || self.is_in_charge() && self.head?.base.is_some();
        if !is_wanted || self.chores.running.is_some() || host.now() < self.chores.sweep_at {
            return None;
        }
        let lookback = self.settings.retention.min(STEP_DISTRUST);
        let now = Now {
            monotonic_us: host.now().as_nanos() / 1000,
            wall_us: self.time_us(host).min(self.feed.clock(|clock| clock.earliest(host.now(), lookback))),
            shown_us: self.time_us(host),
            gap_max_us: stdx::nanos(self.base_interval() + self.settings.max_lag) / 500,
        };
        let known = self.chores.sweeped.clone().filter(|known| known.0 == timeline);
        let sweep = Sweep {
            now,
            retention_us: self.settings.retention.as_micros() as u64,
            births: known.as_ref().map(|known| known.1.clone()).unwrap_or_default(),
            gaps: known.map(|known| known.2),
        };
        self.chores.running = Some(Running::Sweep);
        Some(Chore {
            store: self.store.clone(),
            timeline,
            work: Work::Sweep(sweep, self.chores.unverified.clone()),
        })
    }

    pub(super) fn is_in_charge(&self) -> bool {
        self.rank == 0 || self.is_writer
    }

    /// Nothing expires without a newer base.
    fn base_interval(&self) -> Duration {
        let retention = Some(self.settings.retention).filter(|it| !it.is_zero());
        self.settings.base_interval.min(retention.unwrap_or(Duration::MAX))
    }

    fn is_base_due(&mut self, host: &dyn Host) -> bool {
        let (Some(head), Some(view)) = (self.head, host.view()) else { return false };
        let size = view.state.store.data().file().size_bytes();
        let time_us = self.time_us(host);
        let is_outdated = |base: Point| {
            let is_old = time_us.abs_diff(base.time_us) >= self.base_interval().as_micros() as u64;
            let has_long_log = head.log_bytes >= LOG_BYTES_MIN.max(2 * size);
            // Only a leader's database is known to be what the cluster serves.
            let may_differ =
                self.settings.is_backend_foreign && self.rank == 0 && base.link.index < self.first_index;
            let is_unfit = !self.chores.trusts(base) || self.chores.of_other_key == Some(base) || may_differ;
            head.end.link.index > base.link.index && (is_old || has_long_log) || is_unfit
        };
        if !head.base.is_none_or(is_outdated) {
            (self.chores.base_due_since, self.chores.base_failures) = (None, 0);
            self.feed.health(|health| health.clear(Problem::Base));
            return false;
        }
        let since = *self.chores.base_due_since.get_or_insert(host.now());
        let grace = self
            .settings
            .max_lag
            .saturating_add(Duration::from_nanos(size * UPLOAD_NS_PER_BYTE))
            .saturating_mul(self.rank);
        host.now() >= self.chores.base_retry_at && (self.is_in_charge() || host.now() - since >= grace)
    }

    /// Pins the database, and brings the archived log up to it.
    fn prepare_base(&mut self, host: &dyn Host) -> StoreResult<Option<Pinned>> {
        self.chores.base_retry_at = host.now() + self.tenths(2);
        let mut pinned = if let Some(pinned) = self.pinned.take() {
            pinned
        } else {
            self.check(host)?;
            let retry_at = std::mem::take(&mut self.chores.base_retry_at);
            let is_still_due = self.is_base_due(host);
            self.chores.base_retry_at = retry_at;
            if !is_still_due || !host.flush() {
                return Ok(None);
            }
            let pinned = self.pin(host)?;
            self.archive_log(host, true)?;
            pinned
        };
        let index = pinned.at.link.index;
        if let Seek::Found(link) = LogReader::new(self.disk.clone(), self.feed.clone()).seek(index)? {
            pinned.at.link = link;
        }
        Ok(self.head.filter(|head| head.end.link.index >= index).map(|_| pinned))
    }

    pub(super) fn pin(&self, host: &dyn Host) -> StoreResult<Pinned> {
        let view = host.view().ok_or_else(|| failed("the database is being repaired"))?;
        let file = view.state.store.data().file();
        let root = &file.root;
        let ((index, revision), size) = (node::position_of(root).map_err(failed)?, root.size_bytes());
        // A restore cannot replay the entries that a standby has from its primary, nor its promotion.
        if Record::of(file, self.settings.member, index).is_some_and(|record| record.promotion.is_none()) {
            return Err(failed("the database does not have the standby's promotion yet"));
        }
        let free = self.disk.free_bytes(&self.settings.snap_dir).map_err(failed)?;
        // Over its quota a cluster takes no puts, so the file hardly grows.
        let below_quota = self.settings.quota_bytes.checked_sub(size).unwrap_or(u64::MAX);
        let growth = GROWTH_BYTES_MIN.max(size / 2).min(below_quota / 2).min(free / 4);
        // Otherwise every retry would grow the file further.
        let growth = if self.chores.spools && !has_room_to_spool(size, free) { 0 } else { growth };
        Ok(Pinned {
            at: Point { link: Link { index: index.0, hash: 0 }, revision, time_us: self.time_us(host) },
            size,
            image: self.feed.pin(root.image(), size + growth),
            feed: self.feed.clone(),
        })
    }
}
