//! Runs `tests/interop/go/v3.7/cmd/runbooks`: seeded operator actions, after which oxetcd must serve wherever Go etcd does.

use crate::prerequisites::{GO, NETWORKS};
use crate::{mixes, process, tools};
use anyhow::Context;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The commit of the newest release.
pub const LAST_RELEASE: &str = "dcce62d8";

/// Which plans to run, and how.
#[derive(clap::Args)]
pub struct Options {
    /// Seed of the first plan; timing still varies.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Number of plans, with consecutive seeds.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    count: u64,
    /// Seeds that run at once. They mostly wait.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    jobs: u64,
    /// Prints the plans and runs nothing.
    #[arg(long)]
    plan: bool,
}

/// Tests the programs of `./build`, or those in `OXETCD_BIN`.
///
/// # Errors
/// When a build or a seed fails, or the machine cannot create networks.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let Options { seed, count, jobs, plan } = options;
    let mut command = Command::new(tools::go_program("runbooks")?);
    command.args([format!("--seed={seed}"), format!("--count={count}"), format!("--jobs={jobs}")]);
    if *plan {
        return process::run(command.arg("--plan"));
    }
    NETWORKS.require()?;
    for name in ["etcd-3.7", "etcdctl-3.7", "etcdutl-3.7"] {
        tools::go_reference(name)?;
    }
    command.arg("--go-bin").arg(tools::directory().join("bin"));
    command.arg("--previous-bin").arg(last_release()?);
    command.arg("--bin").arg(mixes::programs()?);
    process::run(command.arg("--dir").arg(process::target().join("runbooks/logs")))
}

/// Runs the unit tests of the Go program. A seed would need a build of the last release.
///
/// # Errors
/// When a test fails.
pub fn ci() -> anyhow::Result<()> {
    if !GO.allows("the tests of the runbooks' plans and verdicts")? {
        return Ok(());
    }
    let source = process::root().join("tests/interop/go/v3.7/cmd/runbooks");
    process::run(process::go(&source).args(["test", "-p=2", "."]))
}

/// Builds the programs of the last release once, without optimization, and returns their directory.
///
/// # Errors
/// When the build fails.
pub fn last_release() -> anyhow::Result<PathBuf> {
    let output = process::target().join("runbooks").join(LAST_RELEASE);
    let (bin, partial, target) = (output.join("bin"), output.join("bin.partial"), output.join("target"));
    if bin.exists() {
        return Ok(bin);
    }
    let programs = ["etcd", "etcdctl", "etcdutl"];
    let mut build = process::cargo(&["build", "--locked"]);
    build.current_dir(export(LAST_RELEASE, &output)?);
    build.args(programs.map(|name| format!("--package={name}"))).arg("--target-dir").arg(&target);
    process::run(build.env("CARGO_PROFILE_DEV_DEBUG", "false").env("CARGO_INCREMENTAL", "0"))?;
    std::fs::create_dir_all(&partial)?;
    for name in programs {
        std::fs::copy(target.join("debug").join(name), partial.join(name))?;
    }
    std::fs::rename(partial, &bin)?;
    std::fs::remove_dir_all(target)?;
    Ok(bin)
}

/// Builds the last release as `./build --release` does, once, and returns the directory of its programs.
///
/// # Errors
/// When the build fails.
pub fn last_release_optimized() -> anyhow::Result<PathBuf> {
    let output = process::target().join("runbooks").join(LAST_RELEASE);
    let (bin, target) = (output.join("release-bin"), output.join("release-target"));
    // The last program that it builds.
    if !bin.join("etcdutl").exists() {
        let mut build = Command::new(export(LAST_RELEASE, &output)?.join("build"));
        process::run(build.arg("--release").env("BINDIR", &bin).env("CARGO_TARGET_DIR", &target))?;
        std::fs::remove_dir_all(target)?;
    }
    Ok(bin)
}

/// Writes the files of `commit` below `output`, once, and returns their directory.
fn export(commit: &str, output: &Path) -> anyhow::Result<PathBuf> {
    let (source, partial, archive) =
        (output.join("source"), output.join("partial"), output.join("source.tar"));
    if !source.exists() {
        std::fs::create_dir_all(&partial)?;
        process::run(
            Command::new("git").current_dir(process::root()).args(["archive", commit, "-o"]).arg(&archive),
        )
        .context("a shallow clone lacks the releases: git fetch --unshallow")?;
        process::run(Command::new("tar").current_dir(&partial).arg("-xf").arg(&archive))?;
        std::fs::remove_file(archive)?;
        std::fs::rename(partial, &source)?;
    }
    Ok(source)
}
