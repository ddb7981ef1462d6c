//! Every check and test of the project.
//!
//! Tests of real servers mostly wait, and compilers and the simulator only compute, so the two kinds run side by side.

use crate::artifacts::Artifacts;
use crate::prerequisites::{CLIPPY, CXX, RUSTFMT, Tool};
use crate::{
    chart, codegen, compare, dist, fuzz, go_lint, interop, oracle, process, script_lint, tally, tidy, tools,
};
use anyhow::{bail, ensure};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

/// A part of the run. `name` is what `--only` takes.
struct Step {
    name: &'static str,
    run: fn() -> anyhow::Result<()>,
}

/// The quick checks, and the build that the interop tests wait for.
const FIRST: &[Step] = &[
    Step { name: "fmt", run: || cargo_with(&RUSTFMT, "the format check", &["fmt", "--all", "--check"]) },
    Step { name: "tidy", run: tidy::run },
    Step { name: "scripts", run: script_lint::run },
    Step { name: "chart", run: chart::ci },
    Step { name: "go", run: go_lint::run },
    Step { name: "programs", run: || interop::programs().map(drop) },
    Step { name: "codegen", run: codegen::check },
];

/// Steps with timeouts, which need the CPU when they ask for it.
const WAITING: &[Step] = &[
    Step { name: "interop", run: interop::ci },
    Step { name: "test", run: test },
    Step { name: "bench", run: compare::ci },
    Step { name: "fuzz", run: fuzz::ci },
    Step { name: "build", run: dist::ci },
];

/// Steps that run at the lowest priority. Those that hold cargo's lock come first, because only `interop` does without it.
const COMPUTING: &[Step] = &[
    Step { name: "clippy", run: clippy },
    Step { name: "compile", run: || build_tests().and_then(|_| fuzz::build_for_ci()) },
    Step { name: "doc", run: doc },
    Step { name: "oracle", run: oracle::ci },
    Step { name: "sim", run: sim },
];

/// Runs all steps, or the one that `only` names, and ends with the counts of [`tally::finish`]. With `CI=true` it starts no
/// step after one has failed.
///
/// # Errors
/// If there is no such step.
pub fn run(only: Option<&str>) -> anyhow::Result<()> {
    let (start, has_failed) = (Instant::now(), AtomicBool::new(false));
    if let Some(name) = only {
        let steps = || FIRST.iter().chain(WAITING).chain(COMPUTING);
        let Some(step) = steps().find(|step| step.name == name) else {
            bail!("no step {name:?}; steps: {}", Vec::from_iter(steps().map(|step| step.name)).join(", "));
        };
        run_steps(std::slice::from_ref(step), &has_failed);
        return tally::finish();
    }
    run_steps(FIRST, &has_failed);
    std::thread::scope(|scope| {
        let computing = scope.spawn(|| {
            // On Linux this applies to the calling thread and the processes that it starts.
            if let Err(error) = rustix::process::nice(19) {
                eprintln!("ci: cannot lower the priority of the builds: {error}");
            }
            run_steps(COMPUTING, &has_failed);
            tally::take()
        });
        run_steps(WAITING, &has_failed);
        tally::add(computing.join().expect("a step reports its errors"));
    });
    eprintln!("ci: took {} s", start.elapsed().as_secs());
    tally::finish()
}

fn run_steps(steps: &[Step], has_failed: &AtomicBool) {
    for step in steps {
        if has_failed.load(Ordering::Relaxed) && process::is_ci() {
            return;
        }
        eprintln!("ci: {} ...", step.name);
        let start = Instant::now();
        let is_ok = tally::check(&format!("cargo xtask ci --only {}", step.name), step.run);
        let outcome = if is_ok { "done" } else { "FAILED" };
        eprintln!("ci: {} {outcome} in {} s", step.name, start.elapsed().as_secs());
        has_failed.fetch_or(!is_ok, Ordering::Relaxed);
    }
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

fn tests() -> Command {
    process::cargo(&["test", "--profile=ci", "--workspace", "--exclude=interop"])
}

fn build_tests() -> anyhow::Result<Artifacts> {
    Artifacts::build(tests().arg("--no-run"))
}

fn test() -> anyhow::Result<()> {
    // Some end-to-end tests also run with Go's programs.
    tools::go_programs()?;
    tally::run_tests(tests().arg("--exclude=sim").args((!process::is_ci()).then_some("--no-fail-fast")))
}

/// `cargo test -p sim` would compile all its dependencies again, with other features.
fn sim() -> anyhow::Result<()> {
    let artifacts = build_tests()?;
    ensure!(artifacts.tests("sim").next().is_some(), "cargo built no tests of the simulator");
    for program in artifacts.tests("sim") {
        let mut command = Command::new(program);
        command.current_dir(process::root().join("sim"));
        // The tests of `main.rs` are a program of their own, which may be empty.
        if process::output(Command::new(program).arg("--list"))?.contains(": test") {
            tally::run_tests(&mut command)?;
        }
    }
    Ok(())
}

fn doc() -> anyhow::Result<()> {
    let mut command = process::cargo(&["doc", "--profile=ci", "--workspace", "--no-deps"]);
    process::run(command.env("RUSTDOCFLAGS", "-Dwarnings"))
}
