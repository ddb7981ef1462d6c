use super::*;
use crate::sweep::{assert_occurred, sweep};

const SEEDS: u64 = 120;

#[test]
fn members_serve_wherever_plain_raft_does() {
    let total = sweep("--liveness", 1..=SEEDS, run);
    let faults = ["all disks slow", "a slow leader", "a slow member", "a member down", "a broken link"];
    let outcomes = ["runs in which plain Raft keeps its leader", "runs with an election"];
    assert_occurred(
        &total,
        faults.into_iter().chain(outcomes).chain(["slow-disk transfers", "priority transfers"]),
    );
    assert!(total["runs in which plain Raft serves nobody"] < SEEDS / 2, "{total:?}");
}

#[test]
fn safeguards_that_act_without_evidence_are_found() {
    for bug in [Bug::SlowLeaderGivesUp, Bug::PriorityIgnoresLinks] {
        // These seeds are clean without the bug, as the first test shows.
        let found = (1..=SEEDS).filter_map(|seed| run_with(seed, Some(bug)).err());
        assert!(found.into_iter().any(|what| what.contains("plain Raft serves")), "{bug:?} is not found");
    }
}
