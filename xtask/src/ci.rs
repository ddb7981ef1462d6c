//! The steps of `cargo xtask check` and `cargo xtask ci`, with the cheapest failures first.

use crate::artifacts::Artifacts;
use crate::prerequisites::{CLIPPY, CXX, RUSTFMT, Tool};
use crate::steps::{self, Stage, Step};
use crate::{
    chart, codegen, compare, dist, footprint, fuzz, go_lint, interop, model, oracle, process, runbooks,
    script_lint, sim, tally, tidy, tools,
};
use anyhow::{Context, bail, ensure};
use std::collections::BTreeSet;
use std::process::Command;
use std::sync::OnceLock;

const FMT: Step =
    Step { name: "fmt", run: || cargo_with(&RUSTFMT, "the format check", &["fmt", "--all", "--check"]) };
const TIDY: Step = Step { name: "tidy", run: tidy::run };
const SCRIPTS: Step = Step { name: "scripts", run: script_lint::run };
const CHART: Step = Step { name: "chart", run: chart::ci };
const GO: Step = Step { name: "go", run: go_lint::run };
const LINT: Step = Step { name: "clippy", run: clippy };
const COMPILE: Step = Step { name: "compile", run: || test_programs().map(drop) };
/// `check` runs the simulator's program, and its tests would compile that crate a second time.
const COMPILE_SHORT: Step =
    Step { name: "compile-short", run: || process::run(tests().args(["--no-run", "--exclude=sim"])) };
const CODEGEN: Step = Step { name: "codegen", run: codegen::check };
const TEST: Step = Step { name: "test", run: unit_tests };
const E2E: Step = Step { name: "e2e", run: end_to_end_tests };
const DOC: Step = Step { name: "doc", run: doc };

const CHECK: &[Stage<'_>] = &[
    Stage { foreground: &[FMT, TIDY, LINT, COMPILE_SHORT, CODEGEN], background: &[SCRIPTS, CHART, GO] },
    Stage {
        foreground: &[TEST, E2E, Step { name: "interop-short", run: interop::short }],
        background: &[Step { name: "sim-short", run: sim::short }],
    },
];

/// A background step that holds cargo's lock would block the foreground, so those come after the simulator.
const CI: &[Stage<'_>] = &[
    Stage {
        foreground: &[FMT, TIDY, SCRIPTS, CHART, LINT, COMPILE, CODEGEN, TEST],
        background: &[GO, Step { name: "tools", run: tools::run }],
    },
    Stage {
        foreground: &[
            Step { name: "doctest", run: doc_tests },
            E2E,
            Step { name: "programs", run: || interop::programs().map(drop) },
            Step { name: "interop", run: interop::ci },
            Step { name: "footprint", run: footprint::ci },
            Step { name: "runbooks", run: runbooks::ci },
        ],
        background: &[
            Step { name: "sim", run: simulator_tests },
            Step { name: "oracle", run: oracle::ci },
            Step { name: "model", run: model::ci },
        ],
    },
];

/// These run only by name. `cargo xtask qualify` has them, or a longer form.
const ON_REQUEST: &[Step] = &[
    DOC,
    Step { name: "interop-long", run: interop::long },
    Step { name: "bench", run: compare::ci },
    Step { name: "fuzz", run: fuzz::ci },
    Step { name: "build", run: dist::ci },
];

/// What a contributor runs before a commit.
///
/// # Errors
/// As [`steps::run`].
pub fn check() -> anyhow::Result<()> {
    steps::run(CHECK)
}

/// Runs the steps of CI, or those that `only` names, one after the other.
///
/// # Errors
/// If there is no such step.
pub fn run(only: &[String]) -> anyhow::Result<()> {
    if only.is_empty() {
        return steps::run(CI);
    }
    let chosen = only.iter().map(|name| find(name)).collect::<anyhow::Result<Vec<_>>>()?;
    steps::run(&[Stage { foreground: &chosen, background: &[] }])
}

fn find(name: &str) -> anyhow::Result<Step> {
    let all = || CI.iter().chain(CHECK).flat_map(Stage::steps).chain(ON_REQUEST);
    let Some(step) = all().find(|step| step.name == name) else {
        let names: BTreeSet<_> = all().map(|step| step.name).collect();
        bail!("no step {name:?}; steps: {}", Vec::from_iter(names).join(", "));
    };
    Ok(*step)
}

fn cargo_with(tool: &Tool, check: &str, arguments: &[&str]) -> anyhow::Result<()> {
    if tool.allows(check)? { process::run(&mut process::cargo(arguments)) } else { Ok(()) }
}

fn clippy() -> anyhow::Result<()> {
    let mut arguments = vec!["clippy", "--profile=ci", "--workspace", "--all-targets"];
    arguments.extend(CXX.allows("linting the fuzz targets")?.then_some(fuzz::FEATURE));
    arguments.extend(["--", "-Dwarnings"]);
    cargo_with(&CLIPPY, "linting", &arguments)
}

/// With `-p`, cargo would compile the dependencies again, with other features.
fn tests() -> Command {
    process::test_build("test")
}

/// Builds all tests, once.
fn test_programs() -> anyhow::Result<&'static Artifacts> {
    static BUILT: OnceLock<Artifacts> = OnceLock::new();
    if let Some(artifacts) = BUILT.get() {
        return Ok(artifacts);
    }
    let artifacts = Artifacts::build(tests().arg("--no-run"))?;
    Ok(BUILT.get_or_init(|| artifacts))
}

/// All tests but those of the packages that have a step of their own.
fn unit_tests() -> anyhow::Result<()> {
    let mut command = tests();
    command.args(["--tests", "--exclude=interop", "--exclude=e2e", "--exclude=sim"]);
    tally::run_tests(command.args((!process::is_ci()).then_some("--no-fail-fast")))
}

fn end_to_end_tests() -> anyhow::Result<()> {
    // `unit_tests` leaves these packages out, so a further test program there would never run.
    for (directory, programs) in [("tests/e2e/tests", 0), ("tests/interop/tests", 1), ("sim/tests", 0)] {
        let found = std::fs::read_dir(process::root().join(directory)).map_or(0, Iterator::count);
        ensure!(
            found == programs,
            "no step runs the new tests in {directory}; make them a module of the existing ones"
        );
    }
    // Some also run with Go's programs.
    tools::go_programs()?;
    let bin = interop::build_programs()?;
    tally::run_tests(interop::side_by_side(tests().arg("--test=e2e").env("OXETCD_BIN", bin)))
}

/// `--doc` overrides `doctest = false`, and would build these libraries only to find no example in them.
fn doc_tests() -> anyhow::Result<()> {
    tally::run_tests(tests().args(["--doc", "--exclude=sim", "--exclude=fuzz"]))
}

fn simulator_tests() -> anyhow::Result<()> {
    let program = test_programs()?.tests("sim").next().context("cargo built no tests of the simulator")?;
    tally::run_tests(Command::new(program).current_dir(process::root().join("sim")))
}

fn doc() -> anyhow::Result<()> {
    let mut command = process::cargo(&["doc", "--profile=ci", "--workspace", "--no-deps"]);
    process::run(command.env("RUSTDOCFLAGS", "-Dwarnings"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_workflow_runs_every_step() {
        let workflow = std::fs::read_to_string(process::root().join(".github/workflows/ci.yml")).unwrap();
        let jobs = workflow.lines().filter_map(|line| line.trim().strip_prefix("steps: "));
        let listed: BTreeSet<_> = jobs.flat_map(|steps| steps.split(',')).collect();
        let all: BTreeSet<_> = CI.iter().flat_map(Stage::steps).chain([&DOC]).map(|step| step.name).collect();
        assert_eq!(listed, all);
    }
}
