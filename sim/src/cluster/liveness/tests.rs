use super::*;
use crate::sweep::{assert_occurred, sweep};

const SEEDS: u64 = 120;

#[test]
fn members_serve_wherever_plain_raft_does() {
    let total = sweep("--liveness", 1..=SEEDS, run);
    let faults = [
        "all disks slow",
        "a slow leader",
        "a slow member",
        "a member down",
        "the leader down",
        "a broken link",
    ];
    let outcomes = ["runs in which plain Raft keeps its leader", "runs with an election"];
    assert_occurred(
        &total,
        faults.into_iter().chain(outcomes).chain(["slow-disk transfers", "priority transfers"]),
    );
    assert!(total["runs in which plain Raft serves nobody"] < SEEDS / 2, "{total:?}");
}

/// All fsyncs take 2.3 s and one voter is cut off from the leader. One follower stores an entry an fsync before the others.
#[test]
fn equally_slow_disks_keep_their_leader() {
    assert!(run(2_351_644_464).unwrap().contains_key("all disks slow"));
}

#[test]
fn safeguards_that_act_without_evidence_are_found() {
    // Each by the fault that it makes worse. These seeds are clean without the bug, as the first test shows.
    for (bug, fault) in
        [(Bug::SlowLeaderGivesUp, "Some(2300000000)"), (Bug::PriorityIgnoresLinks, "cut are {(")]
    {
        let mut found = (1..=SEEDS).filter_map(|seed| run_with(seed, Some(bug)).err());
        let is_found = found.any(|what| what.contains("plain Raft serves") && what.contains(fault));
        assert!(is_found, "{bug:?} is not found");
    }
}
