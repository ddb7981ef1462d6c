use super::faults::FAULTS;
use super::features::Drawn;
use super::{Summary, run};
use crate::sweep::{assert_occurred, ci_sweep};

fn check(seed: u64) -> Summary {
    run(seed, None).unwrap_or_else(|failed| panic!("{failed}\nagain: {}", failed.replay()))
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
