//! Which entries precede a time, by marks whose clocks may have been wrong.
//!
//! Each mark gets the earliest and the latest time that it may have. The state at a time then lies between the last entry
//! that certainly precedes it and the first that certainly follows. Names date the ends of all segments, so only the few
//! segments around those two entries are read.

mod doubt;

use crate::format::name::SegmentName;
use crate::format::segment::Mark;
use crate::timelines::clock::TOLERANCE_US;
use crate::timelines::timeline_branch::TimelineBranch;
use doubt::Doubts;

/// After so many segments a search gives up on narrowing its result.
const READS_MAX: usize = 64;
const OUTLIER_ROUNDS: usize = 16;

/// Where in a history a time lies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimePosition {
    Before,
    /// The state then is that after one of these entries, or one between them.
    Between(Bound, Bound),
    /// The history may have changed since this time, after which the archive knows nothing.
    After(u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Bound {
    pub index: u64,
    /// A lower bound.
    pub revision: i64,
}

pub(crate) struct Dated {
    pub place: TimePosition,
    /// What the operator should know about the clock.
    pub warning: Option<String>,
}

/// The entries after `from` up to `mark.index`: a batch, or a whole segment that was not read.
#[derive(Clone, Copy, Debug)]
struct Item {
    from: u64,
    mark: Mark,
    kind: Kind,
    /// Its position in the timeline.
    segment: Option<usize>,
    is_unread: bool,
}

/// What a time was recorded for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Entries,
    /// A database, which may lack the last entries that were applied by then.
    Base,
    Heartbeat,
}

/// The earliest and the latest time of an item.
type Interval = (u64, u64);

/// The bases and segments that cover the history, without overlaps.
fn items(history: &TimelineBranch) -> Vec<Item> {
    let (timeline, mut items) = (&history.timeline, Vec::<Item>::new());
    let mut bases = timeline.bases.iter().map(|base| base.at).peekable();
    let mut lowest: Vec<u64> = timeline.segments.iter().map(|name| name.from_index).collect();
    (1..lowest.len()).rev().for_each(|it| lowest[it - 1] = lowest[it - 1].min(lowest[it]));
    let first = bases.peek().map(|base| base.link.index);
    let mut reach = first.or(lowest.first().copied()).unwrap_or(0);
    let mut add_bases = |items: &mut Vec<Item>, reach: u64, until: u64| {
        while let Some(base) = bases.next_if(|base| base.link.index <= until) {
            let mark = Mark {
                index: base.link.index,
                revision: base.revision,
                time_us: base.time_us,
                is_late: true,
            };
            if items.is_empty() || mark.index > reach {
                items.push(Item {
                    from: mark.index,
                    mark,
                    kind: Kind::Base,
                    segment: None,
                    is_unread: false,
                });
            }
        }
    };
    add_bases(&mut items, reach, reach);
    for (position, name) in timeline.segments.iter().enumerate() {
        let index = name.to.link.index;
        if lowest[position] > reach {
            add_bases(&mut items, reach, lowest[position]);
            reach = lowest[position];
        }
        if name.from_index <= reach && (reach < index || items.is_empty()) {
            let mark = Mark { index, revision: name.to.revision, time_us: name.to.time_us, is_late: false };
            let is_unread = reach < index;
            // An empty segment begins a timeline, and has the time of its base.
            let kind = if is_unread { Kind::Entries } else { Kind::Base };
            items.push(Item { from: reach, mark, kind, segment: Some(position), is_unread });
            reach = index;
        }
    }
    add_bases(&mut items, reach, u64::MAX);
    with_heartbeats(history, items)
}

/// A heartbeat is an item without entries: those before it precede its time, and those after it follow.
fn with_heartbeats(history: &TimelineBranch, items: Vec<Item>) -> Vec<Item> {
    let mut beats: Vec<_> = history.notes.heartbeats().map(|beat| (beat.at.index, beat.time_us)).collect();
    beats.sort_unstable();
    let (mut beats, mut all, count) = (beats.into_iter().peekable(), Vec::new(), items.len());
    for (position, item) in items.into_iter().enumerate() {
        all.push(item);
        let until = if position + 1 == count { u64::MAX } else { item.mark.index };
        while let Some((index, time_us)) = beats.next_if(|(index, _)| *index <= until) {
            // A base of an idle cluster may be much later than a heartbeat at its index.
            if index >= item.mark.index
                && (item.kind == Kind::Entries || index > item.mark.index || time_us >= item.mark.time_us)
            {
                let mark = Mark { index, time_us, is_late: false, ..item.mark };
                all.push(Item { from: index, mark, kind: Kind::Heartbeat, is_unread: false, ..item });
            }
        }
    }
    all
}

/// Finds `time_us` in `history`. `read` returns the marks of a segment, or `None` if it is corrupt or missing.
pub(crate) fn locate<E>(
    history: &TimelineBranch,
    time_us: u64,
    mut read: impl FnMut(&SegmentName) -> Result<Option<Vec<Mark>>, E>,
) -> Result<Dated, E> {
    let (mut items, mut reads) = (items(history), 0);
    loop {
        let search = Search::new(history, &items, time_us);
        let Some(position) = search.unread() else { return Ok(search.result()) };
        let item = items[position];
        reads += 1;
        let name = &history.timeline.segments[item.segment.expect("only segments are unread")];
        let marks = if reads <= READS_MAX { read(name)? } else { None };
        let marks = marks.unwrap_or_else(|| vec![Mark { is_late: true, ..item.mark }]);
        let mut from = item.from;
        let batches = marks.into_iter().filter(|mark| mark.index > item.from).map(|mark| Item {
            from: std::mem::replace(&mut from, mark.index),
            mark,
            is_unread: false,
            ..item
        });
        items.splice(position..=position, batches.collect::<Vec<_>>());
        if reads > READS_MAX {
            items
                .iter_mut()
                .filter(|item| item.is_unread)
                .for_each(|item| (item.is_unread, item.mark.is_late) = (false, true));
        }
    }
}

/// The time of an entry's mark after the corrections that are certain.
pub(crate) fn corrected(history: &TimelineBranch) -> impl Fn(u64, u64) -> u64 + use<> {
    let doubts = Doubts::new(history, &items(history));
    move |index, time_us| doubts.corrected(index, time_us, Kind::Entries)
}

/// The latest time at which each base can have been taken.
pub(crate) fn base_times(history: &TimelineBranch) -> Vec<u64> {
    let doubts = Doubts::new(history, &items(history));
    history
        .timeline
        .bases
        .iter()
        .map(|base| doubts.interval(base.at.link.index, base.at.time_us, Kind::Base, 0).1)
        .collect()
}

/// The last time at which the archive is known to have been written or complete.
pub(crate) fn last_seen(history: &TimelineBranch) -> u64 {
    let items = items(history);
    let (doubts, end) = (Doubts::new(history, &items), history.end().link.index);
    let last = items.iter().rev().take_while(|item| item.mark.index >= end);
    last.map(|item| doubts.corrected(item.mark.index, item.mark.time_us, item.kind)).max().unwrap_or(0)
}

struct Search<'a> {
    history: &'a TimelineBranch,
    items: &'a [Item],
    doubts: Doubts,
    times: Vec<Interval>,
    has_outlier: bool,
    time_us: u64,
    /// The last item that certainly precedes the time.
    earlier: Option<usize>,
    /// The first item after that one that certainly follows the time, or the number of items.
    later: usize,
    /// The item at which times go backwards the most without an explanation, and by how much.
    fall: Option<(u64, usize)>,
}

impl<'a> Search<'a> {
    /// Where times go backwards, either clock may be the wrong one, so the items that they overlap in prove nothing.
    fn new(history: &'a TimelineBranch, items: &'a [Item], time_us: u64) -> Self {
        let doubts = Doubts::new(history, items);
        let dated = |item: &Item| {
            let (low, high) = doubts.interval(item.mark.index, item.mark.time_us, item.kind, time_us);
            (if item.mark.is_late { 0 } else { low }, high)
        };
        let mut times: Vec<_> = items.iter().map(dated).collect();
        doubts.narrow_bases(items, &mut times);
        // Without one stretch of outliers, its neighbour may be plainly right.
        let has_outlier = (0..OUTLIER_ROUNDS).take_while(|_| doubt::undate_outliers(&mut times)).count() > 0;
        let (mut highest, mut earlier, mut fall) = (0_u64, None, None);
        for (position, &(low, high)) in times.iter().enumerate() {
            let back_us = highest.saturating_sub(high);
            if back_us > TOLERANCE_US {
                fall = fall.max(Some((back_us, position)));
            } else if high <= time_us && highest <= time_us {
                earlier = Some(position);
            }
            highest = highest.max(low);
        }
        let (mut lowest, mut later) = (u64::MAX, times.len());
        for (position, &(low, high)) in times.iter().enumerate().skip(earlier.map_or(0, |it| it + 1)).rev() {
            // The tolerance is for the clocks of two members. After a known step, a lower time is the new setting's, and counts.
            let is_overtaken = lowest <= time_us && doubts.is_in_doubt(&items[position]);
            if low > time_us && low.saturating_sub(lowest) <= TOLERANCE_US && !is_overtaken {
                later = position;
            }
            lowest = lowest.min(high);
        }
        Self { history, items, doubts, times, has_outlier, time_us, earlier, later, fall }
    }

    /// The time of the first item by the earlier of its readings.
    fn earliest_start(&self) -> u64 {
        let Some(Item { mark, kind, .. }) = self.items.first() else { return u64::MAX };
        self.doubts.interval(mark.index, mark.time_us, *kind, self.time_us).0
    }

    /// A segment whose marks may change the result.
    fn unread(&self) -> Option<usize> {
        let first = self.times.first().map_or(u64::MAX, |(_, high)| *high);
        if self.earliest_start().saturating_sub(TOLERANCE_US) > self.time_us
            && self.times.iter().all(|it| it.1.saturating_add(TOLERANCE_US) >= first)
        {
            return None;
        }
        let own = self.items.get(self.later).and_then(|item| item.segment);
        let next = (self.later..self.items.len()).find(|position| self.items[*position].segment != own);
        // A segment's name has only its last time. After a fall its first may be much lower.
        let falls = (1..self.items.len())
            .filter(|it| self.times[*it].1.saturating_add(TOLERANCE_US) < self.times[it - 1].1);
        let around =
            [self.earlier, self.earlier.map(|it| it + 1), Some(self.later), next].into_iter().flatten();
        around.chain(falls.take(READS_MAX / 2)).find(|it| self.items.get(*it).is_some_and(|it| it.is_unread))
    }

    fn bound(&self, index: u64) -> Bound {
        let known = &self.items[..self.items.partition_point(|item| item.mark.index <= index)];
        Bound { index, revision: known.iter().map(|item| item.mark.revision).max().unwrap_or(0) }
    }

    fn result(&self) -> Dated {
        let outlier = self
            .has_outlier
            .then(|| "some changes in this archive have impossible times, which were ignored".into());
        let fall = self.fall.map(|(back_us, position)| {
            format!(
                "times in this archive go back by {} s around revision {}, so those before or after it are off by that much",
                back_us / 1_000_000,
                self.items[position].mark.revision
            )
        });
        Dated { place: self.place(), warning: self.doubts.warning(self.time_us).or(fall).or(outlier) }
    }

    fn place(&self) -> TimePosition {
        let next = self.items.get(self.later).map(|item| item.from);
        let end = self.history.end().link.index;
        let Some(earlier) = self.earlier else {
            let Some(first) = self.items.first() else { return TimePosition::Before };
            // A clock that was stepped back may have shown the time again, after the first item.
            let last_step = self.doubts.step_back(self.time_us, (0, 0), false).map(|(_, last)| last);
            if last_step.is_none()
                && self.earliest_start() > self.time_us
                && self.times.iter().all(|(_, high)| *high > self.time_us)
            {
                return TimePosition::Before;
            }
            let high = next.unwrap_or(end).max(last_step.unwrap_or(0));
            return TimePosition::Between(Bound { index: first.mark.index, revision: 0 }, self.bound(high));
        };
        let (mut low, doubtful) = (self.items[earlier].mark.index, &self.items[earlier + 1..self.later]);
        let is_exact = self.times[earlier].1 == self.time_us && self.fall.is_none();
        // What may have been recorded before the time does not show that the archive reaches it.
        let reaches = doubtful.iter().any(|Item { mark, kind, .. }| {
            self.doubts.interval(mark.index, mark.time_us, *kind, self.time_us).0 > self.time_us
        });
        let Some(mut high) = is_exact.then_some(low).or(next).or(reaches.then_some(end.max(low))) else {
            return TimePosition::After(last_seen(self.history));
        };
        let has_restart = doubtful.iter().any(|item| item.mark.is_late);
        if let Some((step, last_step)) =
            self.doubts.step_back(self.time_us, (low, self.times[earlier].1), has_restart)
        {
            let before = self
                .items
                .iter()
                .zip(&self.times)
                .rfind(|(item, time)| item.mark.index <= step && time.1 <= self.time_us);
            (low, high) =
                (before.map_or(self.items[0].mark.index, |(item, _)| item.mark.index), high.max(last_step));
        }
        TimePosition::Between(self.bound(low), self.bound(high))
    }
}
