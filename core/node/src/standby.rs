//! What the threads of a standby share: its record as last published, and what its follower knows of the archive.
//!
//! A standby is a cluster of one member from its first start, so a promotion has nothing to rebuild (decision 23).

use std::time::Duration;
use stdx::Instant;

pub use crate::recovery::boot::standby::{Base, Own, prepare_base};
pub use apply::standby::{Position, Promotion, Record};

use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

/// What a standby does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// Its first base is not complete.
    Bootstrapping,
    /// It applies what the archive gets.
    Following,
    /// Something keeps it from that.
    Stalled,
    /// Another history has taken the place of the one that it follows.
    Forked,
    /// It is an ordinary member.
    Promoted,
}

impl State {
    /// Each one.
    pub const ALL: &[Self] =
        &[Self::Bootstrapping, Self::Following, Self::Stalled, Self::Forked, Self::Promoted];

    /// As in metrics and `etcdctl standby status`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Bootstrapping => "bootstrapping",
            Self::Following => "following",
            Self::Stalled => "stalled",
            Self::Forked => "forked",
            Self::Promoted => "promoted",
        }
    }
}

/// What the archive shows of the primary.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Primary {
    /// Nothing, as the archive cannot be read.
    #[default]
    Unknown,
    /// It has written to it recently.
    Archiving,
    /// The member that archived last has shut down; others may still run.
    PartlyStopped,
    /// Every voter has shut down after archiving all that it had applied.
    Stopped,
    /// Its next write is overdue.
    Silent,
}

impl Primary {
    /// As in `etcdctl standby status`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Archiving => "archiving",
            Self::PartlyStopped => "partly stopped",
            Self::Stopped => "stopped",
            Self::Silent => "silent",
        }
    }
}

/// How far a switchover has come, by the entries that the standby has applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Seal {
    /// The primary accepts writes.
    #[default]
    None,
    /// The primary is sealed, which may still be lifted.
    Sealed,
    /// The seal is final, and this standby is to take over.
    HandedToThis,
    /// Another standby takes over.
    HandedToOther,
}

impl Seal {
    fn of(member: &crate::Node) -> Self {
        let alarms = member.applier().alarms();
        match (apply::seal::seals(alarms).first(), apply::seal::handed_to(alarms)) {
            (None, _) => Self::None,
            (Some(_), None) => Self::Sealed,
            (Some(_), Some(tag)) if tag == apply::seal::tag_of(member.id()) => Self::HandedToThis,
            _ => Self::HandedToOther,
        }
    }
}

const HANDED_TO_OTHER: &str = "a switchover has handed the primary over to another standby. Check that it serves the data \
    (etcdctl endpoint status -w fields); to follow it, start a standby on a new data directory, and keep the old one. If it \
    is lost, restore its backup, or a snapshot of this standby (etcdctl snapshot save)";

/// What the follower knows. Times in microseconds are on the primary's clock, and the others on the member's monotonic one.
#[derive(Clone, Debug, Default)]
pub struct Source {
    /// When the last complete look at the archive began.
    pub checked_at: Option<Instant>,
    /// The newest state in the archive.
    pub end: Position,
    /// The index and revision of the newest state that it has seen in a base, or in a timeline that continues its own.
    pub listed: (u64, i64),
    /// The time of the entry with this index, which it has proposed.
    pub next: Option<(u64, u64)>,
    /// The newest heartbeat: its index, its time, and the time until the next.
    pub heartbeat: Option<(u64, u64, u64)>,
    /// When it last saw something new, or began to look.
    pub active_at: Instant,
    /// How long a running primary may write nothing after that.
    pub quiet_max: Duration,
    /// [`Primary::Stopped`] or [`Primary::PartlyStopped`], if the end of the archive shows that.
    pub stop: Option<Primary>,
    /// Members that archive have not noted a shutdown, and enough voters are left for a quorum.
    pub may_have_quorum: bool,
    /// A member has shut down after it had applied an entry that the archive lacks.
    pub has_unarchived_stop: bool,
    /// The next entry cannot be applied until the archive has its release marker.
    pub lacks_marker: bool,
    /// When a member of the primary last shut down; 0 if none has.
    pub stop_time_us: u64,
    /// Why it cannot go on.
    pub problem: Option<String>,
    /// That is a fork.
    pub is_fork: bool,
    /// Another cluster than the one that it followed owns the archive, or claims to. So its data may be outdated, or a clone's.
    pub is_disputed: bool,
    /// The last request to the archive has failed.
    pub is_failing: bool,
    /// When the archive last counted as unreachable.
    pub outage_at: Option<Instant>,
    /// The newest timeline after its own, whether or not that has taken its place.
    pub newer_timeline: Option<String>,
    /// The highest revision of the other clusters that have begun a timeline after its own.
    pub other_revision: i64,
    /// The archive has lost the end of its timeline, or all of it.
    pub lacks_end: bool,
    /// Nothing in the archive shows that the primary runs: the timeline ends with a shutdown, or is missing.
    pub may_have_stopped: bool,
    /// The bytes of the base being read, and its size.
    pub download: Option<(u64, u64)>,
    /// The primary has v2 keys, which no archive holds.
    pub lacks_v2_keys: bool,
    /// The bases that this process has read.
    pub bases: u64,
    /// Its failed attempts.
    pub failures: u64,
}

/// A standby at one moment.
#[derive(Clone, Debug)]
pub struct Status {
    /// What it does.
    pub state: State,
    /// Its record.
    pub record: Record,
    /// What its follower knows.
    pub source: Source,
    /// What the archive shows of the primary.
    pub primary: Primary,
    /// How far a switchover has come.
    pub seal: Seal,
    /// The age of the oldest change that it may lack; `None` before the first base and after the promotion.
    pub lag: Option<Duration>,
    /// How long the archive has had nothing new.
    pub quiet_for: Duration,
    /// How long ago the primary had the state that it has.
    pub position_age: Duration,
}

impl Status {
    /// Whether it has applied all that it has seen in the archive.
    pub fn is_caught_up(&self) -> bool {
        self.record.position.as_ref().is_some_and(|at| at.index >= self.source.end.index)
    }

    /// The newest revision in the archive, if that is known.
    pub fn archive_revision(&self) -> Option<i64> {
        let own = self.record.position.as_ref().map(|at| at.revision);
        let is_known = !(self.source.lacks_end && self.source.problem.is_some());
        Some(self.source.end.revision).filter(|revision| *revision > 0).max(own).filter(|_| is_known)
    }

    /// What would surprise after a promotion.
    pub fn warnings(&self) -> Vec<String> {
        let own = self.record.position.as_ref().map(|at| &at.timeline);
        let is_other = |name: &&String| self.state == State::Following && Some(*name) != own;
        let other = self.source.newer_timeline.as_ref().filter(is_other).map(|name| {
            format!(
                "another cluster has begun timeline {name} as a guest of the archive; this standby follows the owner, so \
                 check which of the two your clients use"
            )
        });
        let v2 = "the primary has v2 keys, which are not archived and not on the standby";
        other.into_iter().chain(self.source.lacks_v2_keys.then(|| v2.into())).collect()
    }

    fn lag(&self, at: &Position, wall_us: u64) -> Duration {
        let source = &self.source;
        let age = |time_us: u64| Duration::from_micros(wall_us.saturating_sub(time_us));
        let heartbeat = source.heartbeat.filter(|(index, ..)| *index == at.index);
        let is_idle = heartbeat.is_some_and(|(_, time_us, interval_us)| {
            self.primary == Primary::Archiving && age(time_us) <= Duration::from_micros(interval_us) * 3 / 2
        });
        if self.state == State::Following && self.is_caught_up() {
            match self.primary {
                // It may have been started again without the archive, as Go etcd for example.
                Primary::Stopped => return age(source.stop_time_us).max(self.quiet_for),
                _ if is_idle => return Duration::ZERO,
                _ => {}
            }
        }
        let next_us = source.next.filter(|(index, _)| *index == at.index + 1).map(|(_, time_us)| time_us);
        let known_us = heartbeat.map(|(_, time_us, _)| time_us).max(next_us).unwrap_or(0).max(at.time_us);
        // These two hold whatever this host's clock says.
        let backlog = Duration::from_micros(source.end.time_us.saturating_sub(known_us));
        age(known_us).max(backlog.saturating_add(self.quiet_for))
    }
}

/// The `--standby-*` flags, and the state of the member that has them.
#[derive(Debug, Default)]
pub struct Standby {
    /// A hash of `--standby-url`.
    pub source: u64,
    /// Makes the IDs of a new standby differ from all others.
    pub nonce: u64,
    /// `--standby-max-lag`; 0 if there is none.
    pub lag_max: Duration,
    is_promoted: AtomicBool,
    is_closed: AtomicBool,
    is_asked: AtomicBool,
    is_hurried: AtomicBool,
    known: Mutex<(Record, Source, Seal)>,
}

impl Standby {
    /// With these fields.
    pub fn new(source: u64, nonce: u64, lag_max: Duration) -> Self {
        Self { source, nonce, lag_max, ..Self::default() }
    }

    /// To be called after each view of `member` is published.
    pub fn published(&self, member: &crate::Node) {
        if let Some(record) = member.applier().standby().filter(|_| !self.is_promoted()) {
            let mut known = self.known.lock();
            known.0.clone_from(record);
            known.2 = Seal::of(member);
            self.is_promoted.store(record.promotion.is_some(), Ordering::SeqCst);
        }
    }

    /// Whether it is an ordinary member now.
    pub fn is_promoted(&self) -> bool {
        self.is_promoted.load(Ordering::SeqCst)
    }

    /// Whether it has a state of the primary to serve.
    pub fn has_data(&self) -> bool {
        let (record, ..) = &*self.known.lock();
        record.position.is_some() && !record.is_wrong
    }

    /// Tells the follower that the member has ended.
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
    }

    /// Whether the follower has nothing more to do.
    pub fn is_over(&self) -> bool {
        self.is_promoted() || self.is_closed.load(Ordering::SeqCst)
    }

    /// Asks the follower for a complete look at the archive now.
    pub fn ask(&self) {
        self.is_asked.store(true, Ordering::SeqCst);
    }

    /// Whether it was asked since the last call.
    pub fn take_question(&self) -> bool {
        self.is_asked.swap(false, Ordering::SeqCst)
    }

    /// Asks the follower to list the log now, without its usual pause.
    pub fn hurry(&self) {
        self.is_hurried.store(true, Ordering::SeqCst);
    }

    /// Whether it was hurried since the last call.
    pub fn take_hurry(&self) -> bool {
        self.is_hurried.swap(false, Ordering::SeqCst)
    }

    /// The record of the newest view.
    pub fn record(&self) -> Record {
        self.known.lock().0.clone()
    }

    /// Changes what the follower knows.
    pub fn report(&self, change: impl FnOnce(&mut Source)) {
        change(&mut self.known.lock().1);
    }

    /// At `now` on the member's clock, which is `wall_us` in Unix microseconds.
    pub fn status(&self, now: Instant, wall_us: u64) -> Status {
        let (record, mut source, seal) = self.known.lock().clone();
        if seal == Seal::HandedToOther {
            (source.problem, source.is_fork) = (Some(HANDED_TO_OTHER.into()), true);
        }
        let state = match &source.problem {
            _ if record.promotion.is_some() => State::Promoted,
            _ if record.position.is_none() => State::Bootstrapping,
            Some(_) if source.is_fork => State::Forked,
            Some(_) => State::Stalled,
            None => State::Following,
        };
        let primary = match source.checked_at.filter(|_| !source.is_failing && record.position.is_some()) {
            // A request that hangs has not failed yet.
            Some(at) if now - at <= source.quiet_max.max(CHECK_AGE_MIN) => {
                // An outage of the archive silences a running primary too.
                let silent_since = source.active_at.max(source.outage_at.unwrap_or(Instant::ZERO));
                let is_silent = at - silent_since > source.quiet_max;
                match source.stop {
                    Some(Primary::PartlyStopped) if source.may_have_quorum && !is_silent => {
                        Primary::Archiving
                    }
                    // Silence says nothing about the members that do not archive.
                    Some(stop) => stop,
                    None if is_silent => Primary::Silent,
                    None if source.may_have_stopped && source.problem.is_some() => Primary::Unknown,
                    None => Primary::Archiving,
                }
            }
            _ => Primary::Unknown,
        };
        let quiet_for = source.checked_at.map_or(Duration::ZERO, |_| now - source.active_at);
        let position_us = record.position.as_ref().map_or(wall_us, |at| at.time_us);
        let position_age = Duration::from_micros(wall_us.saturating_sub(position_us)).max(quiet_for);
        let mut status = Status { state, record, source, primary, seal, lag: None, quiet_for, position_age };
        let position = status.record.position.as_ref().filter(|_| state != State::Promoted);
        status.lag = position.map(|at| status.lag(at, wall_us));
        status
    }
}

/// The follower looks at everything more often than this.
const CHECK_AGE_MIN: Duration = Duration::from_secs(30);
