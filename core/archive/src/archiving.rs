//! When a member uploads what (decision 17).
//!
//! Every member follows the archive, and uploads what it finds missing after a delay that is shortest for the leader.
//! Committed entries are equal everywhere and names are never reused, so members need no agreement on who writes.

pub(crate) mod attach;
mod chore;
pub(crate) mod claim;
mod continuity;
mod encryption;
pub(crate) mod feed;
pub(crate) mod health;
mod knock;
mod log;
mod log_reader;
mod notes;
pub(crate) mod progress;
mod retention;
mod retirement;
mod rollback;
mod survivors;
mod sweep;
mod timeline;

use crate::archiving::attach::Head;
use crate::archiving::feed::Feed;
use crate::archiving::health::Problem;
use crate::archiving::log_reader::LogReader;
use crate::archiving::progress::Progress;
use crate::format::base::Pinned;
use crate::format::cipher::Recipients;
use crate::format::name::{Link, Point, SegmentName, TimelineName};
use crate::format::note::Departure;
use crate::format::origin::{Claim, Home, Origin};
use crate::store::{Store, StoreError, StoreResult};
use crate::timelines::ownership::Role;
use bytes::Bytes;
use std::time::Duration;
use stdx::Instant;

pub use chore::{Chore, Outcome};
use std::path::PathBuf;
use std::sync::Arc;
use types::{ClusterId, MemberId};
use vfs::Disk;

/// The longest time between two heartbeats, and between two checks by the member in charge.
const ROUND_MAX: Duration = Duration::from_mins(5);

/// What an archiver needs from its member. The methods may block.
pub trait Host {
    /// The monotonic clock.
    fn now(&self) -> Instant;
    /// Unix microseconds.
    fn wall_us(&self) -> u64;
    /// The newest view.
    fn view(&self) -> Option<Arc<node::View>>;
    /// Waits as for a linearizable read; false if that fails.
    fn catch_up(&self) -> bool;
    /// Waits until the database has all applied entries; false if that fails.
    fn flush(&self) -> bool;
    /// Proposes [`apply::Alarm::ROLLBACK`], and waits until the view has it; false if that fails.
    fn raise_rollback_alarm(&self) -> bool;
    /// Commits an entry without effect; false if that fails.
    fn commit_no_op(&self) -> bool;
    /// Reports an event to the operator.
    fn record(&self, event: Event);
    /// Asks the peers for their [`Feed::progress`], which saves listing the archive.
    fn peer_progress(&self) -> Vec<Progress> {
        Vec::new()
    }
    /// The peers' wall clocks minus [`Host::now`], in microseconds, as last measured.
    fn peer_clocks(&self) -> Vec<i64> {
        Vec::new()
    }
    /// Whether the v2 store has keys, which are not archived.
    fn has_v2_keys(&self) -> bool {
        false
    }
}

/// What goes into the server log.
#[derive(Clone, Debug, PartialEq, Eq)]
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
    /// Objects that this member knew have disappeared from the archive; with what is missing.
    HistoryLost(String),
    /// This cluster owns the archive, and another has written this timeline in it.
    OtherHistory(TimelineName),
    /// This cluster does not own the archive, or not alone; with the timeline that it writes.
    NotOwner(TimelineName, Role),
    /// It owns the archive now.
    BecameOwner,
    /// The wall clock was stepped by so many microseconds.
    ClockStepped(i64),
    /// This host's clock is so many microseconds ahead of a quorum's, whose time the archive gets instead.
    ClockOverruled(i64),
    /// Another history has continued this member's timeline after the point, so the member leaves it.
    TimelineTaken(TimelineName, Point),
    /// The cluster lacks entries that it had archived, and has the alarm for that. The member that raises it names the timeline
    /// and its end.
    RolledBack(Option<(TimelineName, Point)>),
}

/// The member and its `--backup-*` flags.
#[derive(Clone, Debug, Default)]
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
    pub max_lag: Duration,
    /// `--backup-base-interval`.
    pub base_interval: Duration,
    /// `--backup-retention`; 0 keeps everything.
    pub retention: Duration,
    /// A hash of `--backup-url`; 0 if unknown.
    pub target: u64,
    /// The [`claim::hash_of_hosts`] of the peer URLs in its flags; 0 if unknown.
    pub hosts: u64,
    /// [`node::BootInfo::is_backend_foreign`].
    pub is_backend_foreign: bool,
    /// `--initial-restore-take-over-once`, until it is used up. This member needs no restore, and a drill with its flags must not take over.
    pub ticket: Option<crate::Ticket>,
    /// Whether bases are compressed.
    pub compresses: bool,
    /// `--backup-recipients`.
    pub recipients: Option<Arc<dyn Recipients>>,
}

impl Settings {
    fn home<'a>(&'a self, disk: &'a dyn Disk) -> Home<'a> {
        let dir = self.snap_dir.parent().unwrap_or(&self.snap_dir);
        Home { disk, dir, cluster: self.cluster, member: self.member }
    }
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
    rank: u32,
    /// This member wrote the newest segment.
    is_writer: bool,
    /// How many segments in a row it has written, and when the last.
    streak: (u32, Instant),
    /// A listing has shown that the peers write to the same archive, and not to a copy of it.
    trusts_peers: bool,
    /// The timeline that it followed last, or was restored from.
    origin: Option<Origin>,
    /// It has neither compared itself with that timeline, nor seen the alarm of a rollback.
    may_be_rolled_back: bool,
    /// The one that its cluster followed before that.
    predecessor: Option<TimelineName>,
    /// Where it left a timeline to another history, until it has noted that in its next one.
    departure: Option<Departure>,
    /// What the process had applied when it was ready. That includes its attributes, which no other cluster has.
    first_index: u64,
    claim: Claim,
    /// Its data directory last archived on another host, and no peer has shown since that this is the same cluster.
    is_displaced: bool,
    /// It appends to no timeline up to this one.
    parted: Option<TimelineName>,
    /// It has no recipients, and another member has had some for the same URL.
    has_encrypting_peer: bool,
    knocks: knock::Knocks,
    survey: claim::Survey,
    notes: notes::Outbox,
    survivors: survivors::Survivors,
    /// It is the only voter.
    is_alone: bool,
    /// The hash of the voters' IDs.
    voters: u64,
    /// A switchover has stopped the writes, and waits for the archive.
    is_sealed: bool,
    /// The revision at which a switchover has handed the cluster over.
    handed_over_at: Option<i64>,
    /// That is archived, which ends the backup.
    is_retired: bool,
    /// The log has not grown since it found its timeline.
    has_just_joined: bool,
    /// A segment whose upload failed.
    unsent: Option<(SegmentName, Bytes)>,
    /// The state for the next base.
    pinned: Option<Pinned>,
    /// Since when no timeline fits, and the end of the one that might.
    unattached: Option<(Instant, Option<Link>)>,
    /// The last few archived ends after which the WAL lacks entries, as when the member was sent a snapshot.
    dead_ends: Vec<Link>,
    /// When it may start another timeline, and the pause before the one after that.
    next_start: (Instant, Duration),
    paused_until: Instant,
    check_at: Instant,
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
        let claim = Claim::load(settings.home(&*disk)).unwrap_or_default();
        let mut archiver = Self {
            claim,
            is_displaced: claim.hosts[0] != 0 && !claim.hosts.contains(&settings.hosts),
            parted: None,
            first_index: feed.applied().0.0,
            has_encrypting_peer: false,
            knocks: knock::Knocks::default(),
            survey: claim::Survey::default(),
            log: LogReader::new(disk.clone(), feed.clone()),
            origin: Origin::load(settings.home(&*disk)),
            settings,
            store,
            disk,
            feed,
            head: None,
            rank: 1,
            is_writer: false,
            streak: (0, Instant::ZERO),
            trusts_peers: false,
            may_be_rolled_back: true,
            predecessor: None,
            departure: None,
            notes: notes::Outbox::default(),
            survivors: survivors::Survivors::default(),
            is_alone: false,
            voters: 0,
            is_sealed: false,
            handed_over_at: None,
            is_retired: false,
            has_just_joined: false,
            unsent: None,
            pinned: None,
            unattached: None,
            dead_ends: Vec::new(),
            next_start: (Instant::ZERO, Duration::ZERO),
            paused_until: Instant::ZERO,
            check_at: Instant::ZERO,
            chores: chore::Schedule::default(),
        };
        archiver.share_claim();
        archiver.pinned = archiver.pin(host).ok();
        archiver
    }

    /// Does what is due; to be called some fifty times per maximum lag. There is one chore at a time, until
    /// [`Archiver::chore_done`].
    pub fn step(&mut self, host: &dyn Host) -> Option<Chore> {
        if self.is_retired {
            return None;
        }
        self.log.bookmark();
        let view = host.view()?;
        self.handed_over_at = apply::seal::handed_to(&view.state.alarms).map(|_| view.state.store.revision());
        let (rank, cluster) = (rank(&view, self.settings.member), view.state.cluster.clone());
        self.is_sealed = apply::seal::is_sealed(&view.state.alarms);
        drop(view);
        self.voters = notes::hash_of(cluster.voters().map(|voter| voter.id));
        self.is_alone = rank == 0 && cluster.voter_set().is_sole(self.settings.member);
        self.watch_clock(cluster.members().count(), host);
        self.note_hosts(&cluster, host);
        self.watch_restarts(cluster, host);
        let has_become_leader = std::mem::replace(&mut self.rank, rank) > 0 && rank == 0;
        if host.now() < self.paused_until && !has_become_leader {
            return None;
        }
        self.advance(host).unwrap_or_else(|error| {
            self.pinned = None;
            self.unattached = None;
            self.streak = (0, Instant::ZERO);
            self.feed.health(|health| health.raise(Problem::Target, host.now()));
            self.survivors.extend_wait(host.now());
            self.pause(host, 2);
            self.fail(host, error);
            // A full target has room again only after a sweep.
            self.next_sweep(host)
        })
    }

    /// When [`Archiver::finish`] can upload at the earliest: a process that has just started waits for a response to its knock.
    pub fn can_finish_at(&self) -> Instant {
        self.knocks.waits_until().unwrap_or(Instant::ZERO)
    }

    /// Uploads the rest of the log of a member that has stopped.
    pub fn finish(&mut self, host: &dyn Host) {
        if self.is_retired {
            return;
        }
        let mut finish = || {
            if self.knocks.waits_until().is_some() {
                self.attach(host)?;
            }
            if let Some(view) = host.view() {
                self.note_hosts(&view.state.cluster, host);
            }
            let view = host.view().filter(|view| apply::seal::handed_to(&view.state.alarms).is_some());
            self.handed_over_at = view.map(|view| view.state.store.revision());
            if let Some(revision) = self.handed_over_at {
                // Whichever member stops first must not leave the upload to another.
                self.is_writer = true;
                return self.retire(revision, host);
            }
            // First, so that a standby knows what is missing if the upload fails or the process is killed.
            let noted = self.note_stop(host);
            if self.feed.unarchived_since().is_some() {
                self.archive_log(host, true)?;
            }
            noted.or_else(|_| self.note_stop(host))?;
            self.say_goodbye(host)
        };
        if let Err(error) = finish() {
            self.fail(host, error);
        }
    }

    fn advance(&mut self, host: &dyn Host) -> StoreResult<Option<Chore>> {
        if let Some(revision) = self.handed_over_at {
            return self.retire(revision, host).map(|()| None);
        }
        let is_dormant =
            self.rank > 0 && self.feed.unarchived_since().is_none() && host.now() < self.check_at;
        if self.head.is_none() && !is_dormant {
            self.learn_claim(host);
            if !self.check_rollback(host)? {
                self.pause(host, 1);
                return Ok(None);
            }
            self.attach(host)?;
        }
        self.poll_knock(host);
        if self.knocks.is_owed(self.head) && self.is_log_due(host) {
            self.archive_log(host, false)?;
        }
        if host.now() >= self.check_at {
            self.catch_up_with_listing(host)?;
            self.check(host)?;
        }
        if self.is_log_due(host) {
            self.archive_log(host, false)?;
        }
        self.send_notes(host)?;
        self.send_heartbeat(host)?;
        self.next_chore(host)
    }

    /// The time for the archive, in Unix microseconds.
    fn time_us(&self, host: &dyn Host) -> u64 {
        self.feed.time_us(host.now(), host.wall_us())
    }

    /// The time between two heartbeats.
    fn round_time(&self) -> Duration {
        self.tenths(120).min(ROUND_MAX)
    }

    fn note_success(&self, host: &dyn Host) {
        if self.feed.health(|health| health.clear(Problem::Target)) {
            host.record(Event::Resumed);
        }
    }

    fn is_failing(&self) -> bool {
        self.feed.health(|health| health.has(Problem::Target))
    }

    fn report_loss(&mut self, host: &dyn Host, what: String) {
        self.feed.health(|health| health.raise(Problem::HistoryLost, host.now()));
        self.feed.count(|status| status.failures += 1);
        host.record(Event::HistoryLost(what));
    }

    fn fail(&self, host: &dyn Host, error: StoreError) {
        self.feed.count(|status| status.failures += 1);
        host.record(Event::Failed(error));
    }

    /// So many tenths of the maximum lag.
    fn tenths(&self, count: u32) -> Duration {
        (self.settings.max_lag / 10).saturating_mul(count)
    }

    fn pause(&mut self, host: &dyn Host, tenths: u32) {
        self.paused_until = host.now() + self.tenths(tenths);
    }

    /// How long this member leaves an entry to be batched, or to the members before it.
    fn delay(&self) -> Duration {
        if (self.is_sealed || self.handed_over_at.is_some()) && self.is_in_charge() {
            return Duration::ZERO;
        }
        self.tenths(if self.rank == 0 { 6 } else { 7 + self.rank.min(2) })
    }

    fn set_head(&mut self, head: Head, host: &dyn Host) {
        if self.head.replace(head).is_none_or(|old| old.end != head.end) {
            self.has_just_joined = false;
            self.survivors.extend_wait(host.now());
            self.feed.health(|health| health.clear(Problem::CutOff));
            // Soon after the last change, a heartbeat shows that it was the last.
            let quiet_for =
                if self.is_in_charge() { self.tenths(20).min(self.round_time()) } else { self.round_time() };
            self.notes.heartbeat_at = host.now() + quiet_for;
        }
        let base = head.base.filter(|base| self.chores.trusts(*base));
        self.feed.archived(head.end, base, host.now());
        self.feed.set_progress(Some(Head { base, ..head }));
    }

    /// The member must find its timeline again.
    fn detach(&mut self) {
        self.head = None;
        self.streak = (0, Instant::ZERO);
        self.feed.set_progress(None);
    }
}

fn rank(view: &node::View, own: MemberId) -> u32 {
    let before =
        view.state.cluster.members().filter(|member| member.id < own && Some(member.id) != view.leader);
    if view.leader == Some(own) { 0 } else { 1 + before.count() as u32 }
}
