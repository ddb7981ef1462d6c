//! What the Raft thread, the archiver and the metrics share (contract C19). The lock is never held during I/O.

use crate::archiving::attach::Head;
use crate::archiving::health::{Health, Problem};
use crate::archiving::progress::{DatedRuns, Progress};
use crate::format::name::{Point, TimelineName};
use crate::format::segment::Mark;
use crate::format::standing::Standing;
use crate::timelines::clock::{Clock, TOLERANCE_US};
use bolt::Image;
use node::{LiveWal, Node};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;
use stdx::Instant;
use types::{LogIndex, Term};

/// Beyond this, as in an outage, marks are thinned evenly.
const MARKS_MAX: usize = 1 << 16;

/// The state of a member's backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The age of the oldest applied entry that is not known to be restorable, or of the oldest [`Problem`].
    pub lag: Duration,
    /// The newest revision known to be restorable, or 0.
    pub revision: i64,
    /// When the newest base was taken, in Unix microseconds, or 0.
    pub base_time_us: u64,
    /// Failed attempts.
    pub failures: u64,
    /// What this member has uploaded.
    pub uploaded_bytes: u64,
    /// The oldest problem, but [`Problem::HistoryLost`] only if there is no other.
    pub problem: Option<Problem>,
    /// Whether [`Problem::HistoryLost`] applies, alone or with another problem.
    pub has_lost_history: bool,
    /// The other clusters that have written to the same URL, and that no takeover has superseded.
    pub other_histories: u64,
    /// Whether [`Problem::NotOwner`] applies, alone or with another problem.
    pub is_not_owner: bool,
    /// Whether every applied entry is restorable.
    pub is_caught_up: bool,
    /// The timeline that the member follows.
    pub timeline: Option<TimelineName>,
}

/// Tells the archiver what its member has applied, and when. The entries themselves come from the WAL.
#[derive(Default)]
pub struct Feed(Mutex<State>);

#[derive(Default)]
struct State {
    wal: Option<LiveWal>,
    applied: (LogIndex, Term),
    /// Each with its monotonic time. Some that are archived stay, as another timeline may need them.
    marks: VecDeque<(Mark, Instant)>,
    /// The end of the archived log.
    archived: u64,
    /// The backup has ended, so nothing is owed to the archive.
    has_ended: bool,
    /// The member has replayed its WAL.
    is_ready: bool,
    /// The last entry that was applied late.
    last_late: u64,
    /// When the oldest entry was applied that is archived but has no base.
    baseless_since: Option<Instant>,
    /// The image of a base, and the database size at which it is given up.
    pinned: Option<(Arc<Image>, u64)>,
    status: Status,
    health: Health,
    clock: Clock,
    head: Option<Head>,
    claim: Option<(Standing, u64)>,
    encrypts: bool,
}

impl State {
    fn archived_marks(&self) -> usize {
        self.marks.partition_point(|(mark, _)| mark.index <= self.archived)
    }

    fn unarchived_since(&self) -> Option<Instant> {
        self.marks.get(self.archived_marks()).map(|(_, at)| *at)
    }

    /// The runs of unarchived entries whose marks are late, or are not: the index before each, and its last.
    fn runs(&self, is_late: bool) -> Vec<(u64, u64)> {
        let (mut runs, mut before) = (Vec::<(u64, u64)>::new(), self.archived);
        for (mark, _) in self.marks.range(self.archived_marks()..) {
            match runs.last_mut() {
                _ if mark.is_late != is_late => {}
                Some((_, last)) if *last == before => *last = mark.index,
                _ => runs.push((before, mark.index)),
            }
            before = mark.index;
        }
        runs
    }
}

impl Feed {
    /// To be called after each boot.
    pub fn booted(&self, member: &Node) {
        self.0.lock().wal = Some(member.wal());
    }

    /// To be called before each view is published, with the Unix time in nanoseconds.
    pub fn record(&self, member: &Node, now: Instant, wall_ns: u64) {
        let (applier, mut state) = (member.applier(), self.0.lock());
        // Its backup begins with its promotion.
        if applier.is_standby() {
            return;
        }
        state.pinned.take_if(|(_, limit)| applier.file().size_bytes() > *limit);
        let late_until = member.late_until().0.max(if state.is_ready { 0 } else { replayed_until(member) });
        if applier.applied().0 > state.applied.0 && !state.has_ended {
            let before = std::mem::replace(&mut state.applied, applier.applied()).0.0;
            let mark = Mark {
                index: state.applied.0.0,
                revision: applier.revision(),
                time_us: state.clock.read(now, wall_ns / 1000, before),
                is_late: state.applied.0.0 <= late_until,
            };
            if state.marks.len() >= MARKS_MAX {
                let archived = state.archived_marks();
                state.marks.drain(..archived);
                thin(&mut state.marks, now);
            }
            if before < late_until && !mark.is_late {
                state.marks.push_back((Mark { index: late_until, revision: 0, is_late: true, ..mark }, now));
            }
            state.marks.push_back((mark, now));
            state.last_late = state.last_late.max(late_until.min(mark.index));
        }
    }

    /// The state at the monotonic time `now`; it is current also while the archiver is blocked.
    pub fn status(&self, now: Instant) -> Status {
        let state = self.0.lock();
        let problem = state.health.oldest(now);
        let since = [state.baseless_since, state.unarchived_since(), problem.map(|(since, _)| since)];
        let lag = since.into_iter().flatten().min().map_or(Duration::ZERO, |since| now - since);
        let (problem, has_lost_history) = (state.health.most_urgent(now), state.health.has_lost_history(now));
        Status {
            lag,
            problem,
            has_lost_history,
            is_not_owner: state.health.has(Problem::NotOwner),
            is_caught_up: state.baseless_since.or(state.unarchived_since()).is_none(),
            timeline: state.head.map(|head| head.name),
            ..state.status
        }
    }

    /// What this member knows to be archived, for its peers.
    pub fn progress(&self) -> Option<Progress> {
        let state = self.0.lock();
        let (head, claim) = (state.head, state.claim);
        let dated = DatedRuns::new(head.map(|_| state.runs(false)).unwrap_or_default());
        (head.is_some() || claim.is_some()).then_some(Progress {
            head,
            dated,
            claim,
            encrypts: state.encrypts,
        })
    }

    pub(crate) fn set_claim(&self, claim: Option<(Standing, u64)>, encrypts: bool) {
        let mut state = self.0.lock();
        (state.claim, state.encrypts) = (claim, encrypts);
    }

    pub(crate) fn set_progress(&self, head: Option<Head>) {
        self.0.lock().head = head;
    }

    /// The runs of unarchived entries that this member cannot date: the index before each, and its last.
    pub(crate) fn late_runs(&self) -> Vec<(u64, u64)> {
        self.0.lock().runs(true)
    }

    pub(crate) fn last_late(&self) -> u64 {
        self.0.lock().last_late
    }

    pub(crate) fn health<T>(&self, change: impl FnOnce(&mut Health) -> T) -> T {
        change(&mut self.0.lock().health)
    }

    pub(crate) fn clock<T>(&self, work: impl FnOnce(&mut Clock) -> T) -> T {
        work(&mut self.0.lock().clock)
    }

    /// The time for the archive, from the monotonic and the host's wall clock.
    pub(crate) fn time_us(&self, now: Instant, wall_us: u64) -> u64 {
        let mut state = self.0.lock();
        let applied = state.applied.0.0;
        state.clock.read(now, wall_us, applied)
    }

    pub(crate) fn end(&self) {
        let mut state = self.0.lock();
        (state.has_ended, state.baseless_since, state.health) = (true, None, Health::default());
        state.marks.clear();
    }

    pub(crate) fn set_ready(&self) {
        self.0.lock().is_ready = true;
    }

    pub(crate) fn count(&self, change: impl FnOnce(&mut Status)) {
        change(&mut self.0.lock().status);
    }

    pub(crate) fn wal(&self) -> Option<LiveWal> {
        self.0.lock().wal.clone()
    }

    pub(crate) fn applied(&self) -> (LogIndex, Term) {
        self.0.lock().applied
    }

    /// When the oldest entry was applied that is not known to be in a segment.
    pub(crate) fn unarchived_since(&self) -> Option<Instant> {
        self.0.lock().unarchived_since()
    }

    /// The marks of the entries after `from` up to `to`. The last entry borrows the time of the next mark if it has none.
    pub(crate) fn marks(&self, from: u64, to: u64, now_us: u64) -> Vec<Mark> {
        let state = self.0.lock();
        let [first, end] =
            [from, to].map(|index| state.marks.partition_point(|(mark, _)| mark.index <= index));
        let mut marks: Vec<Mark> = state.marks.range(first..end).map(|(mark, _)| *mark).collect();
        if marks.last().map_or(from, |last| last.index) < to {
            let (time_us, is_late) =
                state.marks.get(end).map_or((now_us, true), |(next, _)| (next.time_us, next.is_late));
            marks.push(Mark { index: to, revision: 0, time_us, is_late });
        }
        marks
    }

    /// The log is archived up to `end`, and `base` is the newest base.
    pub(crate) fn archived(&self, end: Point, base: Option<Point>, now: Instant) {
        let mut state = self.0.lock();
        let oldest = state.baseless_since.or(state.unarchived_since());
        state.baseless_since = base.is_none().then_some(oldest.unwrap_or(now));
        state.archived = end.link.index;
        let dropped = state.archived_marks().saturating_sub(MARKS_MAX / 8);
        state.marks.drain(..dropped);
        state.marks.iter_mut().take(1).for_each(|(first, _)| first.is_late = true);
        state.status.revision = base.map_or(0, |base| base.revision.max(end.revision));
        state.status.base_time_us = base.map_or(0, |base| base.time_us);
    }

    /// Holds `image` until the database exceeds `size_max`: pinned pages are not reused, and an upload may block for long.
    pub(crate) fn pin(&self, image: Image, size_max: u64) -> Weak<Image> {
        Arc::downgrade(&self.0.lock().pinned.insert((Arc::new(image), size_max)).0)
    }

    /// Releases the image of a base, and with it the database file.
    pub fn unpin(&self) {
        let pinned = self.0.lock().pinned.take();
        drop(pinned);
    }
}

/// The last entry that counts as replayed on a member that is not ready yet.
///
/// Peers forward writes to it as soon as it leads, and those are new. The empty entry that begins its term stays late, as a
/// restore recognizes a restart by a late mark.
fn replayed_until(member: &Node) -> u64 {
    if member.raft().is_sole_voter() { u64::MAX } else { member.status().own_term_start.0 }
}

/// Leaves at most half: the first mark, and the last of each equal span of time. That is late if it now dates much older
/// entries.
fn thin(marks: &mut VecDeque<(Mark, Instant)>, now: Instant) {
    let Some(first) = marks.pop_front() else { return };
    let span_ns = stdx::nanos(now - first.1) / (MARKS_MAX as u64 / 2) + 1;
    let spans = marks.make_contiguous().chunk_by(|a, b| a.1.as_nanos() / span_ns == b.1.as_nanos() / span_ns);
    let merged = spans.filter_map(|span| {
        let (last, at) = *span.last()?;
        let is_late =
            span.iter().any(|(mark, _)| mark.is_late || mark.time_us.abs_diff(last.time_us) > TOLERANCE_US);
        Some((Mark { is_late, ..last }, at))
    });
    *marks = std::iter::once(first).chain(merged).collect();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_behind_the_first_base_reports_no_revision_before_that() {
        let (feed, at) = (Feed::default(), |revision| Point { revision, ..Point::default() });
        feed.archived(at(7), Some(at(20)), Instant::ZERO);
        assert_eq!(feed.status(Instant::ZERO).revision, 20);
    }

    #[test]
    fn thinning_keeps_old_times_as_precise_as_new_ones() {
        let mut marks = VecDeque::new();
        for index in 0..1_000_000 {
            if marks.len() >= MARKS_MAX {
                thin(&mut marks, Instant::from_nanos(index * 1000));
            }
            marks.push_back((
                Mark { index, revision: 1, time_us: 0, is_late: false },
                Instant::from_nanos(index * 1000),
            ));
        }
        let widest = marks.make_contiguous().windows(2).map(|pair| pair[1].0.index - pair[0].0.index).max();
        assert!(marks.len() <= MARKS_MAX && marks[0].0.index == 0 && widest < Some(200), "{widest:?}");
    }
}
