//! Every check and test of the project, in the order in which a mistake is cheapest to find.

use crate::prerequisites::{CLIPPY, RUSTFMT, Tool};
use crate::{
    codegen, compare, dist, fuzz, go_lint, interop, oracle, process, script_lint, tally, tidy, tools,
};
use anyhow::bail;
use std::time::Instant;

/// A part of the run. `name` is what `--only` takes.
struct Step {
    name: &'static str,
    run: fn() -> anyhow::Result<()>,
}

const STEPS: &[Step] = &[
    Step { name: "fmt", run: || cargo_with(&RUSTFMT, "the format check", &["fmt", "--all", "--check"]) },
    Step { name: "tidy", run: tidy::run },
    Step { name: "scripts", run: script_lint::run },
    Step { name: "codegen", run: codegen::check },
    Step { name: "go", run: go_lint::run },
    Step {
        name: "clippy",
        run: || {
            cargo_with(
                &CLIPPY,
                "linting",
                &["clippy", "--profile=ci", "--workspace", "--all-targets", "--", "-Dwarnings"],
            )
        },
    },
    Step { name: "test", run: test },
    Step { name: "doc", run: doc },
    Step { name: "oracle", run: oracle::ci },
    Step { name: "interop", run: || interop::test(None) },
    Step { name: "bench", run: compare::ci },
    Step { name: "fuzz", run: fuzz::ci },
    Step { name: "build", run: dist::ci },
];

/// Runs all steps, or the one that `only` names, and ends with the counts of [`tally::finish`]. With `CI=true` it stops at the
/// first step that fails.
///
/// # Errors
/// If there is no such step.
pub fn run(only: Option<&str>) -> anyhow::Result<()> {
    let steps: Vec<&Step> = STEPS.iter().filter(|step| only.is_none_or(|name| name == step.name)).collect();
    if steps.is_empty() {
        let names: Vec<&str> = STEPS.iter().map(|step| step.name).collect();
        bail!("no step {:?}; steps: {}", only.unwrap_or_default(), names.join(", "));
    }
    let start = Instant::now();
    // Many tests mostly wait.
    let prebuilds = only.is_none().then(|| (dist::prebuild(), fuzz::prebuild()));
    for step in steps {
        eprintln!("ci: {} ...", step.name);
        let step_start = Instant::now();
        let is_ok = tally::check(&format!("cargo xtask ci --only {}", step.name), step.run);
        let outcome = if is_ok { "done" } else { "FAILED" };
        eprintln!("ci: {} {outcome} in {} s", step.name, step_start.elapsed().as_secs());
        if !is_ok && process::is_ci() {
            break;
        }
    }
    drop(prebuilds);
    eprintln!("ci: took {} s", start.elapsed().as_secs());
    tally::finish()
}

fn cargo_with(tool: &Tool, check: &str, arguments: &[&str]) -> anyhow::Result<()> {
    if tool.allows(check)? { process::run(&mut process::cargo(arguments)) } else { Ok(()) }
}

fn test() -> anyhow::Result<()> {
    // Some end-to-end tests also run with Go's programs.
    tools::go_programs()?;
    let mut command = process::cargo(&["test", "--profile=ci", "--workspace", "--exclude=interop"]);
    tally::run_tests(command.args((!process::is_ci()).then_some("--no-fail-fast")))
}

fn doc() -> anyhow::Result<()> {
    let mut command = process::cargo(&["doc", "--profile=ci", "--workspace", "--no-deps"]);
    process::run(command.env("RUSTDOCFLAGS", "-Dwarnings"))
}
