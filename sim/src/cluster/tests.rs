use super::faults::FAULTS;
use super::features::Drawn;
use super::script::{MS, calm};
use super::{Cluster, SECOND_NS, Summary, run};
use crate::machine::{Delay, Pace};
use crate::sweep::{assert_occurred, ci_sweep};

fn check(seed: u64) -> Summary {
    run(seed).unwrap_or_else(|failed| panic!("{failed}\nagain: {}", failed.replay()))
}

#[test]
fn clusters_of_many_seeds_keep_their_promises() {
    let counts = ci_sweep("--cluster");
    let effects = [
        "ConfChangeAddLearnerNode",
        "ConfChangeAddNode",
        "ConfChangeRemoveNode",
        "ConfChangeUpdateNode",
        "automatic defragmentations",
        "boots from the index file",
        "changes of the prefix rules",
        "comparisons by HashKV",
        "digests adopted",
        "logs kept",
        "priority transfers",
        super::space::RETURNS,
        "scrub passes",
        "slow hashes",
        "snapshots installed unread",
        "slow-disk transfers",
        "transfers resumed",
    ];
    assert_occurred(&counts, Drawn::all_names().chain(FAULTS.map(|fault| fault.name)).chain(effects));
    assert_occurred(&counts, Summary::default().counts().into_iter().map(|(name, _)| name));
    let least = [
        ("responses", 30_000),
        ("terms with a leader", 3000),
        ("aimed faults", 1000),
        ("restarts", 1000),
        ("membership changes", 300),
        ("snapshots installed", 100),
    ];
    assert!(least.iter().all(|(what, least)| counts[what] > *least), "{counts:?}");
}

#[test]
fn the_same_seed_is_the_same_run() {
    for seed in 50..=55 {
        assert_eq!(check(seed), check(seed), "seed {seed}");
    }
}

#[test]
fn no_stalled_wal_turn_outlasts_the_faults() {
    // A turn of 8 s writes for 2 s, and then waits for its fsync.
    for stalled_seconds in [1, 3] {
        let (mut cluster, leader) = calm();
        let follower = (leader + 1) % 3;
        let log_sync = Delay { min_ns: 8 * SECOND_NS, max_ns: 8 * SECOND_NS };
        let pace = Pace { log_sync, ..cluster.pace };
        cluster.machine(follower).set_pace(pace);
        cluster.run_for(stalled_seconds * SECOND_NS).unwrap();
        cluster.clients.have_stopped = true;
        let is_persisted = |cluster: &Cluster| {
            let raft = cluster.nodes[leader].machine.as_ref().unwrap().member().raft();
            raft.progress().iter().all(|peer| peer.matched == raft.status().last.0)
        };
        assert!(!is_persisted(&cluster));

        cluster.end_faults().unwrap();
        cluster.expect(500 * MS, "the WAL is still stalled", is_persisted).unwrap();
    }
}
