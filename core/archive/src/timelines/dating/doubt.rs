//! How far the time of a mark can be trusted.

use super::{Interval, Item, Kind};
use crate::format::segment::Mark;
use crate::timelines::clock::{Correction, TOLERANCE_US};
use crate::timelines::timeline_branch::TimelineBranch;

/// A clock that ran this long before it was stepped is believed, with a warning.
const LONG_US: u64 = 3600 * 1_000_000;
/// Times are outliers only if they are off by this multiple of the gap between their neighbours.
const OUTLIER_FACTOR: u64 = 10;

/// The corrections of one history.
pub(super) struct Doubts {
    all: Vec<Correction>,
    /// That of the last item, unless its own clock was stepped.
    last: Option<Mark>,
}

/// Whether the clock that `it` corrects may have given this time.
fn applies(it: &Correction, index: u64, time_us: u64, kind: Kind) -> bool {
    let has_begun = match kind {
        Kind::Entries => it.after < index,
        Kind::Heartbeat => it.after <= index,
        Kind::Base => true,
    };
    has_begun && index <= it.last && (it.from_us..=it.to_us).contains(&time_us)
}

impl Doubts {
    /// Settles a doubtful correction if only one of its readings fits what was archived before and after.
    pub fn new(history: &TimelineBranch, items: &[Item]) -> Self {
        let mut all: Vec<_> = history.notes.corrections().collect();
        let newest = all.clone();
        all.retain(|it| {
            !newest
                .iter()
                .any(|new| (new.from_us, new.to_us) == (it.from_us, it.to_us) && new.serial > it.serial)
        });
        let is_shifted = |item: &Item| {
            all.iter()
                .any(|it| it.shift_us != 0 && applies(it, item.mark.index, item.mark.time_us, item.kind))
        };
        let last = items.last().filter(|item| !is_shifted(item)).map(|item| item.mark);
        let mut doubts = Self { all, last };
        for position in 0..doubts.all.len() {
            let it = doubts.all[position];
            // A later clock that continues the old setting outvotes the step, unless it was stepped itself.
            let mut later =
                items.iter().filter(|item| item.mark.index > it.last).map(|item| item.mark.time_us);
            let refuting = it.to_us..it.to_us.saturating_add_signed(it.shift_us).saturating_sub(TOLERANCE_US);
            let is_corrected = |time_us: &u64| {
                doubts.all.iter().any(|other| (other.from_us..=other.to_us).contains(time_us))
            };
            if !it.is_certain && later.any(|time_us| refuting.contains(&time_us) && !is_corrected(&time_us)) {
                doubts.all[position] = Correction { shift_us: 0, is_certain: true, ..it };
                continue;
            }
            let before = items[..items.partition_point(|item| item.mark.index <= it.after)]
                .iter()
                .rfind(|item| !applies(&it, item.mark.index, item.mark.time_us, item.kind));
            let Some(Item { mark, kind, .. }) = before.filter(|_| !it.is_certain) else { continue };
            let previous_us = doubts.corrected(mark.index, mark.time_us, *kind).saturating_sub(TOLERANCE_US);
            doubts.all[position].is_certain =
                it.to_us < previous_us && previous_us <= it.to_us.saturating_add_signed(it.shift_us);
        }
        doubts
    }

    /// Whether the right clock may have given a time to which `it` applies, before or after the wrong one. Entries belong to
    /// one side of a step by their index, but an idle cluster has the same state on both.
    fn may_be_outside(&self, it: &Correction, index: u64, time_us: u64, kind: Kind) -> bool {
        let [began_us, ended_us] = [it.from_us, it.to_us].map(|us| us.saturating_add_signed(it.shift_us));
        let may_be_before = index <= it.after && time_us <= began_us;
        let had_moved_on = self.last.is_some_and(|last| last.index > it.last && last.time_us < time_us);
        let may_be_after = (index == it.last || kind == Kind::Base) && ended_us <= time_us && !had_moved_on;
        kind != Kind::Entries && (may_be_before || may_be_after)
    }

    fn find(&self, index: u64, time_us: u64, kind: Kind) -> Option<&Correction> {
        self.all.iter().find(|it| applies(it, index, time_us, kind))
    }

    /// Whether a clock dated `item` that was stepped later, and either of its settings may be the right one.
    pub fn is_in_doubt(&self, Item { mark, kind, .. }: &Item) -> bool {
        self.find(mark.index, mark.time_us, *kind).is_some_and(|it| !it.is_certain)
    }

    pub fn corrected(&self, index: u64, time_us: u64, kind: Kind) -> u64 {
        let certain = self.find(index, time_us, kind).filter(|it| it.is_certain);
        time_us.saturating_add_signed(certain.map_or(0, |it| it.shift_us))
    }

    /// The earliest and the latest time of a mark, in a search for `target_us`.
    pub fn interval(&self, index: u64, time_us: u64, kind: Kind, target_us: u64) -> Interval {
        let readings = self.all.iter().filter(|it| applies(it, index, time_us, kind)).map(|it| {
            let shifted_us = time_us.saturating_add_signed(it.shift_us);
            if it.is_certain && !self.may_be_outside(it, index, time_us, kind) {
                (shifted_us, shifted_us)
            } else if is_believed(it, target_us) {
                (time_us, time_us)
            } else {
                (time_us.min(shifted_us), time_us.max(shifted_us))
            }
        });
        readings.reduce(|a, b| (a.0.min(b.0), a.1.max(b.1))).unwrap_or((time_us, time_us))
    }

    /// A base has two readings if a wrong clock repeated its time. By either, its state precedes the next entry, which must
    /// not be taken for an outlier because it is earlier than the second reading.
    pub fn narrow_bases(&self, items: &[Item], times: &mut [Interval]) {
        for (position, Item { mark, kind, .. }) in items.iter().enumerate() {
            if *kind == Kind::Base
                && self.find(mark.index, mark.time_us, *kind).is_some_and(|it| it.is_certain)
                && let Some(&(_, next_us)) = times.get(position + 1)
                && (mark.time_us..times[position].1).contains(&next_us)
            {
                times[position].1 = next_us;
            }
        }
    }

    /// The lowest and the highest last entry before a step back that leaves `target_us` on either side of it. Either the clock showed that time
    /// twice, or the member restarted around it, perhaps with the old setting, before the new one had made up for the step.
    /// `found` is the last entry that seems to precede the time, with its own.
    pub fn step_back(&self, target_us: u64, found: (u64, u64), has_restart: bool) -> Option<(u64, u64)> {
        let is_open = |it: &&Correction| {
            let is_repeated =
                is_believed(it, target_us) && it.to_us.saturating_add_signed(it.shift_us) <= target_us;
            let may_be_undone =
                has_restart && it.last < found.0 && found.1 < it.to_us && it.to_us <= target_us;
            !it.is_certain && it.after < it.last && it.shift_us < 0 && (is_repeated || may_be_undone)
        };
        let steps = self.all.iter().filter(is_open).map(|it| it.last);
        steps.clone().min().zip(steps.max())
    }

    pub fn warning(&self, target_us: u64) -> Option<String> {
        let seconds = self.all.iter().find(|it| is_believed(it, target_us))?.shift_us / 1_000_000;
        Some(format!(
            "the clock that dated these changes was later stepped by {seconds:+} s; the restore goes by what it showed before"
        ))
    }
}

/// Whether a clock that was later stepped showed `target_us`, and is taken at its word.
fn is_believed(it: &Correction, target_us: u64) -> bool {
    let shows = |shift_us: i64| {
        (it.from_us.saturating_add_signed(shift_us)..=it.to_us.saturating_add_signed(shift_us))
            .contains(&target_us)
    };
    // A clock that was behind showed times at which the cluster may have had older states, even if the archive has none:
    // retention deletes them, and a backup can begin long after its cluster.
    let is_only_reading = !shows(it.shift_us) && it.shift_us < 0;
    !it.is_certain
        && it.after < it.last
        && shows(0)
        && (is_only_reading || it.to_us.saturating_sub(it.from_us) >= LONG_US)
}

/// Finds times that no correction explains, as from a member that ran with a wrong clock until it was restarted: a stretch
/// that is far off, and that fits between its neighbours. Dates it to between those. Returns whether there was one.
pub(super) fn undate_outliers(times: &mut [Interval]) -> bool {
    let mut has_found = false;
    let is_before = |a_us: u64, b_us: u64| a_us.saturating_add(TOLERANCE_US) < b_us;
    for fall in 1..times.len() {
        let (before_us, after_us) = (times[fall - 1].0, times[fall].1);
        if !is_before(after_us, times[fall - 1].1) || before_us != 0 && !is_before(after_us, before_us) {
            continue;
        }
        let before_us = times[fall - 1].1;
        let ahead =
            times[..fall].iter().rposition(|time| !is_before(after_us, time.1)).map(|it| it + 1..fall);
        let behind =
            times[fall..].iter().position(|time| !is_before(time.1, before_us)).map(|it| fall..fall + it);
        // Only a time that is certain shows that the clock came back.
        let behind =
            behind.filter(|_| times[fall..].iter().any(|time| time.0 != 0 && !is_before(time.0, before_us)));
        let is_outlier = |stretch: &std::ops::Range<usize>| {
            let (left_us, right_us) = (times[stretch.start - 1].1, times[stretch.end].1);
            let highs = || times[stretch.clone()].iter().map(|time| time.1);
            let (first_us, last_us) = (highs().min().unwrap_or(0), highs().max().unwrap_or(0));
            let error_us = first_us.saturating_sub(right_us).max(left_us.saturating_sub(last_us));
            let gap_us = right_us.saturating_sub(left_us).saturating_add(TOLERANCE_US);
            last_us - first_us <= gap_us && gap_us.saturating_mul(OUTLIER_FACTOR) <= error_us
        };
        if let [Some(stretch), None] | [None, Some(stretch)] = [ahead, behind].map(|it| it.filter(is_outlier))
        {
            let right_us = times[stretch.end].1;
            times[stretch].fill((0, right_us));
            has_found = true;
        }
    }
    has_found
}
