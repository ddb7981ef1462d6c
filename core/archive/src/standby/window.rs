//! The end of the timeline that a standby follows, and what that says about the primary.

use super::SECOND;
use crate::format::name::{Link, Point, SegmentName, TimelineName};
use crate::format::note::{Heartbeat, Note, Notes, Stop};
use crate::restore::{ArchiveReader, Error};
use crate::store::{Store, StoreResult};
use crate::timelines::branches;
use crate::timelines::catalog::{self, Timeline};
use crate::timelines::timeline_branch::TimelineBranch;
use node::standby::{Position, Primary, Record, Source};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;
use stdx::Instant;
use types::{MemberId, Voters};

/// How late an upload of another history may arrive and still show the fork.
const OVERLAP: Duration = Duration::from_secs(5);
/// The same in entries, for the first listing.
const OVERLAP_ENTRIES: u64 = 10_000;
/// How long a primary that has never written a heartbeat may be quiet: six times the default `--backup-max-lag`.
const QUIET_DEFAULT: Duration = Duration::from_secs(30);
const QUIET_MIN: Duration = Duration::from_secs(3);

pub(super) fn position(timeline: TimelineName, point: Point) -> Position {
    let mut position = Position::default();
    (position.timeline, position.index, position.hash) =
        (timeline.to_string(), point.link.index, point.link.hash);
    (position.revision, position.time_us) = (point.revision, point.time_us);
    position
}

pub(super) struct Window {
    /// Without bases, and without the segments that the standby has long passed.
    pub timeline: Timeline,
    pub notes: Notes,
    /// The last state that two branches of the timeline share.
    pub fork: Option<Point>,
    /// The overlapping segments that have been compared.
    compared: BTreeSet<SegmentName>,
    /// When the log was listed, and where it ended then.
    ends: VecDeque<(Instant, u64)>,
    /// The furthest that it has reached, and the newest heartbeat or stop.
    newest: (Point, Option<Heartbeat>, usize),
    pub active_at: Instant,
}

impl Window {
    pub fn new(name: TimelineName, now: Instant) -> Self {
        Self {
            timeline: Timeline { name, bases: Vec::new(), segments: Vec::new() },
            notes: Notes::default(),
            fork: None,
            compared: BTreeSet::new(),
            ends: VecDeque::new(),
            newest: Default::default(),
            active_at: now,
        }
    }

    pub fn end(&self) -> Point {
        self.timeline.end()
    }

    pub fn is_listed(&self) -> bool {
        !self.ends.is_empty()
    }

    /// Discards a listing that is out of date. Objects may also have been deleted.
    pub fn forget(&mut self) {
        self.timeline.segments.clear();
        self.ends.clear();
    }

    /// Lists what is new for a standby at `index`.
    pub fn list(&mut self, store: &dyn Store, index: u64, with_notes: bool, now: Instant) -> StoreResult<()> {
        let name = self.timeline.name;
        // First, so that the log reaches as far as they say.
        if with_notes {
            let known = std::mem::take(&mut self.notes);
            self.notes = Notes::list(store, name).inspect_err(|_| self.notes.clone_from(&known))?;
            self.take_new_heartbeats(&known, now);
        }
        while self.ends.get(1).is_some_and(|(at, _)| *at + OVERLAP <= now) {
            self.ends.pop_front();
        }
        let from = self.ends.front().map_or(index.saturating_sub(OVERLAP_ENTRIES), |(_, end)| *end);
        let (listed, segments) = (catalog::segments(store, name, from)?, &mut self.timeline.segments);
        segments.retain(|old| (index.min(from)..from).contains(&old.to.link.index));
        segments.extend(listed);
        self.ends.push_back((now, self.end().link.index.max(index)));
        let newest = (self.end().max(self.newest.0), self.newest.1, self.stops().count());
        if std::mem::replace(&mut self.newest, newest) != newest {
            self.active_at = now;
        }
        Ok(())
    }

    /// A heartbeat is new if it was not listed before. Its time may be lower, after the primary's clock was set back.
    fn take_new_heartbeats(&mut self, known: &Notes, now: Instant) {
        let is_new = |beat: &Heartbeat| beat.interval_us > 0 && !known.has(Note::Alive(*beat));
        let Some(beat) = self.notes.heartbeats().filter(is_new).max() else { return };
        self.active_at = now;
        if self.newest.1.is_none_or(|old| beat.at.index >= old.at.index) {
            self.newest.1 = Some(beat);
        }
    }

    /// Compares the segments that overlap, if there is a new one.
    pub fn find_fork(&mut self, reader: &mut ArchiveReader<'_>, at: Link) -> Result<(), Error> {
        let suspects: BTreeSet<_> = branches::suspects(&self.timeline).into_iter().collect();
        if !suspects.is_subset(&self.compared) || self.fork.is_some() && suspects != self.compared {
            let histories = reader.histories(std::slice::from_ref(&self.timeline))?;
            // Branches that share no segment in the window have no exact point, and fork no later than where they begin.
            let begin = suspects.iter().map(|name| name.from_index).min().unwrap_or(at.index);
            let exact = |history: &TimelineBranch| {
                let fork = history.fork?;
                let is_shared = histories[0].timeline.segments.first() == history.timeline.segments.first();
                Some(if is_shared { fork } else { Point { link: Link { index: begin, hash: 0 }, ..fork } })
            };
            self.fork = histories.iter().filter_map(exact).min();
        }
        self.compared = suspects;
        Ok(())
    }

    fn stops(&self) -> impl Iterator<Item = Stop> {
        self.notes.0.iter().filter_map(|note| if let Note::Stopped(stop) = note { Some(*stop) } else { None })
    }

    /// Between two listings of the log: a fifth of `--backup-max-lag`, which is a twelfth of the heartbeat interval.
    pub fn pause(&self) -> Duration {
        let fifth = self.newest.1.map_or(SECOND / 5, |beat| Duration::from_micros(beat.interval_us) / 60);
        fifth.clamp(SECOND / 20, SECOND)
    }

    /// How long a running primary may write nothing. Its first heartbeat follows a change after a sixth of the interval.
    pub fn quiet_max(&self) -> Duration {
        let quiet_for = match self.newest.1 {
            Some(beat) if beat.at.index >= self.newest.0.link.index => {
                Duration::from_micros(beat.interval_us) * 3 / 2
            }
            Some(beat) => Duration::from_micros(beat.interval_us) / 2,
            None => {
                let mut times = self.timeline.segments.iter().rev().map(|name| name.to.time_us);
                let step_us =
                    times.next().zip(times.next()).map_or(0, |(last, before)| last.saturating_sub(before));
                QUIET_DEFAULT.max(6 * Duration::from_micros(step_us))
            }
        };
        // A busy primary writes no heartbeat, and their interval is capped, so heartbeats do not reveal a long `--backup-max-lag`.
        // A change just before the first heartbeat, which is due after two lags, postpones the next object by another.
        quiet_for.max(QUIET_MIN).saturating_add(3 * Duration::from_micros(self.notes.max_lag_us()))
    }

    /// Whether the log ends because members have shut down. They may have been started again without the archive.
    pub fn stop(&self, record: &Record) -> Option<Primary> {
        let (last, stopped) = self.stopped_voters(record)?;
        Some(if stopped.len() as u64 >= last.voter_count { Primary::Stopped } else { Primary::PartlyStopped })
    }

    /// The shutdown at the end of the log, if there is one, and all voters that are down since theirs.
    fn stopped_voters(&self, record: &Record) -> Option<(Stop, BTreeSet<u64>)> {
        let end = self.newest.0.link.index.max(record.position.as_ref()?.index);
        let valid =
            || self.stops().filter(|stop| !record.may_have_restarted(MemberId(stop.member), stop.index));
        let last = valid().max_by_key(|stop| stop.index).filter(|last| last.index == end)?;
        Some((last, valid().filter(|stop| stop.voters == last.voters).map(|stop| stop.member).collect()))
    }

    /// Whether the voters that have not stopped can form a quorum, and one of them archives. Its heartbeats then show
    /// whether they still run.
    fn may_have_quorum(&self, record: &Record) -> bool {
        let Some((last, stopped)) = self.stopped_voters(record) else { return false };
        let archiving = self.notes.0.iter().filter_map(|note| match *note {
            Note::Archives { member, voters } if voters == last.voters => Some(member),
            // Release 0.3.0 writes only these.
            Note::Alive(beat) if beat.at.index >= last.index => Some(beat.member),
            _ => None,
        });
        // A voter that recovers a lost log counts: it may vote again at any moment.
        let voters = usize::try_from(last.voter_count).unwrap_or(usize::MAX);
        voters.saturating_sub(stopped.len()) >= Voters::quorum_of(voters)
            && !archiving.collect::<BTreeSet<_>>().is_subset(&stopped)
    }

    pub fn describe(&self, record: &Record, source: &mut Source) {
        source.end = position(self.timeline.name, self.newest.0);
        source.heartbeat = self.newest.1.map(|beat| (beat.at.index, beat.time_us, beat.interval_us));
        (source.active_at, source.quiet_max) = (self.active_at, self.quiet_max());
        // Only the entries that it has applied tell of restarts.
        let is_caught_up = record.position.as_ref().is_some_and(|at| at.index >= source.end.index);
        source.stop = self.stop(record).filter(|_| is_caught_up);
        source.stop_time_us = self.stops().map(|stop| stop.time_us).max().unwrap_or(0);
        let is_missing = self.notes.0.is_empty() && self.timeline.segments.is_empty();
        let reached = self.newest.0.link.index.max(record.position.as_ref().map_or(0, |at| at.index));
        source.lacks_end = is_missing || self.newest.1.is_some_and(|beat| beat.at.index > reached);
        source.may_have_stopped = is_missing || self.stops().any(|stop| stop.index >= reached);
        source.may_have_quorum = self.may_have_quorum(record);
        source.has_unarchived_stop = self.stops().any(|stop| stop.index > reached);
        source.lacks_v2_keys = self.notes.has(Note::V2);
    }
}
