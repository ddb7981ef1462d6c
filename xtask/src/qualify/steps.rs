//! What a release must pass besides `cargo xtask ci`.

/// One suite.
pub struct Step {
    pub name: &'static str,
    /// It is stopped and fails after this long. Each limit is a multiple of the usual time on two CPUs, builds included.
    pub limit_seconds: u64,
    /// Shell commands that run in the repository's root, until one fails. `$SEED` is derived from the commit.
    pub commands: &'static [&'static str],
}

const fn step(name: &'static str, limit_minutes: u64, commands: &'static [&'static str]) -> Step {
    Step { name, limit_seconds: 60 * limit_minutes, commands }
}

/// Ordered by the build that they need: the test build, that of `./build`, the fuzzer's, and the release build.
/// `.github/workflows/qualify.yml` shards them.
pub const STEPS: &[Step] = &[
    step("bench", 45, &["cargo xtask ci --only bench"]),
    step("docs", 30, &["cargo xtask ci --only doc", "cargo xtask book"]),
    step("patroni", 45, &["cargo xtask patroni"]),
    step("apps", 60, &["cargo xtask apps"]),
    step("site-losses", 90, &["cargo xtask site-losses"]),
    step("switchovers", 45, &["cargo xtask switchovers"]),
    step("restores", 60, &["cargo xtask restores --seed $SEED"]),
    step("releases", 90, &["cargo xtask releases"]),
    step("upgrade", 60, &["cargo xtask upgrade"]),
    step("bit-flips", 90, &["cargo xtask bit-flips --seed $SEED"]),
    step("client-matrix", 45, &["cargo xtask client-matrix"]),
    step("robustness", 120, &["cargo xtask robustness"]),
    step("suites", 180, &["cargo xtask suites"]),
    step("soak", 90, &["cargo xtask soak"]),
    step("chart", 120, &["cargo xtask chart"]),
    step("sim", 170, &["cargo xtask sim-all --seed $SEED --minutes 10", "cargo xtask oracle --seed $SEED"]),
    step("model", 75, &["cargo xtask model --mutants", "cargo xtask model --long"]),
    step("mutants", 180, &["cargo xtask mutants"]),
    step("build", 45, &["tests/install/build.sh ."]),
    step("leader-losses", 75, &["cargo xtask leader-losses"]),
    step("mixes", 180, &["cargo xtask mixes --seed $SEED --go-on-failure"]),
    step(
        "footprint",
        180,
        &["cargo xtask footprint --seed $SEED", "cargo xtask footprint --seed $SEED --count 3 --scale 10"],
    ),
    step("runbooks", 120, &["cargo xtask runbooks --seed $SEED"]),
    step("fuzz", 120, &["cargo xtask ci --only fuzz", "cargo xtask fuzz --seconds 60"]),
    step("packages", 120, &["cargo xtask dist --test"]),
    step("kubernetes", 120, &["cargo xtask kubernetes", "cargo xtask kubernetes --standby"]),
    step("cargo-install", 150, &["tests/install/library.sh .", "tests/install/cargo.sh ."]),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Arguments, process};
    use clap::Parser;

    #[test]
    fn every_command_exists() {
        for command in STEPS.iter().flat_map(|step| step.commands) {
            match command.replace("$SEED", "1").strip_prefix("cargo ") {
                Some(task) => assert!(Arguments::try_parse_from(task.split(' ')).is_ok(), "{command}"),
                None => assert!(process::root().join(command.trim_end_matches(" .")).is_file(), "{command}"),
            }
        }
    }

    #[test]
    fn the_manual_lists_every_step() {
        let page = std::fs::read_to_string(process::root().join("docs/guarantees.md")).unwrap();
        let (_, table) = page.split_once("## What a release is tested with").unwrap();
        for Step { name, .. } in STEPS {
            assert!(table.contains(&format!("`{name}`")), "{name}");
        }
    }

    #[test]
    fn the_nightly_workflow_runs_every_step_once() {
        let workflow =
            std::fs::read_to_string(process::root().join(".github/workflows/qualify.yml")).unwrap();
        let shards = workflow.lines().filter_map(|line| line.trim().strip_prefix("- steps: "));
        let mut sharded: Vec<_> = shards.flat_map(|shard| shard.split(' ')).collect();
        let mut all: Vec<_> = STEPS.iter().map(|step| step.name).collect();
        sharded.sort_unstable();
        all.sort_unstable();
        assert_eq!(sharded, all);
    }
}
