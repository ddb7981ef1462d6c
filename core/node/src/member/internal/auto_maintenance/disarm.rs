//! When a member disarms its own NOSPACE alarm.

use super::Usage;
use crate::member::internal::alarms::RETRY_INTERVAL;
use std::time::Duration;
use stdx::Instant;

/// How long the headroom must last: buffered writes reach the file meanwhile.
const HOLD_TIME: Duration = Duration::from_millis(500);
const HOLD_MAX: Duration = Duration::from_mins(5);

/// An alarm that keeps returning, as for a request larger than the headroom, is held twice as long each time.
#[derive(Debug, Default)]
pub(super) struct DisarmSchedule {
    has_headroom_since: Option<Instant>,
    proposed_at: Option<Instant>,
    /// Recent proposals, with no defragmentation in between.
    attempts: u32,
}

impl DisarmSchedule {
    pub fn is_due(&mut self, usage: &Usage, now: Instant) -> bool {
        if self.proposed_at.is_some_and(|at| now >= at + 2 * HOLD_MAX) {
            (self.proposed_at, self.attempts) = (None, 0);
        }
        if !usage.has_own_alarm || !usage.has_headroom() {
            self.has_headroom_since = None;
            return false;
        }
        let hold = match self.attempts {
            0 => HOLD_TIME,
            attempts => (RETRY_INTERVAL * (1 << (attempts - 1).min(16))).min(HOLD_MAX),
        };
        now >= *self.has_headroom_since.get_or_insert(now) + hold
    }

    pub fn proposed(&mut self, now: Instant) {
        *self = Self { has_headroom_since: None, proposed_at: Some(now), attempts: self.attempts + 1 };
    }

    pub fn space_was_freed(&mut self) {
        self.attempts = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds of an hour at which an alarm that always returns is disarmed.
    fn disarmed_at(size: u64, quota: u64) -> Vec<u32> {
        let usage = Usage { size, quota, has_own_alarm: true, ..Usage::default() };
        let mut schedule = DisarmSchedule::default();
        let mut check = |now| schedule.is_due(&usage, now).then(|| schedule.proposed(now)).is_some();
        (0..3600).filter(|second| check(Instant::ZERO + Duration::from_secs(u64::from(*second)))).collect()
    }

    #[test]
    fn it_takes_a_tenth_of_a_small_quota_or_64_mib() {
        for (size, quota) in [(900, 1000), (1984 << 20, 2 << 30)] {
            assert_eq!(disarmed_at(size, quota)[0], 1);
            assert!(disarmed_at(size + 1, quota).is_empty());
        }
        assert_eq!(disarmed_at(1 << 40, u64::MAX)[0], 1);
    }

    #[test]
    fn an_alarm_that_returns_is_held_ever_longer() {
        let pauses: Vec<u32> = disarmed_at(0, 1000).windows(2).map(|pair| pair[1] - pair[0]).collect();
        assert!(pauses.is_sorted() && pauses[0] == 3 && pauses.last() == Some(&301), "{pauses:?}");
    }
}
