//! How far the time of a mark can be trusted.

use super::{Interval, Item};
use crate::clock::{Correction, TOLERANCE_US};
use crate::history::History;

/// A clock that ran this long before it was stepped is believed, with a warning.
const LONG_US: u64 = 3600 * 1_000_000;
/// Members notice one step of their clocks within this time: each may wait for its probes of the others.
const SAME_STEP_US: u64 = 5_000_000;
/// Times are outliers only if they are off by this multiple of the gap between their neighbours.
const OUTLIER_FACTOR: u64 = 10;

/// The corrections of one history.
pub(super) struct Doubts {
    all: Vec<Correction>,
    /// The index and time of the first state, if the cluster had no other timeline before.
    birth: Option<(u64, u64)>,
}

/// A state may be dated long after its last entry.
fn applies(it: &Correction, index: u64, time_us: u64, is_state: bool) -> bool {
    (it.after < index || is_state) && index <= it.last && (it.from_us..=it.to_us).contains(&time_us)
}

impl Doubts {
    /// Settles a doubtful correction if only one of its readings fits what was archived before and after.
    pub fn new(history: &History, items: &[Item]) -> Self {
        let mut all: Vec<_> = history.notes.corrections().collect();
        let newest = all.clone();
        all.retain(|it| {
            !newest
                .iter()
                .any(|new| (new.from_us, new.to_us) == (it.from_us, it.to_us) && new.serial > it.serial)
        });
        let birth = items
            .first()
            .map(|item| (item.mark.index, item.mark.time_us))
            .filter(|_| history.notes.parents().next().is_none());
        let mut doubts = Self { all, birth };
        for position in 0..doubts.all.len() {
            let it = doubts.all[position];
            // A later clock that continues the old setting outvotes the step.
            let mut later =
                items.iter().filter(|item| item.mark.index > it.last).map(|item| item.mark.time_us);
            let refuting = it.to_us..it.to_us.saturating_add_signed(it.shift_us).saturating_sub(TOLERANCE_US);
            let is_corrected = |time_us: &u64| {
                doubts
                    .all
                    .iter()
                    .any(|other| other.is_certain && (other.from_us..=other.to_us).contains(time_us))
            };
            // So does another member whose clock was stepped at the same moment, and then set back.
            let was_undone = |other: &Correction| {
                other.is_certain && other.shift_us == 0 && other.to_us.abs_diff(it.to_us) <= SAME_STEP_US
            };
            if !it.is_certain
                && (doubts.all.iter().any(was_undone)
                    || later.any(|time_us| refuting.contains(&time_us) && !is_corrected(&time_us)))
            {
                doubts.all[position] = Correction { shift_us: 0, is_certain: true, ..it };
                continue;
            }
            let before = items[..items.partition_point(|item| item.mark.index <= it.after)]
                .iter()
                .rfind(|item| !applies(&it, item.mark.index, item.mark.time_us, item.is_state));
            let Some(Item { mark, is_state, .. }) = before.filter(|_| !it.is_certain) else { continue };
            let previous_us =
                doubts.corrected(mark.index, mark.time_us, *is_state).saturating_sub(TOLERANCE_US);
            doubts.all[position].is_certain =
                it.to_us < previous_us && previous_us <= it.to_us.saturating_add_signed(it.shift_us);
        }
        doubts
    }

    fn find(&self, index: u64, time_us: u64, is_state: bool) -> Option<&Correction> {
        self.all.iter().find(|it| applies(it, index, time_us, is_state))
    }

    pub fn corrected(&self, index: u64, time_us: u64, is_state: bool) -> u64 {
        let certain = self.find(index, time_us, is_state).filter(|it| it.is_certain);
        time_us.saturating_add_signed(certain.map_or(0, |it| it.shift_us))
    }

    /// The earliest and the latest time of a mark, in a search for `target_us`. A state may be from either side of a
    /// step back.
    pub fn interval(&self, index: u64, time_us: u64, is_state: bool, target_us: u64) -> Interval {
        let readings = self.all.iter().filter(|it| applies(it, index, time_us, is_state)).map(|it| {
            let shifted_us = time_us.saturating_add_signed(it.shift_us);
            if it.is_certain {
                (shifted_us, shifted_us)
            } else if self.is_believed(it, target_us) {
                (time_us, time_us)
            } else {
                (time_us.min(shifted_us), time_us.max(shifted_us))
            }
        });
        readings.reduce(|a, b| (a.0.min(b.0), a.1.max(b.1))).unwrap_or((time_us, time_us))
    }

    /// The lowest and the highest last entry before a step back that leaves `target_us` on either side of it. Either the clock showed that time
    /// twice, or the member restarted around it, perhaps with the old setting, before the new one had made up for the step.
    /// `found` is the last entry that seems to precede the time, with its own.
    pub fn step_back(&self, target_us: u64, found: (u64, u64), has_restart: bool) -> Option<(u64, u64)> {
        let is_open = |it: &&Correction| {
            let is_repeated =
                self.is_believed(it, target_us) && it.to_us.saturating_add_signed(it.shift_us) <= target_us;
            let may_be_undone =
                has_restart && it.last < found.0 && found.1 < it.to_us && it.to_us <= target_us;
            !it.is_certain && it.after < it.last && it.shift_us < 0 && (is_repeated || may_be_undone)
        };
        let steps = self.all.iter().filter(is_open).map(|it| it.last);
        steps.clone().min().zip(steps.max())
    }

    pub fn warning(&self, target_us: u64) -> Option<String> {
        let seconds = self.all.iter().find(|it| self.is_believed(it, target_us))?.shift_us / 1_000_000;
        Some(format!(
            "the clock that dated these changes was later stepped by {seconds:+} s; the restore goes by what it showed before"
        ))
    }

    /// Whether a clock that was later stepped showed `target_us`, and is taken at its word.
    fn is_believed(&self, it: &Correction, target_us: u64) -> bool {
        let shows = |shift_us: i64| {
            (it.from_us.saturating_add_signed(shift_us)..=it.to_us.saturating_add_signed(shift_us))
                .contains(&target_us)
        };
        // A clock that was behind showed times at which the cluster really had older states, unless it did not exist.
        let is_only_reading = !shows(it.shift_us)
            && (it.shift_us < 0
                || self.birth.is_some_and(|(index, time_us)| {
                    it.after <= index && time_us >= it.from_us && time_us <= it.to_us
                }));
        !it.is_certain
            && it.after < it.last
            && shows(0)
            && (is_only_reading || it.to_us.saturating_sub(it.from_us) >= LONG_US)
    }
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
