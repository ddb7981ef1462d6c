//! When a member uploads what (decision 17).
//!
//! Every member follows the archive, and uploads what it finds missing after a delay that is shortest for the leader.
//! Committed entries are equal everywhere and names are never reused, so members need no agreement on who writes.

mod chore;
mod log;

use crate::attach::{Head, Relation, relate};
use crate::base::{Pinned, failed};
use crate::catalog;
use crate::feed::Feed;
use crate::log_reader::{LogReader, Seek};
use crate::name::{Link, Point, SegmentName, TimelineName};
use crate::store::{Store, StoreError, StoreResult};
use bytes::Bytes;
pub use chore::{Chore, Outcome};
use std::path::PathBuf;
use std::sync::Arc;
use types::{ClusterId, MemberId};
use vfs::Disk;

/// How many of the cluster's newest timelines a member compares with its log.
const CANDIDATES: usize = 3;

/// What an archiver needs from its member. The methods may block.
pub trait Host {
    /// Monotonic nanoseconds.
    fn now(&self) -> u64;
    /// Unix microseconds.
    fn wall_us(&self) -> u64;
    /// The newest view.
    fn view(&self) -> Option<Arc<node::View>>;
    /// Waits as for a linearizable read; false if that fails.
    fn catch_up(&self) -> bool;
    /// Waits until the database has all applied entries; false if that fails.
    fn flush(&self) -> bool;
    /// Reports an event to the operator.
    fn record(&self, event: Event);
}

/// What goes into the server log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// No timeline could be continued, so this one begins.
    TimelineStarted(TimelineName, Point),
    /// This timeline holds the member's history up to the point.
    TimelineFound(TimelineName, Point),
    /// A base was uploaded; with its name and size.
    BaseArchived(String, u64),
    /// So many objects had expired and were deleted.
    Pruned(usize),
    /// An attempt failed and will be repeated.
    Failed(StoreError),
    /// An upload succeeded, or was not needed, after a failure.
    Resumed,
}

/// The member and its `--backup-*` flags.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Settings {
    /// The member.
    pub member: MemberId,
    /// Its cluster.
    pub cluster: ClusterId,
    /// Its `member/snap`.
    pub snap_dir: PathBuf,
    /// Its space quota; 0 if none.
    pub quota_bytes: u64,
    /// Its minimum lease TTL.
    pub min_lease_ttl: i64,
    /// `--backup-max-lag`.
    pub max_lag_ns: u64,
    /// `--backup-base-interval`.
    pub base_interval_ns: u64,
    /// `--backup-retention`; 0 keeps everything.
    pub retention_ns: u64,
}

/// Archives one member's log, and hands out the slow work as [`Chore`]s.
///
/// Invariants: a segment continues the head, holds consecutive applied entries, and has ascending marks up to its last entry;
/// a base is uploaded only once the archived log has reached it; one chore runs at a time.
pub struct Archiver {
    settings: Settings,
    store: Arc<dyn Store>,
    disk: Arc<dyn Disk>,
    feed: Arc<Feed>,
    log: LogReader,
    /// The timeline being followed.
    head: Option<Head>,
    /// 0 for the leader; followers count from 1.
    rank: u64,
    /// This member wrote the newest segment.
    is_writer: bool,
    /// A segment whose upload failed.
    unsent: Option<(SegmentName, Bytes)>,
    /// The state for the next base.
    pinned: Option<Pinned>,
    /// Since when no timeline fits, and the end of the one that might.
    unattached: Option<(u64, Option<Link>)>,
    /// A newer timeline of another history.
    foreign: Option<TimelineName>,
    paused_until: u64,
    check_at: u64,
    is_failing: bool,
    chores: chore::Schedule,
}

impl Archiver {
    /// To be called before clients are served: a first timeline starts from the database as it is now.
    pub fn new(
        settings: Settings,
        store: Arc<dyn Store>,
        disk: Arc<dyn Disk>,
        feed: Arc<Feed>,
        host: &dyn Host,
    ) -> Self {
        feed.set_ready();
        let mut archiver = Self {
            log: LogReader::new(disk.clone(), feed.clone()),
            settings,
            store,
            disk,
            feed,
            head: None,
            rank: 1,
            is_writer: false,
            unsent: None,
            pinned: None,
            unattached: None,
            foreign: None,
            paused_until: 0,
            check_at: 0,
            is_failing: false,
            chores: chore::Schedule::new(host),
        };
        archiver.pinned = archiver.pin(host).ok();
        archiver
    }

    /// Does what is due; to be called some fifty times per maximum lag. There is one chore at a time, until
    /// [`Archiver::chore_done`].
    pub fn step(&mut self, host: &dyn Host) -> Option<Chore> {
        self.log.bookmark();
        let rank = host.view().map(|view| rank(&view, self.settings.member))?;
        let has_become_leader = std::mem::replace(&mut self.rank, rank) > 0 && rank == 0;
        if host.now() < self.paused_until && !has_become_leader {
            return None;
        }
        self.advance(host).unwrap_or_else(|error| {
            (self.pinned, self.unattached, self.is_failing) = (None, None, true);
            self.pause(host, 2);
            self.fail(host, error);
            None
        })
    }

    /// Uploads the rest of the log of a member that has stopped.
    pub fn finish(&mut self, host: &dyn Host) {
        if self.feed.unarchived_since().is_some()
            && let Err(error) = self.archive_log(host, true)
        {
            self.fail(host, error);
        }
    }

    fn advance(&mut self, host: &dyn Host) -> StoreResult<Option<Chore>> {
        let is_dormant =
            self.rank > 0 && self.feed.unarchived_since().is_none() && host.now() < self.check_at;
        if self.head.is_none() && !is_dormant {
            self.attach(host)?;
        }
        let is_check_due = host.now() >= self.check_at;
        if self.is_log_due(host) || is_check_due {
            self.archive_log(host, false)?;
        }
        if is_check_due {
            self.check(host)?;
        }
        self.next_chore(host)
    }

    fn fail(&self, host: &dyn Host, error: StoreError) {
        self.feed.count(|status| status.failures += 1);
        host.record(Event::Failed(error));
    }

    /// So many tenths of the maximum lag.
    fn tenths(&self, count: u64) -> u64 {
        (self.settings.max_lag_ns / 10).saturating_mul(count)
    }

    fn pause(&mut self, host: &dyn Host, tenths: u64) {
        self.paused_until = host.now().saturating_add(self.tenths(tenths));
    }

    /// How long this member leaves an entry to be batched, or to the members before it.
    fn delay(&self) -> u64 {
        self.tenths(if self.rank == 0 { 4 } else { 5 + self.rank.min(3) })
    }

    fn set_head(&mut self, head: Head, host: &dyn Host) {
        self.head = Some(head);
        self.feed.archived(head.end, head.base.filter(|base| self.chores.trusts(*base)), host.now());
    }

    fn join(&mut self, head: Head, host: &dyn Host) {
        (self.unattached, self.unsent, self.pinned, self.is_writer) = (None, None, None, false);
        self.check_at = 0;
        self.set_head(head, host);
        host.record(Event::TimelineFound(head.name, head.end));
    }

    /// Finds the timeline that this member's log continues, or starts one.
    fn attach(&mut self, host: &dyn Host) -> StoreResult<()> {
        let (names, mut unknown) = (catalog::names(&*self.store)?, None);
        let (cluster, store) = (self.settings.cluster, self.store.clone());
        let own = names.iter().rev().filter(|name| name.cluster == cluster);
        for head in own.filter_map(|name| Head::list(&*store, *name).transpose()).take(CANDIDATES) {
            let head = head?;
            match relate(head.end.link, &mut self.log, &self.feed, host)? {
                Relation::Same => {
                    self.join(head, host);
                    return Ok(());
                }
                Relation::Later => {
                    self.pause(host, 1);
                    return Ok(());
                }
                Relation::Unknown => unknown = unknown.or(Some(head)),
                Relation::Other => {}
            }
        }
        if self.rank > 0 && self.leaves_timeline_to_others(unknown, host) || self.chores.is_running {
            self.pause(host, 1);
            return Ok(());
        }
        let number = names.last().map_or(1, |last| last.number.saturating_add(1));
        let seed = [self.settings.member.0, host.wall_us()].map(u64::to_le_bytes);
        self.start(
            TimelineName { number, cluster, nonce: stdx::fnv::fnv1a_64(seed.as_flattened()) as u32 },
            host,
        )
    }

    /// A follower that was sent a snapshot cannot recognize its timeline until that has a later request.
    fn leaves_timeline_to_others(&mut self, unknown: Option<Head>, host: &dyn Host) -> bool {
        let own = host.view().map(|view| (view.state.applied.0, view.state.store.revision()));
        if let Some(head) = unknown
            .filter(|head| head.base.is_some() && Some((head.end.link.index, head.end.revision)) == own)
        {
            self.feed.archived(head.end, head.base, host.now());
            (self.unattached, self.pinned) = (None, None);
            self.check_at = host.now().saturating_add(self.tenths(600));
            return true;
        }
        let end = unknown.map(|head| head.end.link);
        self.unattached.take_if(|(_, seen)| *seen != end);
        let since = self.unattached.get_or_insert((host.now(), end)).0;
        // A member that is cut off would hide the live timeline under a stale one.
        host.now() - since < self.tenths(3 + 3 * self.rank) || !host.catch_up()
    }

    fn start(&mut self, name: TimelineName, host: &dyn Host) -> StoreResult<()> {
        let pinned = match self.pinned.take().filter(|pinned| !pinned.is_released()) {
            Some(pinned) => pinned,
            None => self.pin(host)?,
        };
        let Seek::Found(link) = self.log.seek(pinned.at.link.index)? else {
            return Err(failed("the WAL lacks the entries that follow the database"));
        };
        let head = Head { name, end: Point { link, ..pinned.at }, base: None, log_bytes: 0 };
        (self.unattached, self.unsent, self.check_at) = (None, None, 0);
        // The first segment, even if empty, shows the timeline to the other members while its base is uploaded.
        self.write_segment(head, self.feed.applied().0.0, true, host)?;
        if self.head.is_some() {
            self.pinned = Some(pinned);
            host.record(Event::TimelineStarted(name, head.end));
        }
        Ok(())
    }

    /// Looks for new or lost bases, and for a newer timeline that another member has started.
    fn check(&mut self, host: &dyn Host) -> StoreResult<()> {
        let Some(mut head) = self.head else { return Ok(()) };
        let base = catalog::bases(&*self.store, head.name)?.last().map(|base| base.at);
        if base != head.base {
            (head.base, head.log_bytes) = (base, 0);
            self.set_head(head, host);
        }
        // One without a base is left to its creator, unless that has gone.
        let quiet_since = host.wall_us().saturating_sub(self.tenths(600) / 1000);
        let names = catalog::names(&*self.store)?
            .into_iter()
            .rev()
            .take_while(|name| Some(*name) > self.foreign.max(Some(head.name)));
        let newer = names
            .filter(|name| name.cluster == head.name.cluster)
            .find_map(|name| Head::list(&*self.store, name).transpose());
        if let Some(newer) =
            newer.transpose()?.filter(|newer| newer.base.is_some() || newer.end.time_us < quiet_since)
        {
            match relate(newer.end.link, &mut self.log, &self.feed, host)? {
                Relation::Same => {
                    // The new one may begin after the end of the old one.
                    self.archive_log(host, true)?;
                    self.join(newer, host);
                    self.archive_log(host, true)?;
                }
                Relation::Other => self.foreign = Some(newer.name),
                Relation::Unknown | Relation::Later => {}
            }
        }
        self.check_at = host.now().saturating_add(self.tenths(if base.is_some() { 60 } else { 2 }));
        Ok(())
    }
}

fn rank(view: &node::View, own: MemberId) -> u64 {
    let before =
        view.state.cluster.members().filter(|member| member.id < own && Some(member.id) != view.leader);
    if view.leader == Some(own) { 0 } else { 1 + before.count() as u64 }
}
