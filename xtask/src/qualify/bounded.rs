//! Runs the commands of a step within its time limit, and ends the processes that they leave.

use super::record::Outcome;
use super::steps::Step;
use crate::{process, table};
use anyhow::Context;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process_group, waitid};
use std::fs::File;
use std::io::IsTerminal;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

/// Writes the output of `step` to `log`, and shows its elapsed time on a terminal.
///
/// # Errors
/// If it cannot be started.
pub fn run(step: &Step, seed: u64, log: &Path) -> anyhow::Result<Outcome> {
    let (file, began) = (File::create(log)?, Instant::now());
    // `timeout` passes SIGTERM on to the whole process group: at the limit, and through setpriv when xtask is interrupted or killed.
    let mut command = process::tool("setpriv");
    command.args(["--pdeathsig=TERM", "timeout", "--kill-after=30", &step.limit_seconds.to_string()]);
    // With a trap, the shell waits for a command that cleans up after the signal.
    command.args([
        "bash",
        "-ec",
        &format!("trap 'exit 143' TERM; PS4='+ at $SECONDS s: '; set -x\n{}", step.commands.join("\n")),
    ]);
    // With CI=true a skipped test is a failure.
    command.current_dir(process::root()).env("CI", "true").env("SEED", seed.to_string());
    command.process_group(0).stdin(Stdio::null()).stderr(file.try_clone()?).stdout(file);
    let mut child = command.spawn().context("cannot start setpriv, which is part of util-linux")?;

    let (group, is_terminal) = (Pid::from_child(&child), std::io::stderr().is_terminal());
    // Until the child is reaped, no other process can get the ID of its group.
    while waitid(WaitId::Pid(group), WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT)?
        .is_none()
    {
        if is_terminal {
            let [elapsed, limit] = [began.elapsed().as_secs(), step.limit_seconds].map(table::minutes);
            eprint!("\r{elapsed} of at most {limit}");
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    if is_terminal {
        eprint!("\r\x1b[K");
    }
    let _none_left = kill_process_group(group, Signal::KILL);
    Ok(if child.wait()?.success() {
        Outcome::Passed
    } else if began.elapsed().as_secs() >= step.limit_seconds {
        Outcome::TimedOut
    } else {
        Outcome::Failed
    })
}
