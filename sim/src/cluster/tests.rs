use super::faults::FAULTS;
use super::features::Drawn;
use super::{Summary, run, run_counting};
use crate::sweep::{assert_occurred, sweep};

fn check(seed: u64) -> Summary {
    run(seed, None).unwrap_or_else(|failed| panic!("{failed}\nagain: {}", failed.replay()))
}

#[test]
fn clusters_of_many_seeds_keep_their_promises() {
    let mut total = Summary::default();
    let counts = sweep("--cluster", 1..=SEEDS, |seed| {
        let (summary, counts) = run_counting(seed, None).map_err(|failed| failed.to_string())?;
        total.add(&summary);
        Ok(counts)
    });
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
        "slow-disk transfers",
        "transfers resumed",
    ];
    assert_occurred(&counts, Drawn::all_names_but(&[]).chain(FAULTS.map(|fault| fault.name)).chain(effects));
    assert!(total.halts > 0 && total.returned > 0 && total.expiries > 0, "{total}");
    assert!(total.answers > 500 * SEEDS, "{total}");
    assert!(total.crashes > SEEDS && total.recoveries > total.crashes / 2, "{total}");
    assert!(total.leaders > SEEDS && total.changes > SEEDS / 2, "{total}");
    assert!(total.installs > SEEDS / 5 && total.lost > 0 && total.duplicated > 0, "{total}");
}

#[test]
fn the_same_seed_is_the_same_run() {
    for seed in 50..=55 {
        assert_eq!(check(seed), check(seed), "seed {seed}");
    }
}

const SEEDS: u64 = 60;

#[test]
fn rot_that_a_boot_from_the_index_file_skips_is_found_later() {
    let later = ["corruptions found by a read", "corruptions found after a boot"];
    let mut runs = (1..=20).map(|seed| super::rot::run(seed).unwrap());
    assert!(runs.any(|counts| later.iter().any(|what| counts.contains_key(what))));
}
