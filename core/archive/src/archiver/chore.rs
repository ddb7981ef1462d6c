//! Slow work that must not delay the log: base snapshots, and the audit that prunes and looks for lost segments.

use super::{Archiver, Event, Host};
use crate::attach::Head;
use crate::base::{DIGEST_BYTES, Pinned, failed, has_room_to_spool, read_back};
use crate::catalog::{self, Timeline};
use crate::log_reader::{LogReader, Seek};
use crate::name::{BaseName, Link, Point, TimelineName};
use crate::retention;
use crate::store::{Store, StoreError, StoreResult};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use vfs::Disk;

/// A base is due after this much log, or twice the database if that is more, which bounds the time of a restore.
const LOG_BYTES_MIN: u64 = 512 << 20;
/// By how much a small database may grow while an image is pinned.
const GROWTH_BYTES_MIN: u64 = 256 << 20;
/// How long a follower expects another member's upload of a base to take: 10 MB/s.
const UPLOAD_NS_PER_BYTE: u64 = 100;
const AUDIT_INTERVAL_NS: u64 = 3600 * 1_000_000_000;

#[derive(Default)]
pub(super) struct Schedule {
    pub is_running: bool,
    base_due_since: Option<u64>,
    base_retry_at: u64,
    base_failures: u32,
    /// An upload once lost its image, so later ones go through a local copy.
    spools: bool,
    /// A base after which the log has a gap.
    distrusted: Option<Point>,
    /// A base whose read-back failed. Nothing is pruned until it succeeds.
    unverified: Option<(String, u64)>,
    audit_at: u64,
    /// The wall clock minus the monotonic one at the start. A later jump ahead expires nothing.
    epoch_us: u64,
}

impl Schedule {
    pub fn new(host: &dyn Host) -> Self {
        Self { epoch_us: host.wall_us().saturating_sub(host.now() / 1000), ..Self::default() }
    }

    pub fn trusts(&self, base: Point) -> bool {
        self.distrusted.is_none_or(|distrusted| base > distrusted)
    }
}

/// Work for another thread.
pub struct Chore {
    store: Arc<dyn Store>,
    timeline: TimelineName,
    work: Work,
}

enum Work {
    Base(Pinned, Option<(Arc<dyn Disk>, PathBuf)>),
    Audit { now_us: u64, retention_us: u64, unverified: Option<(String, u64)> },
}

/// The result of a [`Chore`].
pub struct Outcome(Done);

enum Done {
    /// With the error of its read-back.
    Base(TimelineName, BaseName, Option<StoreError>),
    BaseFailed {
        error: StoreError,
        was_released: bool,
    },
    Audit(StoreResult<(usize, Option<Point>)>),
}

impl Chore {
    /// Does the work.
    pub fn run(self) -> Outcome {
        Outcome(match &self.work {
            Work::Base(pinned, spool) => {
                let name = BaseName { at: pinned.at, size: pinned.size + DIGEST_BYTES };
                let spool = spool.as_ref().map(|(disk, dir)| (&**disk, dir.as_path()));
                let path = name.path(self.timeline);
                match pinned
                    .upload(&*self.store, &path, spool)
                    .map(|()| read_back(&*self.store, &path, name.size))
                {
                    Ok(Ok(false)) => {
                        let error =
                            failed(format!("{path} did not read back as written; check the backup target"));
                        Done::BaseFailed { error, was_released: false }
                    }
                    Ok(verified) => Done::Base(self.timeline, name, verified.err()),
                    Err(error) => Done::BaseFailed { error, was_released: pinned.is_released() },
                }
            }
            Work::Audit { now_us, retention_us, unverified } => {
                let verified = unverified
                    .iter()
                    .try_for_each(|(path, size)| read_back(&*self.store, path, *size).map(drop));
                Done::Audit(verified.and_then(|()| self.audit(*now_us, *retention_us)))
            }
        })
    }

    /// Returns the number of deleted objects, and the newest base if the log after it has a gap.
    fn audit(&self, now_us: u64, retention_us: u64) -> StoreResult<(usize, Option<Point>)> {
        let own = Timeline::list(&*self.store, self.timeline)?;
        if own.ranges().last().is_none_or(|range| range.last.link.index < own.end().link.index) {
            return Ok((0, own.bases.last().map(|base| base.at)));
        }
        let Some(cutoff_us) = now_us.checked_sub(retention_us).filter(|_| retention_us > 0) else {
            return Ok((0, None));
        };
        let mut names = catalog::names(&*self.store)?;
        names.retain(|name| name.cluster == own.name.cluster && *name < own.name);
        let older = names.into_iter().map(|name| Timeline::list(&*self.store, name));
        let timelines = older.chain([Ok(own.clone())]).collect::<StoreResult<Vec<_>>>()?;
        let expired = retention::expired(&timelines, cutoff_us, now_us);
        assert_keeps_newest_state(&own, &expired);
        expired.iter().filter(|names| !names.is_empty()).try_for_each(|names| self.store.delete(names))?;
        Ok((expired.iter().map(Vec::len).sum(), None))
    }
}

/// Pruning never takes the newest base of the timeline being written, or the log after it.
fn assert_keeps_newest_state(own: &Timeline, [bases, segments]: &[Vec<String>; 2]) {
    let newest = own.bases.last().expect("a timeline with a restorable range has a base");
    assert!(!bases.contains(&newest.path(own.name)), "the newest base does not expire");
    let needed: BTreeSet<_> =
        own.after(newest.at.link.index).iter().map(|segment| segment.path(own.name)).collect();
    assert!(
        !segments.iter().any(|path| needed.contains(path)),
        "the log after the newest base does not expire"
    );
}

impl Archiver {
    /// Takes the result of the last chore.
    pub fn chore_done(&mut self, outcome: Outcome, host: &dyn Host) {
        assert!(std::mem::take(&mut self.chores.is_running), "only a running chore ends");
        if let Done::Audit(result) = &outcome.0 {
            self.chores.audit_at = host.now() + (self.base_interval_ns() / 2).min(AUDIT_INTERVAL_NS);
            self.chores.unverified.take_if(|_| result.is_ok());
        }
        match outcome.0 {
            Done::Base(timeline, base, unread) => {
                (self.chores.base_failures, self.chores.audit_at) = (0, 0);
                self.feed.count(|status| status.uploaded_bytes += base.size);
                if let Some(head) = self.head.filter(|head| head.name == timeline) {
                    self.set_head(Head { base: Some(base.at), log_bytes: 0, ..head }, host);
                }
                host.record(Event::BaseArchived(base.path(timeline), base.size));
                if let Some(error) = unread {
                    self.chores.unverified = Some((base.path(timeline), base.size));
                    self.fail(host, error);
                }
            }
            Done::BaseFailed { error, was_released } => {
                self.chores.spools |= was_released;
                self.chores.base_failures = (self.chores.base_failures + 1).min(9);
                self.chores.base_retry_at =
                    host.now().saturating_add(self.tenths(1 << self.chores.base_failures));
                self.fail(host, error);
            }
            Done::Audit(Ok((_, Some(base)))) => {
                self.chores.distrusted = Some(base);
                self.head.into_iter().for_each(|head| self.set_head(head, host));
                self.fail(
                    host,
                    failed("log segments have disappeared from the archive; taking a new base snapshot"),
                );
            }
            Done::Audit(Ok((0, None))) => {}
            Done::Audit(Ok((deleted, None))) => host.record(Event::Pruned(deleted)),
            Done::Audit(Err(error)) => self.fail(host, error),
        }
    }

    pub(super) fn next_chore(&mut self, host: &dyn Host) -> StoreResult<Option<Chore>> {
        let Some(head) = self.head.filter(|_| !self.chores.is_running) else { return Ok(None) };
        let work = if self.is_in_charge() && head.base.is_some() && host.now() >= self.chores.audit_at {
            let now_us = host.wall_us().min(self.chores.epoch_us + host.now() / 1000);
            let (retention_us, unverified) =
                (self.settings.retention_ns / 1000, self.chores.unverified.clone());
            Some(Work::Audit { now_us, retention_us, unverified })
        } else if self.pinned.is_some() || self.is_base_due(host) {
            let spool = self.chores.spools.then(|| (self.disk.clone(), self.settings.snap_dir.clone()));
            self.prepare_base(host)?.map(|pinned| Work::Base(pinned, spool))
        } else {
            None
        };
        let chore = work.zip(self.head).map(|(work, head)| Chore {
            store: self.store.clone(),
            timeline: head.name,
            work,
        });
        self.chores.is_running = chore.is_some();
        Ok(chore)
    }

    fn is_in_charge(&self) -> bool {
        self.rank == 0 || self.is_writer
    }

    /// Nothing expires without a newer base.
    fn base_interval_ns(&self) -> u64 {
        let retention = Some(self.settings.retention_ns).filter(|ns| *ns > 0);
        self.settings.base_interval_ns.min(retention.unwrap_or(u64::MAX))
    }

    fn is_base_due(&mut self, host: &dyn Host) -> bool {
        let (Some(head), Some(view)) = (self.head, host.view()) else { return false };
        let size = view.state.store.data().file().size_bytes();
        let is_outdated = |base: Point| {
            let is_old = host.wall_us().abs_diff(base.time_us) >= self.base_interval_ns() / 1000;
            let has_long_log = head.log_bytes >= LOG_BYTES_MIN.max(2 * size);
            head.end.link.index > base.link.index && (is_old || has_long_log) || !self.chores.trusts(base)
        };
        if !head.base.is_none_or(is_outdated) {
            self.chores.base_due_since = None;
            return false;
        }
        let since = *self.chores.base_due_since.get_or_insert(host.now());
        let grace =
            self.settings.max_lag_ns.saturating_add(size * UPLOAD_NS_PER_BYTE).saturating_mul(self.rank);
        host.now() >= self.chores.base_retry_at && (self.is_in_charge() || host.now() - since >= grace)
    }

    /// Pins the database, and brings the archived log up to it.
    fn prepare_base(&mut self, host: &dyn Host) -> StoreResult<Option<Pinned>> {
        self.chores.base_retry_at = host.now().saturating_add(self.tenths(2));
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
        let root = &view.state.store.data().file().root;
        let ((index, revision), size) = (node::position_of(root).map_err(failed)?, root.size_bytes());
        let free = self.disk.free_bytes(&self.settings.snap_dir).map_err(failed)?;
        // Over its quota a cluster takes no puts, so the file hardly grows.
        let below_quota = self.settings.quota_bytes.checked_sub(size).unwrap_or(u64::MAX);
        let growth = GROWTH_BYTES_MIN.max(size / 2).min(below_quota / 2).min(free / 4);
        // Otherwise every retry would grow the file further.
        let growth = if self.chores.spools && !has_room_to_spool(size, free) { 0 } else { growth };
        Ok(Pinned {
            at: Point { link: Link { index: index.0, hash: 0 }, revision, time_us: host.wall_us() },
            size,
            image: self.feed.pin(root.image(), size + growth),
            feed: self.feed.clone(),
        })
    }
}
