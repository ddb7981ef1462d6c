//! Which entries precede a time, by marks whose clocks may have been wrong.
//!
//! Each mark gets the earliest and the latest time that it may have. The state at a time then lies between the last entry
//! that certainly precedes it and the first that certainly follows. Names date the ends of all segments, so only the few
//! segments around those two entries are read.

mod doubt;

use crate::clock::TOLERANCE_US;
use crate::history::History;
use crate::name::SegmentName;
use crate::segment::Mark;
use doubt::Doubts;

/// After so many segments a search gives up on narrowing its result.
const READS_MAX: usize = 64;
const OUTLIER_ROUNDS: usize = 16;

/// Where in a history a time lies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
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
    pub place: Place,
    /// What the operator should know about the clock.
    pub warning: Option<String>,
}

/// The entries after `from` up to `mark.index`: a batch, or a whole segment that was not read.
#[derive(Clone, Copy, Debug)]
struct Item {
    from: u64,
    mark: Mark,
    is_base: bool,
    /// Its position in the timeline.
    segment: Option<usize>,
    is_unread: bool,
}

/// The earliest and the latest time of an item.
type Interval = (u64, u64);

/// The bases and segments that cover the history, without overlaps.
fn items(history: &History) -> Vec<Item> {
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
                items.push(Item { from: mark.index, mark, is_base: true, segment: None, is_unread: false });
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
            items.push(Item { from: reach, mark, is_base: !is_unread, segment: Some(position), is_unread });
            reach = index;
        }
    }
    add_bases(&mut items, reach, u64::MAX);
    items
}

/// Finds `time_us` in `history`. `read` returns the marks of a segment, or `None` if it is corrupt or missing.
pub(crate) fn locate<E>(
    history: &History,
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
pub(crate) fn corrected(history: &History) -> impl Fn(u64, u64) -> u64 + use<> {
    let doubts = Doubts::new(history, &items(history));
    move |index, time_us| doubts.corrected(index, time_us, false)
}

/// The latest time at which each base can have been taken.
pub(crate) fn base_times(history: &History) -> Vec<u64> {
    let doubts = Doubts::new(history, &items(history));
    history
        .timeline
        .bases
        .iter()
        .map(|base| doubts.interval(base.at.link.index, base.at.time_us, true, 0).1)
        .collect()
}

/// The last time at which the archive is known to have been written or complete.
pub(crate) fn last_seen(history: &History) -> u64 {
    let items = items(history);
    let doubts = Doubts::new(history, &items);
    let Some(last) = items.last() else { return 0 };
    let beats = history.notes.heartbeats().filter(|beat| beat.at.index >= last.mark.index);
    let beats = beats.map(|beat| doubts.corrected(beat.at.index, beat.time_us, true));
    beats.fold(doubts.corrected(last.mark.index, last.mark.time_us, last.is_base), u64::max)
}

struct Search<'a> {
    history: &'a History,
    items: &'a [Item],
    doubts: Doubts,
    times: Vec<Interval>,
    has_outlier: bool,
    time_us: u64,
    /// The first item that certainly follows the time, or the number of items.
    later: usize,
    /// The last item before that one that certainly precedes the time.
    earlier: Option<usize>,
}

impl<'a> Search<'a> {
    fn new(history: &'a History, items: &'a [Item], time_us: u64) -> Self {
        let doubts = Doubts::new(history, items);
        let dated = |item: &Item| {
            let (low, high) = doubts.interval(item.mark.index, item.mark.time_us, item.is_base, time_us);
            (if item.mark.is_late { 0 } else { low }, high)
        };
        let mut times: Vec<_> = items.iter().map(dated).collect();
        // Without one stretch of outliers, its neighbour may be plainly right.
        let has_outlier = (0..OUTLIER_ROUNDS).take_while(|_| doubt::undate_outliers(&mut times)).count() > 0;
        let later = times.iter().position(|(low, _)| *low > time_us).unwrap_or(times.len());
        let earlier = times[..later].iter().rposition(|(_, high)| *high <= time_us);
        Self { history, items, doubts, times, has_outlier, time_us, later, earlier }
    }

    /// The last item that precedes the time although an earlier one follows it: the clocks showed that time twice.
    fn contradiction(&self) -> Option<usize> {
        let mut highest = 0;
        let contradicts = |position: &usize| {
            let (low, high) = self.times[*position];
            highest = highest.max(low);
            high <= self.time_us && high.saturating_add(TOLERANCE_US) < highest
        };
        (self.later..self.items.len()).filter(contradicts).last()
    }

    /// A segment whose marks may change the result.
    fn unread(&self) -> Option<usize> {
        if self.times.iter().all(|(_, high)| high.saturating_sub(self.time_us) > 0) && self.is_far_before() {
            return None;
        }
        let own = self.items.get(self.later).and_then(|item| item.segment);
        let next = (self.later..self.items.len()).find(|position| self.items[*position].segment != own);
        let falls = (self.later + 1..self.items.len()).filter(|position| {
            let high = self.times[*position].1;
            high > self.time_us && high.saturating_add(TOLERANCE_US) < self.times[position - 1].1
        });
        let around =
            [self.earlier.map(|it| it + 1), Some(self.later), next, self.contradiction().map(|it| it + 1)];
        around
            .into_iter()
            .flatten()
            .chain(falls)
            .find(|it| self.items.get(*it).is_some_and(|it| it.is_unread))
    }

    /// Whether the first item rules the time out, and no clock went back after it.
    fn is_far_before(&self) -> bool {
        let first = self.times.first().map_or(u64::MAX, |(_, high)| *high);
        first.saturating_sub(TOLERANCE_US) > self.time_us
            && self.times.iter().all(|(_, high)| high.saturating_add(TOLERANCE_US) >= first)
    }

    /// The lowest index from `low` on of which a heartbeat says that nothing followed it until the time.
    fn quiet_at(&self, low: u64) -> Option<u64> {
        let holds = |beat: &crate::note::Heartbeat| {
            let earliest = self.doubts.interval(beat.at.index, beat.time_us, true, self.time_us).0;
            let next = self.items.partition_point(|item| item.mark.index <= beat.at.index);
            let is_in_order =
                self.times.get(next).is_none_or(|next| earliest <= next.1.saturating_add(TOLERANCE_US));
            beat.at.index >= low && earliest >= self.time_us && is_in_order
        };
        self.history.notes.heartbeats().filter(holds).map(|beat| beat.at.index).min()
    }

    fn bound(&self, index: u64) -> Bound {
        let known = &self.items[..self.items.partition_point(|item| item.mark.index <= index)];
        let revision = known.iter().map(|item| item.mark.revision).max().unwrap_or(0);
        Bound { index, revision }
    }

    fn result(&self) -> Dated {
        let outlier = self
            .has_outlier
            .then(|| "some changes in this archive have impossible times, which were ignored".into());
        Dated { place: self.place(), warning: self.doubts.warning(self.time_us).or(outlier) }
    }

    fn place(&self) -> Place {
        let twice =
            self.contradiction().map(|it| self.items[it].mark.index).max(self.doubts.repeated(self.time_us));
        let Some(earlier) = self.earlier else {
            let first = self.items.first().map_or(0, |item| item.mark.index);
            let may_precede = |item: &Item| {
                self.doubts.interval(item.mark.index, item.mark.time_us, item.is_base, self.time_us).0
                    <= self.time_us
            };
            let possible = self.items.iter().take(1).filter(|item| may_precede(item)).map(|_| {
                self.items.get(self.later).or(self.items.last()).map_or(first, |item| item.mark.index)
            });
            return match possible.chain(twice).max() {
                Some(high) => Place::Between(Bound { index: first, revision: 0 }, self.bound(high)),
                None => Place::Before,
            };
        };
        let low = self.items[earlier].mark.index;
        let is_exact = self.times[earlier].1 == self.time_us;
        let next = self.items.get(self.later).map(|item| item.from);
        match [next, self.quiet_at(low), is_exact.then_some(low)].into_iter().flatten().min() {
            Some(high) => Place::Between(self.bound(low), self.bound(high.max(twice.unwrap_or(0)))),
            None if earlier + 1 < self.items.len() => {
                Place::Between(self.bound(low), self.bound(self.history.timeline.end().link.index))
            }
            None => Place::After(last_seen(self.history)),
        }
    }
}
