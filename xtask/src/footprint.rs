//! Runs `tests/interop/go/v3.7/cmd/footprint`: oxetcd with the quota, the volume and the memory that Go etcd needed.

use crate::prerequisites::{GO, RESOURCE_LIMITS};
use crate::{mixes, process, tools};
use std::path::Path;
use std::process::Command;

/// Which workloads to run, and how.
#[derive(clap::Args)]
pub struct Options {
    /// Seed of the first workload; timing still varies.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Number of workloads, with consecutive seeds.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    count: u64,
    /// Also runs each workload with so many times the data, and fails if oxetcd grows faster than the data.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    scale: u64,
    /// Seeds that run at once.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    jobs: u64,
    /// Election timeout of both servers, for a busy machine; 0 keeps their default.
    #[arg(long, default_value_t = 0)]
    election_timeout_ms: u64,
    /// Prints the workloads and runs nothing.
    #[arg(long)]
    plan: bool,
}

/// Tests the programs of `./build`, or the `etcd` in `OXETCD_BIN`.
///
/// # Errors
/// When a build or a seed fails, or the machine cannot limit volumes and memory.
pub fn run(options: &Options) -> anyhow::Result<()> {
    if options.plan {
        return process::run(command(options)?.arg("--plan"));
    }
    RESOURCE_LIMITS.require()?;
    compare(options, &mixes::programs()?)
}

/// Runs the unit tests of the Go program. `cargo xtask qualify` runs its seeds.
///
/// # Errors
/// When a build or a test fails.
pub fn ci() -> anyhow::Result<()> {
    if !GO.allows(CHECK)? || !RESOURCE_LIMITS.allows(CHECK)? {
        return Ok(());
    }
    let source = process::root().join("tests/interop/go/v3.7/cmd/footprint");
    process::run(process::go(&source).args(["test", "-p=2", "."]))
}

fn compare(options: &Options, bin: &Path) -> anyhow::Result<()> {
    let mut command = command(options)?;
    command.arg("--bin").arg(bin);
    command.arg("--go-etcd").arg(tools::go_reference("etcd-3.7")?);
    process::run(command.arg("--dir").arg(process::target().join("footprint/logs")))
}

fn command(options: &Options) -> anyhow::Result<Command> {
    let Options { seed, count, scale, jobs, election_timeout_ms, plan: _ } = options;
    let mut command = Command::new(tools::go_program("footprint")?);
    command.args([
        format!("--seed={seed}"),
        format!("--count={count}"),
        format!("--scale={scale}"),
        format!("--jobs={jobs}"),
        format!("--election-timeout={election_timeout_ms}ms"),
    ]);
    Ok(command)
}

const CHECK: &str = "the comparison of space and memory with Go etcd";
