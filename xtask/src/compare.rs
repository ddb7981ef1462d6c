//! Builds what `bench` measures, and starts it.

use crate::{process, tools};
use anyhow::Context;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Scenarios that together use every part of the instrument.
const CI_SCENARIOS: &str = "put,objects,get-tls,mixed,watch,keep-alive,ranges,keys";

/// Measures oxetcd and Go etcd in turn, and updates docs/benchmarks.md with its data file and plots.
/// `arguments` are those of `bench compare`.
///
/// With `--short`, and for help, the programs of the tests are taken and nothing is written.
///
/// # Errors
/// When a build fails, or a measurement does.
pub fn run(arguments: &[String]) -> anyhow::Result<()> {
    let theirs = tools::etcd()?;
    if arguments.iter().any(|argument| matches!(argument.as_str(), "--short" | "--help")) {
        let programs = process::build(&["--bin=etcd", "--bin=bench"])?;
        let ours = programs.join("etcd");
        let mut bench =
            bench(&programs, "compare", &[("--ours", &ours), ("--theirs", theirs.as_ref().unwrap_or(&ours))]);
        return process::run(bench.args(["--results", "target/tmp/bench-results"]).args(arguments));
    }
    let theirs = theirs.context("the other program is written in Go")?;
    let programs = release()?;
    let ours = programs.join("etcd");
    let mut bench = bench(&programs, "compare", &[("--ours", &ours), ("--theirs", &theirs)]);
    process::run(bench.args(["--write", "docs/benchmarks.md"]).args(arguments))
}

/// Shows that all of it works.
///
/// # Errors
/// As [`run`].
pub fn ci() -> anyhow::Result<()> {
    run(&["--short", "--only", CI_SCENARIOS].map(String::from))
}

/// Draws where time and memory of our server go; `arguments` are those of `bench profile`.
///
/// # Errors
/// As [`run`].
pub fn profile(arguments: &[String]) -> anyhow::Result<()> {
    let programs = release()?;
    process::run(bench(&programs, "profile", &[("--program", &programs.join("etcd"))]).args(arguments))
}

/// Builds our server as users get it, and the loader.
fn release() -> anyhow::Result<PathBuf> {
    for package in ["etcd", "bench"] {
        process::run(&mut process::cargo(&["build", "--release", "--locked", "--package", package]))?;
    }
    Ok(process::target().join("release"))
}

/// The command with programs to measure. What it prints has no paths of this machine, as far as that can be.
fn bench(programs: &Path, task: &str, measured: &[(&str, &PathBuf)]) -> Command {
    let root = process::root();
    let mut command = Command::new(programs.join("bench"));
    command.current_dir(&root).stdin(Stdio::null()).args([task, "--dir", "target/tmp/bench"]);
    for (flag, path) in measured {
        command.arg(flag).arg(path.strip_prefix(&root).unwrap_or(path));
    }
    command
}
