//! Which objects are no longer needed. A wrong clock may delay expiry, but must neither stop nor hasten it.

use crate::format::name::BaseName;
use crate::format::note::Note;
use crate::timelines::branches;
use crate::timelines::catalog::Timeline;
use crate::timelines::clock::TOLERANCE_US;
use crate::timelines::dating;
use crate::timelines::timeline_branch::TimelineBranch;
use std::collections::BTreeMap;

/// When each base of a timeline was taken at the latest, on this process's monotonic clock, in microseconds.
#[derive(Clone, Debug, Default)]
pub(crate) struct Births(BTreeMap<BaseName, i64>);

/// The time of a sweep.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Now {
    pub monotonic_us: u64,
    /// The earliest time that the wall clock suggests.
    pub wall_us: u64,
    /// What the wall clock shows.
    pub shown_us: u64,
    /// A longer time between two bases may be a step of a clock, and does not count.
    pub gap_max_us: u64,
}

impl Births {
    /// Learns of new bases. A base is as old as both the wall clock and the gaps between the later bases say, and at
    /// least as old as the time since it was first listed.
    pub fn update(&mut self, history: &TimelineBranch, now: Now) {
        let known = std::mem::take(&mut self.0);
        let (mut next_us, mut summed_us, mut dated_us) = (now.wall_us, 0_u64, 0);
        let mut birth = now.monotonic_us.cast_signed();
        for (base, time_us) in history.timeline.bases.iter().zip(dating::base_times(history)).rev() {
            let gap_us = next_us.saturating_sub(time_us);
            summed_us = summed_us.saturating_add(if gap_us <= now.gap_max_us { gap_us } else { 0 });
            (next_us, dated_us) = (time_us, dated_us.max(now.wall_us.saturating_sub(time_us)));
            let estimate = now.monotonic_us.cast_signed().saturating_sub_unsigned(summed_us.min(dated_us));
            birth = birth.min(known.get(base).copied().unwrap_or(estimate));
            self.0.insert(*base, birth);
        }
    }

    fn age_us(birth: i64, now: Now) -> u64 {
        now.monotonic_us.saturating_add_signed(birth.saturating_neg())
    }

    /// The newest base that is at least `age_us` old.
    pub fn newest_of_age(&self, age_us: u64, now: Now) -> Option<BaseName> {
        self.0.iter().rfind(|(_, birth)| Self::age_us(**birth, now) >= age_us).map(|(base, _)| *base)
    }

    /// The oldest base to keep. If its time is out of order, an older one stays too, for up to another `retention_us`:
    /// only its neighbours show that the time is wrong. A base that may be a clone's never becomes the oldest.
    pub fn kept(&self, history: &TimelineBranch, retention_us: u64, now: Now) -> Option<BaseName> {
        let (bases, times) = (&history.timeline.bases, dating::base_times(history));
        let newest = self.newest_of_age(retention_us, now).filter(|_| retention_us > 0)?;
        let is_in_order = |it: &usize| {
            times[..*it].iter().all(|old| *old <= times[*it].saturating_add(TOLERANCE_US))
                && times[*it..].iter().all(|new| times[*it] <= new.saturating_add(TOLERANCE_US))
        };
        // Where segments overlap, a clone may have written the base, and this cluster's log would not continue it.
        let overlapping = branches::suspects(&history.timeline);
        let is_contested = |it: &usize| {
            let index = bases[*it].at.link.index;
            overlapping.iter().any(|segment| segment.from_index < index && index <= segment.to.link.index)
        };
        let overdue = self.newest_of_age(retention_us.saturating_mul(2), now);
        let may_be_oldest =
            |it: &usize| !is_contested(it) && (is_in_order(it) || Some(bases[*it]) <= overdue);
        (0..bases.partition_point(|base| *base <= newest)).rfind(may_be_oldest).map(|it| bases[it])
    }

    /// Whether `timeline` has lost its oldest known base although no member can have found that expired.
    pub fn lacks_needed(&self, timeline: &Timeline, retention_us: u64, now: Now) -> bool {
        let Some(first) = timeline.bases.first() else { return false };
        let is_young = |birth: &i64| retention_us == 0 || Self::age_us(*birth, now) < retention_us / 2;
        // Another member may have known these bases for longer, so the wall clock must agree.
        let is_recent = retention_us == 0 || now.shown_us.abs_diff(first.at.time_us) < retention_us / 2;
        self.0.keys().next().is_some_and(|oldest| oldest < first)
            && self.0.get(first).is_some_and(is_young)
            && is_recent
    }
}

/// The objects of `history` that no restore from the base at index `kept` on needs, in a safe order of deletion.
pub(crate) fn expired(history: &TimelineBranch, kept: u64) -> [Vec<String>; 3] {
    let (timeline, name) = (&history.timeline, history.name());
    let bases = timeline.bases.iter().filter(|base| base.at.link.index < kept);
    // One that ends at the base may be the end of the log, by which members recognize the timeline.
    let segments = timeline.segments.iter().filter(|segment| segment.to.link.index < kept);
    let is_expired = |note: &&Note| match **note {
        Note::Alive(beat) => {
            let is_repeated = |new: crate::format::note::Heartbeat| {
                (new.at, new.member) == (beat.at, beat.member) && new > beat
            };
            beat.at.index < kept || history.notes.heartbeats().any(is_repeated)
        }
        Note::Clock(correction) => correction.last < kept,
        Note::Key { index, .. } | Note::Stored { index, .. } | Note::Knock(index) => index < kept,
        Note::Stopped(stop) => stop.index < kept,
        _ => kept == u64::MAX,
    };
    [
        bases.map(|base| base.path(name)).collect(),
        segments.map(|segment| segment.path(name)).collect(),
        history.notes.0.iter().filter(is_expired).map(|note| note.path(name)).collect(),
    ]
}
