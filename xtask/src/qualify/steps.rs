//! What a release must pass besides `cargo xtask ci`.

/// One suite.
pub struct Step {
    pub name: &'static str,
    /// It is stopped and fails after this long. It only ends a hang, and leaves room for the builds on two CPUs.
    pub limit_seconds: u64,
    /// Shell commands that run in the repository's root, until one fails. `$SEED` is derived from the commit.
    pub commands: &'static [&'static str],
}

const fn step(name: &'static str, limit_minutes: u64, commands: &'static [&'static str]) -> Step {
    Step { name, limit_seconds: 60 * limit_minutes, commands }
}

/// The steps that find faults in the product come first, because a fix there repeats the most. `.github/workflows/qualify.yml` shards them.
pub const STEPS: &[Step] = &[
    step("sim", 45, &["cargo xtask sim-all --seed $SEED --minutes 2", "cargo xtask oracle --seed $SEED"]),
    step("model", 45, &["cargo xtask model --mutants", "cargo xtask model --long"]),
    step("mutants", 60, &["cargo xtask mutants"]),
    step("runbooks", 45, &["cargo xtask runbooks --seed $SEED --count 30"]),
    step(
        "backups",
        45,
        &[
            "cargo xtask upgrade",
            "cargo xtask restores --seed $SEED --count 30",
            "cargo xtask site-losses --count 3",
            "cargo xtask switchovers --count 4",
        ],
    ),
    step(
        "faults",
        60,
        &[
            "cargo xtask bit-flips --seed $SEED --flips 100 --restarts 60",
            "cargo xtask leader-losses --losses 9",
            "cargo xtask soak --minutes 6",
            "cargo xtask robustness",
        ],
    ),
    step(
        "clients",
        45,
        &[
            "cargo xtask ci --only interop-long",
            "cargo xtask releases",
            "cargo xtask client-matrix",
            "cargo xtask patroni",
            "cargo xtask apps",
        ],
    ),
    step("suites", 60, &["cargo xtask suites"]),
    step(
        "memory",
        45,
        &[
            "cargo xtask mixes --seed $SEED --count 20 --go-on-failure",
            "cargo xtask footprint --seed $SEED --count 20",
            "cargo xtask footprint --seed $SEED --count 1 --scale 10",
        ],
    ),
    step("fuzz", 45, &["cargo xtask fuzz"]),
    step("chart", 60, &["cargo xtask chart"]),
    step(
        "packages",
        75,
        &["cargo xtask dist --test", "cargo xtask kubernetes", "cargo xtask kubernetes --standby"],
    ),
    step(
        "install",
        60,
        &["tests/install/build.sh .", "tests/install/library.sh .", "tests/install/cargo.sh ."],
    ),
    step("docs", 30, &["cargo xtask ci --only doc,bench", "cargo xtask book"]),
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
    fn the_readme_lists_every_step() {
        let page = std::fs::read_to_string(process::root().join("xtask/README.md")).unwrap();
        let (_, table) = page.split_once("## Qualifying a release").unwrap();
        for Step { name, .. } in STEPS {
            assert!(table.contains(&format!("\n| `{name}` |")), "{name}");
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
