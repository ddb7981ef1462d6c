//! Runs `tests/interop/go/v3.7/cmd/mixes`: the same clients against oxetcd and Go etcd under a memory limit.

use crate::{process, tools};
use std::path::PathBuf;
use std::process::Command;

/// Which mixes to run, and how.
#[derive(clap::Args)]
pub struct Options {
    /// Seed of the first mix; timing still varies.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Number of mixes, with consecutive seeds.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    count: u64,
    /// Runs Go etcd only on the mixes in which oxetcd failed a request.
    #[arg(long)]
    go_on_failure: bool,
    /// Prints the mixes in full and runs nothing.
    #[arg(long)]
    plan: bool,
}

/// Tests the programs of `./build`, or the `etcd` in `OXETCD_BIN`.
///
/// # Errors
/// When a build fails, or oxetcd is killed in a mix or fails a request in one that Go etcd serves whole.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let Options { seed, count, go_on_failure, plan } = options;
    let mut command = Command::new(tools::go_program("mixes")?);
    command.args([format!("--seed={seed}"), format!("--count={count}")]);
    if *plan {
        return process::run(command.arg("--plan"));
    }
    command.arg("--bin").arg(programs()?);
    command.arg("--go-etcd").arg(tools::go_reference("etcd-3.7")?);
    command.arg("--dir").arg(process::target().join("mixes"));
    process::run(command.args(go_on_failure.then_some("--go-on-failure")))
}

/// The directory `OXETCD_BIN`, or that of the programs of `./build`.
///
/// # Errors
/// When the build fails.
pub fn programs() -> anyhow::Result<PathBuf> {
    if let Some(bin) = std::env::var_os("OXETCD_BIN") {
        return Ok(std::path::absolute(bin)?);
    }
    let bin = process::root().join("target/ci-bin");
    process::run(Command::new(process::root().join("build")).env("BINDIR", &bin))?;
    Ok(bin)
}
