//! A member's figures of the last ten minutes, with which the dashboard's plots begin.

use crate::usage::report::{MemberDetails, Vitals};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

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
pub struct Trend(VecDeque<(u64, Point)>);

impl Trends {
    /// See the fields.
    pub fn new(time_ms: u64, members: BTreeMap<String, Vec<Point>>) -> Self {
        Self { time_ms, members }
    }
}

impl Trend {
    /// Whether it is time for another point.
    pub fn is_due(&self, now_ns: u64) -> bool {
        self.0.back().is_none_or(|(last_ns, _)| now_ns.saturating_sub(*last_ns) >= SPACING_MIN_NS)
    }

    /// Adds a point, and drops those that are too old or too many.
    pub fn record(&mut self, now_ns: u64, vitals: &Vitals, details: &MemberDetails) {
        while self.0.len() >= POINTS_MAX || self.0.front().is_some_and(|(at_ns, _)| is_old(*at_ns, now_ns)) {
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
        self.0.push_back((now_ns, point));
    }

    /// Those of the last ten minutes, oldest first.
    pub fn points(&self, now_ns: u64) -> Vec<Point> {
        let aged = |(at_ns, point): &(u64, Point)| Point {
            age_ms: now_ns.saturating_sub(*at_ns) / 1_000_000,
            ..*point
        };
        self.0.iter().filter(|(at_ns, _)| !is_old(*at_ns, now_ns)).map(aged).collect()
    }
}

fn is_old(at_ns: u64, now_ns: u64) -> bool {
    now_ns.saturating_sub(at_ns) > LENGTH_NS
}

const SECOND_NS: u64 = 1_000_000_000;
const LENGTH_NS: u64 = 600 * SECOND_NS;
/// Every other tick of a timer of two seconds, whatever its jitter.
const SPACING_MIN_NS: u64 = 3 * SECOND_NS;
const POINTS_MAX: usize = (LENGTH_NS / SPACING_MIN_NS) as usize + 1;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ten_minutes_are_kept_and_a_stall_leaves_a_gap() {
        let mut trend = Trend::default();
        for second in (0..=3600).step_by(2) {
            let vitals = Vitals { db_bytes: second, ..Vitals::default() };
            if trend.is_due(second * SECOND_NS) {
                trend.record(second * SECOND_NS, &vitals, &MemberDetails::default());
            }
        }
        let at = |second: u64| -> Vec<_> {
            trend.points(second * SECOND_NS).iter().map(|point| (point.age_ms, point.db_bytes)).collect()
        };
        assert_eq!((trend.0.len(), at(3600)[0], at(3600)[150]), (151, (600_000, 3000), (0, 3600)));
        assert_eq!(at(4195), [(599_000, 3596), (595_000, 3600)]);
    }

    #[test]
    fn memory_is_bounded_at_any_rate() {
        let mut trend = Trend::default();
        for now_ns in 0..1000 {
            trend.record(now_ns, &Vitals::default(), &MemberDetails::default());
        }
        assert_eq!(trend.points(1000).len(), POINTS_MAX);
    }
}
