use super::*;
use crate::sweep::{assert_occurred, sweep};

/// The lives of `seed`, which must be as they should.
fn check(seed: u64) -> Summary {
    live(seed).unwrap_or_else(|failed| panic!("{failed}\nagain: {}", failed.replay()))
}

#[test]
fn members_of_many_seeds_live_and_lose_nothing() {
    let mut total = Summary::default();
    let counts = sweep("", 1..=SEEDS, |seed| {
        let (lives, counts) = live_counting(seed).map_err(|failed| failed.to_string())?;
        total.lives += lives.lives;
        total.stillborn += lives.stillborn;
        total.halts += lives.halts;
        total.answers += lives.answers;
        Ok(counts)
    });
    assert_occurred(
        &counts,
        [
            "shutdowns",
            "kills",
            "power losses",
            "power losses within a step",
            "I/O errors",
            "ENOSPC errors",
            "full disks",
            "lives with a quota",
        ],
    );
    assert!(total.lives > 4 * SEEDS, "{total:?}");
    assert!(total.stillborn > SEEDS / 2, "recoveries are crashed too: {total:?}");
    assert!(total.halts > SEEDS, "disks fail: {total:?}");
    assert!(total.answers > 100 * SEEDS, "{total:?}");
}

/// The write buffer stays full while flushes and snapshots split it. The machine asserts the bound.
#[test]
fn the_queue_of_commits_stays_short_under_lasting_overload() {
    assert!(check(3_036_720_710).answers > 0);
}

#[test]
fn the_same_seed_lives_the_same_lives() {
    for seed in 1..=10 {
        assert_eq!(check(seed), check(seed));
        assert_ne!(check(seed).digest, check(seed + 1).digest);
    }
}

const SEEDS: u64 = crate::modes::MODES[0].ci_seeds;
