//! A second process that kills a job if this one dies. `PR_SET_PDEATHSIG` would reach only the command, and not its children.

use super::{children, with_descendants};
use rustix::process::{Pid, Signal, kill_process};
use std::ffi::OsStr;
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

/// The line that tells the watchdog to exit and leave the job alone.
const DISMISSAL: &str = "dismissed";

/// Dropping it dismisses the watchdog.
#[derive(Debug)]
pub struct Watchdog(Child);

impl Watchdog {
    /// With this first argument, the program must call [`Watchdog::run`] with the second.
    pub const ARGUMENT: &str = "--watch-over-job";

    /// Starts this program again as a watchdog. Call it before [`super::Job::spawn`]. `variable` is an entry of the job's
    /// environment, as `NAME=value`, that no other process has. It identifies the processes that lose their parent.
    ///
    /// # Errors
    /// /proc is not that of this PID namespace, or the process cannot be started.
    pub fn spawn(variable: &[u8]) -> io::Result<Self> {
        children().ok_or_else(|| io::Error::other("/proc is not mounted"))?;
        let mut command = Command::new("/proc/self/exe");
        // With another name and process group, it survives `pkill NAME` and a signal to the group.
        command.arg0("watchdog").process_group(0).arg(Self::ARGUMENT).arg(OsStr::from_bytes(variable));
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().map(Self)
    }

    /// Names the command of `job`, which may clear its environment.
    pub fn watch(&mut self, job: &super::Job) {
        self.tell(job.command.as_raw_pid());
    }

    fn tell(&mut self, line: impl std::fmt::Display) {
        // This fails only if the watchdog was killed.
        let _ = self.0.stdin.as_mut().map(|pipe| pipe.write_all(format!("{line}\n").as_bytes()));
    }

    /// The watchdog's process: waits for the end of its standard input, and then kills the job unless it was dismissed.
    pub fn run(variable: &[u8]) {
        let mut told = String::new();
        if io::stdin().read_to_string(&mut told).is_err() || told.lines().any(|line| line == DISMISSAL) {
            return;
        }
        let command = told.trim().parse().ok().filter(|pid| *pid > 0).and_then(Pid::from_raw);
        // All are stopped first, because the children of a killed process can no longer be traced to it.
        let mut stopped = Vec::new();
        while let Some(all) = children() {
            let is_root = |pid: &Pid| Some(*pid) == command || has_variable(*pid, variable);
            let roots = all.values().flatten().copied().filter(is_root).collect();
            let count = stopped.len();
            for pid in with_descendants(roots, all) {
                if !stopped.contains(&pid) && kill_process(pid, Signal::STOP).is_ok() {
                    stopped.push(pid);
                }
            }
            if stopped.len() == count {
                break;
            }
        }
        for pid in stopped {
            let _has_exited = kill_process(pid, Signal::KILL);
        }
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.tell(DISMISSAL);
        }
        // The job's waiter may reap it first.
        let _ = self.0.wait();
    }
}

fn has_variable(pid: Pid, variable: &[u8]) -> bool {
    let environment = std::fs::read(format!("/proc/{}/environ", pid.as_raw_pid())).unwrap_or_default();
    variable.contains(&b'=') && environment.split(|byte| *byte == 0).any(|entry| entry == variable)
}
