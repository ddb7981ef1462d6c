//! Builds what `bench` measures, and starts it.

use crate::prerequisites::GO;
use crate::{conda, dist, kubernetes, process, runbooks, tools};
use anyhow::ensure;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Scenarios that together use every part of the instrument.
const CI_SCENARIOS: &str =
    "start,put,objects,get-tls,mixed,watch,watch-beside,keep-alive,ranges,keys,upkeep,overload,sustained";

/// Measures oxetcd as `cargo xtask dist` compiles it, or the programs in `OXETCD_BIN`, and Go etcd in turn, and updates docs/benchmarks.md with its data file and plots.
/// `arguments` are those of `bench compare`.
///
/// With `--short`, and for help, the programs of the tests are taken and nothing is written.
///
/// # Errors
/// When a build fails, or a measurement does.
pub fn run(arguments: &[String]) -> anyhow::Result<()> {
    let has = |flag: &str| arguments.iter().any(|argument| argument == flag);
    let is_smoke_test = has("--short") || asks_for_help(arguments);
    let (build, theirs) = match (is_smoke_test, has("--last-release")) {
        (true, _) => (Build::Test, tools::etcd()?),
        (false, true) => (Build::WithoutPgo, Some(runbooks::last_release_optimized()?.join("etcd"))),
        (false, false) => (Build::Release, tools::etcd()?),
    };
    ensure!(theirs.is_some() || is_smoke_test, "install Go, which builds the etcd to compare with");
    let (bench, ours) = build.bench_and_server()?;
    let mut command =
        command(&bench, "compare", &[("--ours", &ours), ("--theirs", theirs.as_ref().unwrap_or(&ours))]);
    if is_smoke_test || has("--no-write") || has("--last-release") {
        // Apart from the results that `--report` publishes.
        command.args(["--results", "target/tmp/bench-results"]);
    } else {
        command.args(["--write", "docs/benchmarks.md"]);
    }
    run_with_tools(command, arguments, build)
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
    let (bench, server) = Build::Release.bench_and_server()?;
    run_with_tools(command(&bench, "profile", &[("--program", &server)]), arguments, Build::Release)
}

#[derive(Clone, Copy)]
enum Build {
    Test,
    Release,
    /// As `cargo install` builds it, which any release can be.
    WithoutPgo,
}

impl Build {
    /// Builds programs and returns their directory.
    fn run(self, programs: &[&str]) -> anyhow::Result<PathBuf> {
        if let Build::Test = self {
            return process::build(&programs.iter().flat_map(|name| ["--bin", name]).collect::<Vec<_>>());
        }
        let (bench, shipped): (Vec<&str>, Vec<_>) = programs.iter().partition(|name| **name == "bench");
        match self {
            _ if shipped.is_empty() => {}
            Build::WithoutPgo => {
                let mut build = Command::new(process::root().join("build"));
                process::run(build.arg("--release").env("BINDIR", dist::host_directory()))?;
            }
            _ => dist::compile_programs()?,
        }
        if !bench.is_empty() {
            dist::compile_bench()?;
        }
        Ok(dist::host_directory())
    }

    fn bench_and_server(self) -> anyhow::Result<(PathBuf, PathBuf)> {
        let given = given("etcd")?;
        let built = self.run(if given.is_some() { &["bench"] } else { &["etcd", "bench"] })?;
        Ok((built.join("bench"), given.unwrap_or_else(|| built.join("etcd"))))
    }
}

/// `program` in `OXETCD_BIN`, if that is set.
fn given(program: &str) -> anyhow::Result<Option<PathBuf>> {
    let Some(bin) = std::env::var_os("OXETCD_BIN") else { return Ok(None) };
    let path = std::path::absolute(bin)?.join(program);
    ensure!(path.is_file(), "{} does not exist; check OXETCD_BIN", path.display());
    Ok(Some(path))
}

fn asks_for_help(arguments: &[String]) -> bool {
    arguments.iter().any(|argument| matches!(argument.as_str(), "--help" | "-h"))
}

/// Asks `bench` which helper programs its scenarios need, provides those, and runs it.
fn run_with_tools(mut bench: Command, arguments: &[String], build: Build) -> anyhow::Result<()> {
    if asks_for_help(arguments) {
        return process::run(bench.args(arguments));
    }
    let mut query = Command::new(bench.get_program());
    for name in process::output(query.args(bench.get_args()).arg("--list-tools").args(arguments))?.lines() {
        eprintln!("bench: preparing {name}");
        let path = match name {
            // `bench` finds each in the directory of its server, and etcdutl too.
            "etcdctl" => {
                // Without Go the smoke test compares oxetcd with itself.
                if GO.is_fit() {
                    tools::go_reference("etcdctl-3.7")?;
                }
                if given(name)?.is_none() {
                    build.run(&[name, "etcdutl"])?;
                }
                continue;
            }
            "kubeadm" => conda::program(name, kubernetes::PACKAGE)?,
            _ => tools::go_program(name)?,
        };
        bench.arg(format!("--tool={name}={}", path.display()));
    }
    process::run(bench.args(arguments))
}

/// The command with programs to measure. What it prints has no paths of this machine, as far as that can be.
fn command(bench: &Path, task: &str, measured: &[(&str, &PathBuf)]) -> Command {
    let root = process::root();
    let mut command = Command::new(bench);
    command.current_dir(&root).stdin(Stdio::null()).args([task, "--dir", "target/tmp/bench"]);
    for (flag, path) in measured {
        command.arg(flag).arg(path.strip_prefix(&root).unwrap_or(path));
    }
    command
}
