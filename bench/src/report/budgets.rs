//! The ratios to Go etcd that `compare` fails above. docs/internals/performance.md lists them.

use crate::harness::figures::{ANONYMOUS_MIB, CLUSTER_CPU, FIRST_READ, P50, shown};
use crate::report::data::Row;
use crate::report::shapes;

const CPU: &str = "server CPU, us per operation";

/// Scenario, figure, and the highest median ratio. A leading `*` stands for a size, which depends on the flags.
pub(crate) const BUDGETS: &[(&str, &str, f64)] = &[
    ("sustained", "all members: server CPU, s", 0.35),
    ("sustained", "peak anonymous memory, MiB", 0.35),
    ("sustained", "events: p50, ms", 0.5),
    ("sustained", "writes: p99.9, ms", 0.2),
    ("sustained", "events: p99.9, ms", 0.2),
    ("spread-put", CLUSTER_CPU, 0.24),
    ("spread-get", CLUSTER_CPU, 0.30),
    ("put", CPU, 0.7),
    ("get", CPU, 0.7),
    // Of the same server without the audit log.
    ("audit", "saturated: server CPU, us per operation", 1.1),
    ("watch", CPU, 0.5),
    ("keep-alive", CPU, 0.5),
    ("put-three", CPU, 0.5),
    ("spread-steady", CLUSTER_CPU, 0.5),
    ("spread-light", CLUSTER_CPU, 0.42),
    ("spread-steady", P50, 1.0),
    ("spread-light", P50, 1.0),
    ("put", "half load: bytes written per operation", 1.2),
    ("watch-beside", "put to event: p99, ms", 0.1),
    ("idle", crate::scenarios::idle::CPU, 0.3),
    ("consistent-reads", crate::scenarios::kubernetes::IDLE_API_SERVER, 1.1),
    ("start", FIRST_READ, 0.33),
    ("start", ANONYMOUS_MIB, 0.5),
    ("restart", ANONYMOUS_MIB, 0.5),
    ("restart", FIRST_READ, 0.5),
    ("start", "idle context switches per second", 0.2),
    ("ranges", "everything: peak extra memory, MiB", 0.25),
    ("ranges", "count only: time, ms", 0.2),
    ("ranges", "keys only: time, ms", 0.2),
    ("cluster", "SIGKILL of the leader until writes, ms", 0.3),
    ("cluster", "SIGTERM of the leader until writes, ms", 1.0),
    ("cluster", "* MB missed: until the follower serves reads, ms", 0.5),
];

/// The same for figures that a smoke test may be too short to have.
const FULL_RUN_BUDGETS: &[(&str, &str, f64)] = &[
    ("sustained", "cached gets outside maintenance: p99, ms", 1.0),
    ("sustained", "writes while the disk is calm: p99.9, ms", 0.3),
];

/// The same for the CPU time per entry in `bench consensus`.
pub(crate) const RAFT_CPU: f64 = 0.33;

/// The budgets that the scenarios in `rows` miss. A figure that its scenario did not report is a miss, and the only one in a smoke test.
pub(crate) fn misses(rows: &[Row], is_smoke_test: bool) -> Vec<String> {
    let mut misses = Vec::new();
    let more = if is_smoke_test { &[] } else { FULL_RUN_BUDGETS };
    for &(scenario, figure, budget) in BUDGETS.iter().chain(more) {
        let mut measured = rows.iter().filter(|row| row.scenario == scenario).peekable();
        if measured.peek().is_none() {
            continue;
        }
        let is_it = |row: &&Row| {
            figure.strip_prefix('*').map_or(row.figure == figure, |end| row.figure.ends_with(end))
        };
        let Some(row) = measured.find(is_it) else {
            misses.push(format!("{scenario}, {figure}: not measured"));
            continue;
        };
        // There is no ratio if Go's figure is 0.
        let ratio = row.ratio.unwrap_or(if row.oxetcd > 0.0 { f64::INFINITY } else { 0.0 });
        if ratio > budget && !is_smoke_test {
            let baseline = if scenario == "audit" { "the baseline" } else { "Go's" };
            misses.push(format!(
                "{scenario}, {}: {} of {baseline}, above {budget}",
                row.figure,
                shown(ratio)
            ));
        }
    }
    if !is_smoke_test {
        misses.extend(shapes::misses(rows));
    }
    misses
}

/// The costs that have grown since the last release, which is the baseline of `rows`.
pub(crate) fn regressions(rows: &[Row]) -> Vec<String> {
    let is_cost = |row: &&Row| ["server CPU", "bytes written"].iter().any(|cost| row.figure.contains(cost));
    let describe =
        |row: &Row| format!("{}, {}: {} of the last release's", row.scenario, row.figure, row.ratio_text());
    rows.iter().filter(is_cost).filter(|row| row.is_worse()).map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::data::tests::row;

    #[test]
    fn a_ratio_above_its_budget_or_a_missing_figure_is_a_miss() {
        let rows =
            |p50| [row("spread-light", CLUSTER_CPU, [0.4; 3]), row("spread-light", P50, [0.5, p50, 2.0])];
        assert_eq!(misses(&rows(1.0), false), [""; 0]);
        assert_eq!(misses(&rows(1.1), false), ["spread-light, p50, ms: 1.10 of Go's, above 1"]);
        assert_eq!(misses(&rows(1.0)[..1], true), ["spread-light, p50, ms: not measured"]);
    }

    #[test]
    fn a_cost_that_is_higher_in_every_pair_is_a_regression() {
        let found = |figure, ratios| regressions(&[row("put", figure, ratios)]).len();
        assert_eq!(
            [found(CPU, [1.05, 1.2, 1.3]), found(CPU, [0.9, 1.2, 1.3]), found(P50, [2.0; 3])],
            [1, 0, 0]
        );
    }

    #[test]
    fn a_slow_median_event_is_a_miss() {
        let rows = [row("sustained", "events: p50, ms", [0.6; 3])];
        let miss = "sustained, events: p50, ms: 0.60 of Go's, above 0.5".to_owned();
        assert!(misses(&rows, false).contains(&miss));
    }

    #[test]
    fn only_a_smoke_test_may_lack_calm_windows() {
        let rows = [row("sustained", "events: p50, ms", [0.4; 3])];
        let miss = "sustained, writes while the disk is calm: p99.9, ms: not measured".to_owned();
        assert!(misses(&rows, false).contains(&miss));
        assert!(!misses(&rows, true).contains(&miss));
    }
}
