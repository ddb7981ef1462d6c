//! Runs a program within limits, because a mutant may make it loop, block or allocate without end.

use crate::cpu::{self, Usage};
use anyhow::Context;
use std::io::{IsTerminal, Read};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

const POLL: Duration = Duration::from_millis(20);
/// A program that uses no CPU time for this long is blocked.
const IDLE_MAX: Duration = Duration::from_secs(120);
const RESIDENT_BYTES_MAX: u64 = 6 << 30;

/// A finished run.
pub struct Run {
    /// `None` if it was stopped at a limit.
    pub status: Option<ExitStatus>,
    pub cpu_seconds: f64,
    pub stdout: String,
    pub stderr: String,
}

/// Runs `command`, and shows `label` meanwhile.
pub fn run(command: &mut Command, cpu_seconds_max: f64, label: &str) -> anyhow::Result<Run> {
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().with_context(|| format!("cannot start {command:?}"))?;
    let (stdout, stderr) = child.stdout.take().zip(child.stderr.take()).expect("both are piped");
    std::thread::scope(|scope| {
        let readers = [scope.spawn(|| read_all(stdout)), scope.spawn(|| read_all(stderr))];
        let watched = watch(&mut child, cpu_seconds_max, label);
        child.kill()?;
        child.wait()?;
        let (status, cpu_seconds) = watched?;
        let [stdout, stderr] = readers.map(|reader| reader.join().expect("reading does not panic"));
        Ok(Run { status, cpu_seconds, stdout: stdout?, stderr: stderr? })
    })
}

fn read_all(mut pipe: impl Read) -> std::io::Result<String> {
    let mut bytes = Vec::new();
    pipe.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into())
}

/// Returns when the child has exited or reached a limit.
fn watch(child: &mut Child, cpu_seconds_max: f64, label: &str) -> anyhow::Result<(Option<ExitStatus>, f64)> {
    let (mut before, mut busy_at) = (0.0_f64, Instant::now());
    loop {
        std::thread::sleep(POLL);
        // Before `try_wait`, which removes an exited child from /proc.
        let Usage { cpu_seconds, resident_bytes } =
            cpu::usage(child).context("cannot read the CPU time from /proc")?;
        if cpu_seconds.floor() > before.floor() {
            show_progress(&format!("{label}: {cpu_seconds:.0} s"));
        }
        if cpu_seconds > before {
            (before, busy_at) = (cpu_seconds, Instant::now());
        }
        let is_runaway = resident_bytes > RESIDENT_BYTES_MAX || busy_at.elapsed() > IDLE_MAX;
        let status = child.try_wait()?;
        if status.is_some() || cpu_seconds >= cpu_seconds_max || is_runaway {
            return Ok((status, cpu_seconds));
        }
    }
}

/// Replaces the last line of a terminal.
pub fn show_progress(text: &str) {
    if std::io::stderr().is_terminal() {
        eprint!("\r\x1b[K{text}");
    }
}
