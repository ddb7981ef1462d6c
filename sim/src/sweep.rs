//! A test's run over many seeds. It proves something only about what occurred in them, so each sweep asserts that too.

use crate::cluster::rot::Counts;

/// Runs each seed of `cargo xtask sim FLAG`, and adds up what occurred.
pub fn sweep(
    flag: &str,
    seeds: impl IntoIterator<Item = u64>,
    mut run: impl FnMut(u64) -> Result<Counts, String>,
) -> Counts {
    let mut total = Counts::new();
    for seed in seeds {
        let counts =
            run(seed).unwrap_or_else(|what| panic!("{what}\nagain: cargo xtask sim {flag} --seed {seed}"));
        counts.into_iter().for_each(|(what, count)| *total.entry(what).or_default() += count);
    }
    total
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
