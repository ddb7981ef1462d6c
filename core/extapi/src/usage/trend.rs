//! A member's figures of the last ten minutes, with which the dashboard's plots begin.

use crate::usage::report::{MemberDetails, Vitals};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use stdx::Instant;

/// The recent figures of the members that sent them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Trends {
    /// What the ages count from, in milliseconds since 1970.
    pub time_ms: u64,
    /// By member ID in hex; oldest first.
    pub members: BTreeMap<String, Vec<Point>>,
}

/// One member at one time. The fields are those of [`Vitals`] and [`MemberDetails`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Point {
    /// An age, because the members' clocks may differ.
    pub age_ms: u64,
    /// Against its own commit index.
    pub lag_entries: u64,
    /// RPCs received.
    pub requests_per_second: f64,
    /// RPCs rejected.
    pub rejected_per_second: f64,
    /// Of the WAL.
    pub fsync_p99_ms: Option<f64>,
    /// Of the memory budget.
    pub memory_used_bytes: u64,
    /// 0 if there is none.
    pub memory_budget_bytes: u64,
    /// Size of the backend file.
    pub db_bytes: u64,
    /// 0 if there is none.
    pub quota_bytes: u64,
    /// Resident memory.
    pub rss_bytes: Option<u64>,
    /// Since it started.
    pub leader_changes: Option<u64>,
}

/// The newest points of one member, each with its time on the member's clock.
#[derive(Debug, Default)]
pub struct Trend(VecDeque<(Instant, Point)>);

impl Trends {
    /// See the fields.
    pub fn new(time_ms: u64, members: BTreeMap<String, Vec<Point>>) -> Self {
        Self { time_ms, members }
    }
}

impl Trend {
    /// Whether it is time for another point.
    pub fn is_due(&self, now: Instant) -> bool {
        self.0.back().is_none_or(|(last_at, _)| now - *last_at >= SPACING_MIN)
    }

    /// Adds a point, and drops those that are too old or too many.
    pub fn record(&mut self, now: Instant, vitals: &Vitals, details: &MemberDetails) {
        while self.0.len() >= POINTS_MAX || self.0.front().is_some_and(|(at, _)| is_old(*at, now)) {
            self.0.pop_front();
        }
        let point = Point {
            age_ms: 0,
            lag_entries: vitals.commit_index.saturating_sub(vitals.applied_index),
            requests_per_second: vitals.requests_per_second,
            rejected_per_second: vitals.rejected_per_second,
            fsync_p99_ms: vitals.fsync_p99_ms,
            memory_used_bytes: vitals.memory_used_bytes,
            memory_budget_bytes: vitals.memory_budget_bytes,
            db_bytes: vitals.db_bytes,
            quota_bytes: vitals.quota_bytes,
            rss_bytes: details.rss_bytes,
            leader_changes: details.leader_changes,
        };
        self.0.push_back((now, point));
    }

    /// Those of the last ten minutes, oldest first.
    pub fn points(&self, now: Instant) -> Vec<Point> {
        let aged =
            |(at, point): &(Instant, Point)| Point { age_ms: (now - *at).as_millis() as u64, ..*point };
        self.0.iter().filter(|(at, _)| !is_old(*at, now)).map(aged).collect()
    }
}

fn is_old(at: Instant, now: Instant) -> bool {
    now - at > LENGTH
}

const LENGTH: Duration = Duration::from_mins(10);
/// Every other tick of a timer of two seconds, whatever its jitter.
const SPACING_MIN: Duration = Duration::from_secs(3);
const POINTS_MAX: usize = (LENGTH.as_secs() / SPACING_MIN.as_secs()) as usize + 1;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ten_minutes_are_kept_and_a_stall_leaves_a_gap() {
        let mut trend = Trend::default();
        for second in (0..=3600).step_by(2) {
            let vitals = Vitals { db_bytes: second, ..Vitals::default() };
            if trend.is_due(Instant::ZERO + Duration::from_secs(second)) {
                trend.record(Instant::ZERO + Duration::from_secs(second), &vitals, &MemberDetails::default());
            }
        }
        let at = |second: u64| -> Vec<_> {
            trend
                .points(Instant::ZERO + Duration::from_secs(second))
                .iter()
                .map(|point| (point.age_ms, point.db_bytes))
                .collect()
        };
        assert_eq!((trend.0.len(), at(3600)[0], at(3600)[150]), (151, (600_000, 3000), (0, 3600)));
        assert_eq!(at(4195), [(599_000, 3596), (595_000, 3600)]);
    }

    #[test]
    fn memory_is_bounded_at_any_rate() {
        let mut trend = Trend::default();
        for now in 0..1000 {
            trend.record(Instant::from_nanos(now), &Vitals::default(), &MemberDetails::default());
        }
        assert_eq!(trend.points(Instant::from_nanos(1000)).len(), POINTS_MAX);
    }
}
