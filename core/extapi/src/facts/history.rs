//! A counter that remembers when it last grew, so that one reading tells whether it is still rising.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// Nothing older is reported. gRPC clients retry at least every two minutes.
pub(super) const MEMORY_SECONDS: u64 = 300;
const MOMENTS_MAX: usize = 16;
/// The least time without an event after which its cause counts as gone.
const QUIET_SECONDS_MIN: u64 = 10;

/// Counts events. Times are whole seconds on a monotonic clock.
#[derive(Clone, Debug, Default)]
pub struct Counter {
    total: u64,
    /// The last seconds that had events, newest first, each with its count.
    moments: VecDeque<(u64, u64)>,
}

/// A reading of a [`Counter`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct History {
    /// All events.
    pub total: u64,
    /// The last seconds that had events, newest first: the age of each, and its count.
    pub moments: Vec<(u64, u64)>,
}

impl Counter {
    /// Returns whether these are the first events of this second.
    pub fn add(&mut self, now: u64, count: u64) -> bool {
        self.total += count;
        if let Some((_, sum)) = self.moments.front_mut().filter(|(at, _)| *at >= now) {
            *sum += count;
            return false;
        }
        self.moments.truncate(MOMENTS_MAX - 1);
        self.moments.push_front((now, count));
        true
    }

    /// The events until `now`.
    pub fn history(&self, now: u64) -> History {
        let aged = self.moments.iter().map(|(at, count)| (now.saturating_sub(*at), *count));
        History { total: self.total, moments: aged.filter(|(age, _)| *age <= MEMORY_SECONDS).collect() }
    }

    pub(super) fn is_recent(&self, now: u64) -> bool {
        self.moments.front().is_some_and(|(at, _)| now.saturating_sub(*at) <= MEMORY_SECONDS)
    }
}

impl History {
    /// Adds the events of `other`, which was read at the same time.
    pub fn merge(&mut self, other: &Self) {
        let mut moments = BTreeMap::<u64, u64>::new();
        for (age, count) in self.moments.iter().chain(&other.moments) {
            moments.entry(*age).and_modify(|sum| *sum = sum.saturating_add(*count)).or_insert(*count);
        }
        *self =
            Self { total: self.total.saturating_add(other.total), moments: moments.into_iter().collect() };
    }

    /// The events of [`History::moments`].
    pub fn count(&self) -> u64 {
        self.moments.iter().fold(0, |sum, (_, count)| sum.saturating_add(*count))
    }

    /// The seconds that those cover.
    pub fn span(&self) -> u64 {
        self.moments.last().map_or(0, |(age, _)| age.saturating_add(1))
    }

    /// The seconds since the last event.
    pub fn age(&self) -> u64 {
        self.moments.first().map_or(u64::MAX, |(age, _)| *age)
    }

    /// The longest of the last three pauses between events, in seconds.
    pub fn pause(&self) -> u64 {
        self.pauses()[2]
    }

    /// The last three, shortest first. A missing one is 0.
    fn pauses(&self) -> [u64; 3] {
        let mut all = self.moments.array_windows().map(|[new, old]| old.0.saturating_sub(new.0));
        let mut pauses = std::array::from_fn(|_| all.next().unwrap_or(0));
        pauses.sort_unstable();
        pauses
    }

    /// Whether there were at least `count_min` events, and no pause since then shows that they have ended: one of 10 s, and
    /// twice as long as the usual one. One long pause does not make that usual.
    pub fn is_rising(&self, count_min: u64) -> bool {
        self.count() >= count_min && self.age() <= self.pauses()[1].saturating_mul(2).max(QUIET_SECONDS_MIN)
    }

    /// Whether events came in at least `seconds_min` different seconds, and the next is not overdue.
    pub fn recurs(&self, seconds_min: usize) -> bool {
        self.moments.len() >= seconds_min && self.age() <= self.pause().saturating_mul(2).saturating_add(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(seconds: impl IntoIterator<Item = u64>, now: u64) -> History {
        let mut counter = Counter::default();
        seconds.into_iter().for_each(|at| _ = counter.add(at, 1));
        counter.history(now)
    }

    #[test]
    fn a_burst_stops_rising_after_ten_seconds_and_a_slow_retry_after_two_of_its_pauses() {
        assert_eq!([15, 16].map(|now| history([5; 9], now).is_rising(3)), [true, false]);
        assert_eq!([240, 241].map(|now| history([0, 60, 120], now).is_rising(3)), [true, false]);
        assert!(!history([5, 5], 5).is_rising(3));
    }

    #[test]
    fn an_old_event_does_not_keep_a_later_flood_rising() {
        assert!(!history([0].into_iter().chain(200..205), 215).is_rising(3));
        assert!(!history([0, 0, 0, 40, 40, 40], 51).is_rising(3));
    }

    #[test]
    fn a_burst_does_not_recur_and_a_periodic_event_does_until_it_is_overdue() {
        assert!(!history([5; 9], 5).recurs(3));
        assert_eq!([21, 22].map(|now| history([0, 5, 10], now).recurs(3)), [true, false]);
    }

    #[test]
    fn only_the_total_outlasts_the_memory() {
        let flood = history(0..1000, 999);
        assert_eq!((flood.total, flood.count(), flood.span()), (1000, 16, 16));
        assert_eq!(history([0], MEMORY_SECONDS + 1), History { total: 1, moments: Vec::new() });
    }
}
