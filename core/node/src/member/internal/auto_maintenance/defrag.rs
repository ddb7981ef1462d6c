//! When a defragmentation is worth its I/O.
//!
//! Writes reuse free pages, so a *routine* one goes only after those that the writes until the next compaction will not
//! need. The quota counts free pages too, so close to it an *urgent* one takes what it can get.

use super::{MINUTE, SECOND, Usage};
use std::time::Duration;
use stdx::Instant;

const HOUR: Duration = Duration::from_hours(1);
/// How long the reuse of free pages is measured.
const OBSERVATION: Duration = Duration::from_secs(10);
/// The time between compactions until two were seen: that of Kubernetes and of revision mode.
const COMPACTION_INTERVAL: Duration = Duration::from_mins(5);
/// A routine defragmentation must free this much, or an eighth of a small quota.
const ROUTINE_BYTES: u64 = 32 << 20;
/// Any file has some free pages.
const GAIN_BYTES_MIN: u64 = 64 << 10;
/// A member's turn allows for a copy at 50 MB/s.
const TURN_NS_PER_BYTE: u64 = 20;

/// The bytes in use since enough became reclaimable.
#[derive(Clone, Copy, Debug)]
struct Observation {
    since: Instant,
    low: u64,
    high: u64,
}

#[derive(Debug, Default)]
pub(super) struct DefragSchedule {
    /// Revisions were deleted since the last defragmentation.
    has_deleted: bool,
    /// One has failed, and nothing was deleted since.
    has_failed: bool,
    compacted_at: Option<Instant>,
    compaction_interval: Option<Duration>,
    observation: Option<Observation>,
    /// Since when one is wanted; the members' turns count from there.
    wanted_since: Option<Instant>,
    started_at: Option<Instant>,
    /// When the last one ended, and the size that it left.
    last: Option<(Instant, u64)>,
    not_before: Instant,
    backoff: Duration,
    routine_not_before: Instant,
    routine_pause: Duration,
}

impl DefragSchedule {
    pub fn new(was_compacted: bool) -> Self {
        Self { has_deleted: was_compacted, ..Self::default() }
    }

    pub fn deleted(&mut self, revisions: usize) {
        self.has_deleted |= revisions > 0;
        self.has_failed &= revisions == 0;
    }

    pub fn compacted(&mut self, now: Instant) {
        self.compaction_interval = self.compacted_at.replace(now).map(|before| (now - before).min(HOUR));
    }

    pub fn is_due(&mut self, usage: &Usage, now: Instant) -> bool {
        if !self.has_enough_to_gain(usage, now) {
            (self.observation, self.wanted_since) = (None, None);
            return false;
        }
        if self.wanted_since.is_none() && (is_urgent(usage) || self.will_stay_free(usage, now)) {
            self.wanted_since = Some(now);
        }
        let turn = match (is_urgent(usage), usage.are_writes_blocked) {
            // Taking turns would only prolong the outage.
            (true, true) => Duration::ZERO,
            (true, false) => SECOND / 5 + Duration::from_nanos(usage.in_use * TURN_NS_PER_BYTE),
            (false, _) => 3 * SECOND + Duration::from_nanos(usage.in_use * TURN_NS_PER_BYTE),
        };
        let not_before =
            self.not_before.max(if is_urgent(usage) { Instant::ZERO } else { self.routine_not_before });
        self.wanted_since.is_some_and(|since| now >= since.max(not_before) + usage.rank * turn)
    }

    fn has_enough_to_gain(&self, usage: &Usage, now: Instant) -> bool {
        // Deletes also leave pages half empty, which count as in use. Only a copy shows how much that is.
        if usage.are_writes_blocked && !usage.has_headroom() && self.has_deleted {
            return true;
        }
        // The copy has free pages of its own, and so would the next.
        let is_unchanged = |(at, size)| now < at + HOUR && usage.size < size + gain_min(usage);
        usage.size - usage.in_use >= gain_min(usage)
            && (self.has_deleted || !self.last.is_some_and(is_unchanged))
    }

    /// Whether an observation ends now, and enough would be free after a compaction interval at its rate of growth.
    fn will_stay_free(&mut self, usage: &Usage, now: Instant) -> bool {
        let in_use = usage.in_use;
        let seen = self.observation.get_or_insert(Observation { since: now, low: in_use, high: in_use });
        (seen.low, seen.high) = (seen.low.min(in_use), seen.high.max(in_use));
        let Some(seen) = self.observation.take_if(|seen| now >= seen.since + OBSERVATION) else {
            return false;
        };
        let interval = self.compaction_interval.unwrap_or(COMPACTION_INTERVAL);
        let growth = (in_use - seen.low) * stdx::nanos(interval).div_ceil(stdx::nanos(now - seen.since));
        usage.size.saturating_sub(seen.high.max(in_use + growth)) >= gain_min(usage)
    }

    /// The copy may be much smaller than the bytes in use, and the disk may make room. But an attempt that fails fills the disk
    /// for other programs, so only an urgent one is made against the estimate, and only once.
    pub fn is_worth_trying(&self, usage: &Usage, free_disk_bytes: u64) -> bool {
        free_disk_bytes >= usage.in_use || is_urgent(usage) && !self.has_failed
    }

    pub fn started(&mut self, usage: &Usage, now: Instant) {
        self.started_at = Some(now);
        if !is_urgent(usage) {
            // Bursts can escape the observation: a file that keeps growing back is left alone for ever longer.
            let is_repeated = now < self.routine_not_before + HOUR;
            self.routine_pause =
                if is_repeated { 2 * self.routine_pause } else { Duration::ZERO }.clamp(MINUTE, 4 * HOUR);
            self.routine_not_before = now + self.routine_pause;
        }
    }

    pub fn succeeded(&mut self, size: u64, now: Instant) {
        // Compactions have waited, and get at least as much time.
        self.not_before = now + self.started_at.take().map_or(Duration::ZERO, |at| now - at);
        self.has_deleted = false;
        self.last = Some((now, size));
        self.backoff = Duration::ZERO;
        (self.observation, self.wanted_since, self.has_failed) = (None, None, false);
    }

    pub fn failed(&mut self, now: Instant) {
        (self.started_at, self.has_failed) = (None, true);
        self.back_off(now, 10 * SECOND, 30 * MINUTE);
    }

    /// Returns the time until the next attempt, which costs nothing while the disk stays full.
    pub fn lacked_room(&mut self, now: Instant) -> Duration {
        self.back_off(now, SECOND, MINUTE);
        self.backoff
    }

    fn back_off(&mut self, now: Instant, min: Duration, max: Duration) {
        self.backoff = (2 * self.backoff).clamp(min, max);
        self.not_before = now + self.backoff;
    }
}

fn is_urgent(usage: &Usage) -> bool {
    usage.has_own_alarm || !usage.has_headroom()
}

/// The bytes that a defragmentation must free.
fn gain_min(usage: &Usage) -> u64 {
    let routine = (usage.size / 3).max(ROUTINE_BYTES.min(usage.quota / 8));
    if is_urgent(usage) || usage.is_nearly_full { usage.quota / 20 } else { routine }.max(GAIN_BYTES_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1 << 20;

    fn usage(size: u64, in_use: u64, quota: u64) -> Usage {
        let is_nearly_full = size * 5 >= quota * 4;
        Usage { size: size * MB, in_use: in_use * MB, quota: quota * MB, is_nearly_full, ..Usage::default() }
    }

    fn alarmed(usage: Usage) -> Usage {
        Usage { has_own_alarm: true, are_writes_blocked: true, ..usage }
    }

    /// The first second within 50 minutes of `from` at which one is due.
    fn due_at(schedule: &mut DefragSchedule, usage: Usage, from: u32) -> Option<u32> {
        (from..from + 3000).find(|second| schedule.is_due(&usage, Instant::ZERO + *second * SECOND))
    }

    #[test]
    fn thresholds_follow_the_quota_and_the_distance_from_it() {
        for (usage, expected) in [
            (usage(900, 500, 2048), Some(10)),
            (usage(900, 700, 2048), None),
            (usage(20, 1, 2048), None),
            (usage(6, 1, 16), Some(10)),
            (usage(1700, 1550, 2048), Some(10)),
            (usage(2000, 1850, 2048), Some(0)),
            (usage(2000, 1990, 2048), None),
            (usage(15, 14, 16), Some(0)),
            (usage(100, 90, 16), Some(0)),
            (alarmed(usage(12, 10, 16)), Some(0)),
            (alarmed(usage(16, 16, 16)), None),
            (Usage { quota: u64::MAX, ..usage(900, 500, 2048) }, Some(10)),
        ] {
            assert_eq!(due_at(&mut DefragSchedule::new(false), usage, 0), expected, "{usage:?}");
        }
    }

    #[test]
    fn pages_that_steady_writes_will_reuse_stay_until_the_writes_end() {
        for (period, quota) in [(3, 2048), (30, 2048), (300, 2048), (3600, 2048), (300, 1200)] {
            let (mut schedule, idle) = (DefragSchedule::new(true), usage(1000, 200, quota));
            schedule.compacted(Instant::ZERO);
            for second in period..20 * period {
                if second % period == 0 {
                    schedule.compacted(Instant::ZERO + second * SECOND);
                }
                let in_use = idle.in_use + 800 * MB * u64::from(second % period + 1) / u64::from(period);
                assert!(
                    !schedule.is_due(&Usage { in_use, ..idle }, Instant::ZERO + second * SECOND),
                    "{second} of {period}"
                );
            }
            assert!(due_at(&mut schedule, idle, 20 * period).is_some());
        }
    }

    #[test]
    fn members_take_turns_unless_writes_are_blocked() {
        let starts = |usage| {
            [0, 1, 2].map(|rank| due_at(&mut DefragSchedule::new(true), Usage { rank, ..usage }, 0).unwrap())
        };
        assert_eq!(starts(usage(1000, 500, 2048)), [10, 24, 37]);
        assert_eq!(starts(usage(2040, 500, 2048)), [0, 11, 22]);
        assert_eq!(starts(alarmed(usage(2048, 500, 2048))), [0, 0, 0]);
    }

    #[test]
    fn a_full_file_is_copied_once_for_each_compaction_that_deletes() {
        for full in [usage(16, 16, 16), usage(16, 15, 16)].map(alarmed) {
            let mut schedule = DefragSchedule::new(true);
            assert_eq!(due_at(&mut schedule, full, 0), Some(0));
            schedule.succeeded(full.size, Instant::ZERO);
            schedule.deleted(0);
            assert_eq!(due_at(&mut schedule, full, 0), None);
            schedule.deleted(1);
            assert_eq!(due_at(&mut schedule, full, 3000), Some(3000));
        }
    }

    #[test]
    fn against_the_estimate_only_an_urgent_one_is_tried_and_once_per_compaction() {
        let (mut schedule, routine) = (DefragSchedule::new(true), usage(900, 500, 2048));
        let urgent = alarmed(routine);
        assert!(
            schedule.is_worth_trying(&routine, 500 * MB) && !schedule.is_worth_trying(&routine, 300 * MB)
        );
        assert!(schedule.is_worth_trying(&urgent, 300 * MB));
        schedule.failed(Instant::ZERO);
        assert!(schedule.is_worth_trying(&urgent, 500 * MB) && !schedule.is_worth_trying(&urgent, 300 * MB));
        schedule.deleted(1);
        assert!(schedule.is_worth_trying(&urgent, 300 * MB));
    }

    #[test]
    fn failures_and_regrowth_double_the_pause() {
        let starts = |usage, end: fn(&mut DefragSchedule, Instant)| {
            let (mut schedule, mut second) = (DefragSchedule::new(true), 0);
            [(); 4].map(|()| {
                second = due_at(&mut schedule, usage, second).unwrap();
                schedule.started(&usage, Instant::ZERO + second * SECOND);
                end(&mut schedule, Instant::ZERO + second * SECOND);
                second
            })
        };
        assert_eq!(starts(alarmed(usage(16, 1, 16)), DefragSchedule::failed), [0, 10, 30, 70]);
        assert_eq!(starts(usage(8, 1, 16), |schedule, now| schedule.succeeded(MB, now)), [10, 70, 190, 430]);
    }
}
