//! Runs `tests/interop/go/v3.7/cmd/bitflips`: corruption and false alarms on real processes.

use crate::{process, tools};
use std::process::Command;

/// The size of a run.
#[derive(clap::Args)]
pub struct Options {
    /// Selects members, files and bits; timing still varies.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Bit flips in stopped members.
    #[arg(long, default_value_t = 300)]
    flips: u32,
    /// Kills and alternations with Go etcd and offline tools.
    #[arg(long, default_value_t = 200)]
    restarts: u32,
}

/// Tests the `ci` build, or the programs in `OXETCD_BIN`.
///
/// # Errors
/// When a build or a round fails.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let Options { seed, flips, restarts } = options;
    let bin = match std::env::var_os("OXETCD_BIN") {
        Some(bin) => std::path::absolute(bin)?,
        None => process::build(&process::PROGRAMS)?,
    };
    let mut command = Command::new(tools::go_program("bitflips")?);
    command.arg("--bin").arg(bin);
    command.arg("--go-etcd").arg(tools::go_reference("etcd-3.7")?);
    command.arg("--go-etcdutl").arg(tools::go_reference("etcdutl-3.7")?);
    process::run(command.args([
        format!("--seed={seed}"),
        format!("--flips={flips}"),
        format!("--restarts={restarts}"),
    ]))
}
