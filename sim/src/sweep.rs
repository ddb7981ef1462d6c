//! A test's run over many seeds. It proves something only about what occurred in them, so each sweep asserts that too.

use crate::cluster::rot::Counts;
use crate::modes::{MODES, Sweep};

/// Runs CI's seeds of the mode with this flag.
pub fn ci_sweep(flag: &str) -> Counts {
    let mode = MODES.iter().find(|mode| mode.flag == flag.trim_start_matches('-')).unwrap();
    sweep(flag, (1..=mode.ci_seeds).chain(mode.further_seeds.iter().copied()), mode.run)
}

/// Runs each seed of `cargo xtask sim FLAG`, and adds up what occurred.
pub fn sweep(
    flag: &str,
    seeds: impl IntoIterator<Item = u64>,
    mut run: impl FnMut(u64) -> Result<Counts, String>,
) -> Counts {
    let mut total = Sweep::default();
    for seed in seeds {
        let counts =
            run(seed).unwrap_or_else(|what| panic!("{what}\nagain: cargo xtask sim {flag} --seed {seed}"));
        total.add(seed, counts);
    }
    total.check().unwrap();
    total.counts
}

#[track_caller]
pub fn assert_occurred(total: &Counts, expected: impl IntoIterator<Item = &'static str>) {
    let missing: Vec<_> =
        expected.into_iter().filter(|what| total.get(what).is_none_or(|count| *count == 0)).collect();
    assert!(missing.is_empty(), "no seed had {missing:?}; make that more likely. They had {total:?}");
}

#[test]
#[should_panic(expected = r#"no seed had ["pauses", "partitions"]"#)]
fn a_sweep_without_one_of_its_faults_fails() {
    let total = sweep("", 1..=2, |_| Ok([("crashes", 1), ("pauses", 0)].into()));
    assert_occurred(&total, ["crashes", "pauses", "partitions"]);
}

#[test]
#[should_panic(expected = "over 2% of the seeds are excused: [1, 2, 3]")]
fn a_sweep_may_excuse_two_seeds_in_a_hundred_and_no_more() {
    for last in [2, 3] {
        sweep("", 1..=100, |seed| {
            Ok(Counts::from_iter((seed <= last).then_some((crate::excuses::ALL[0].name, 1))))
        });
    }
}
