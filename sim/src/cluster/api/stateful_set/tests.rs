use super::{Bug, run};
use crate::sweep::{assert_occurred, sweep};

const SEEDS: u64 = 32;
const SITUATIONS: [&str; 26] = [
    "APIs that deny",
    "Pending pods",
    "SIGKILLs",
    "acknowledged puts",
    "clusters founded",
    "crashes",
    "empty pods that join",
    "flaky APIs",
    "forced deletions",
    "joins with a removed member's volume",
    "joins with an empty volume",
    "lossy networks",
    "partitions",
    "plain scale-downs",
    "plain scale-downs with a restart",
    "pods added by the leader",
    "pods promoted by the leader",
    "removals by the operator",
    "removals reported by a member that runs on",
    "removals reported by a stopping member",
    "runs with an outsider",
    "short grace periods",
    "shortages after a scale through 0",
    "silent APIs",
    "slow APIs",
    "slow runs",
];

#[test]
fn the_voters_come_to_equal_the_pods_and_no_write_is_lost() {
    assert_occurred(&sweep("--stateful-set", 1..=SEEDS, |seed| run(seed, None)), SITUATIONS);
}

#[test]
fn the_same_seed_is_the_same_run() {
    assert_eq!(run(2, None).unwrap(), run(2, None).unwrap());
}

#[test]
fn planted_bugs_are_found_by_their_symptom() {
    for &bug in Bug::ALL {
        let symptom = match bug {
            Bug::SkipsPreparation => "a scale-down loses the quorum",
            Bug::CachedStatefulSet => "although the API server had",
            Bug::UnreadableMeansOne => "although the StatefulSet is unreadable",
            Bug::ReadHangs => "does not stop",
            Bug::AsksOnlyListed => "has data",
            Bug::IgnoresSilentPods => "founds a second cluster",
        };
        // These seeds are clean without the bug, as the first test shows.
        let is_found = (1..=SEEDS).any(|seed| run(seed, Some(bug)).is_err_and(|what| what.contains(symptom)));
        assert!(is_found, "{bug:?}");
    }
}

/// The leader of two voters is removed while the network drops messages.
#[test]
fn the_last_voter_learns_that_its_leader_was_removed() {
    assert!(run(1_492_523_085, None).unwrap().contains_key("removals by the operator"));
}

/// It is killed 50 ms after the removal, before the next periodic backend commit.
#[test]
fn the_last_voter_remembers_the_removal_of_the_other() {
    let counts = run(1_492_523_134, None).unwrap();
    assert!(counts.contains_key("removals by the operator") && counts.contains_key("SIGKILLs"));
}
