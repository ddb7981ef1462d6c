//! Starts the simulator, optimised and with all assertions.

use crate::{cpu, process};
use anyhow::{Context, ensure};
use std::num::NonZero;
use std::process::Command;

/// The flags of each mode, and its number of seeds in `cargo xtask check`. The first is a single member. A seed of the last two
/// is a workload that fails at each of its disk operations.
const MODES: [(&str, u64); 14] = [
    ("", 50),
    ("--cluster", 100),
    ("--api", 50),
    ("--rot", 50),
    ("--history", 100),
    ("--rejoin", 50),
    ("--emptied", 200),
    ("--liveness", 50),
    ("--backup", 40),
    ("--standby", 50),
    ("--switchover", 8),
    ("--stateful-set", 8),
    ("--crash-points --requests=30", 1),
    ("--faults --requests=30", 1),
];

/// Runs the simulator with `arguments`. Where it fails it has said everything itself, its status becomes ours.
///
/// # Errors
/// When it cannot be started.
pub fn run(arguments: &[String]) -> anyhow::Result<()> {
    let mut command = Command::new(process::build(&["--bin=sim"])?.join("sim"));
    let status = command.args(arguments).status().context("cannot start the simulator")?;
    if !status.success() {
        std::process::exit(status.code().unwrap_or(1));
    }
    Ok(())
}

/// The step of `cargo xtask check`: the first seeds of every mode.
///
/// # Errors
/// As [`run_all`].
pub fn short() -> anyhow::Result<()> {
    run_modes(|count| vec![format!("--count={count}")])
}

/// Runs every mode with `arguments`, as many at once as there are CPUs.
///
/// # Errors
/// The modes that failed, each with its finding.
pub fn run_all(arguments: &[String]) -> anyhow::Result<()> {
    run_modes(|_| arguments.to_vec())
}

fn run_modes(arguments: impl Fn(u64) -> Vec<String>) -> anyhow::Result<()> {
    let (program, mut findings) = (process::build(&["--bin=sim"])?.join("sim"), String::new());
    for modes in MODES.chunks(std::thread::available_parallelism().map_or(1, NonZero::get)) {
        let mut running = Vec::new();
        for (mode, count) in modes {
            let mut command = Command::new(&program);
            command
                .args(mode.split_whitespace())
                .args(arguments(*count))
                .stdout(std::process::Stdio::piped());
            running.push((mode, command.spawn().context("cannot start the simulator")?));
        }
        for (mode, mut child) in running {
            let text = std::io::read_to_string(child.stdout.take().context("its output is piped")?)?;
            let status = cpu::wait(&mut child)?;
            println!("sim {mode}: {}", text.lines().last().unwrap_or_default());
            if !status.success() {
                findings += &format!("\nsim {mode}, {status}: {text}");
            }
        }
    }
    ensure!(findings.is_empty(), "the simulator failed:{findings}");
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_mode_of_the_simulator_is_listed() {
        let flags = include_str!("../../sim/src/main.rs").matches(r#"group = "mode""#).count();
        let sweeps = include_str!("../../sim/src/modes.rs").matches("    mode(").count();
        assert_eq!(super::MODES.len(), sweeps + flags);
    }
}
