use super::faults::FAULTS;
use super::features::Drawn;
use super::{Bug, Summary, run, run_counting};
use crate::sweep::{assert_occurred, sweep};

fn check(seed: u64) -> Summary {
    run(seed, None).unwrap_or_else(|failed| panic!("{failed}\nagain: {}", failed.replay()))
}

#[test]
fn a_backup_resumes_at_once_however_often_the_wal_outruns_it() {
    check(298_099_386);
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

#[test]
fn planted_bugs_are_found_and_replay() {
    for bug in Bug::ALL {
        // These seeds are clean without the bug, as the first test shows.
        let found = (1..=SEEDS).find_map(|seed| run(seed, Some(bug)).err());
        let failed = found.unwrap_or_else(|| panic!("{bug:?} is found"));
        assert_eq!(run(failed.seed, Some(bug)), Err(failed.clone()), "the seed alone replays it");
        let command = format!("cargo xtask sim --cluster --seed {} --plant {}", failed.seed, bug.name());
        assert_eq!(failed.replay(), command);
    }
}

const SEEDS: u64 = 60;

#[test]
fn rot_that_a_boot_from_the_index_file_skips_is_found_later() {
    let later = ["corruptions found by a read", "corruptions found after a boot"];
    let mut runs = (1..=20).map(|seed| super::rot::run(seed).unwrap());
    assert!(runs.any(|counts| later.iter().any(|what| counts.contains_key(what))));
}

/// The member under repair knows of commits that the leader can make only with its acknowledgement.
#[test]
fn one_of_two_members_is_repaired_by_a_leader_that_knows_fewer_commits() {
    super::rot::run(3_090_012).unwrap();
}
