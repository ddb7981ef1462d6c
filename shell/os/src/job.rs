//! A command and every process that it starts.
//!
//! They are found as descendants of this process. A process group would take the command away from its terminal, and would
//! miss programs that make their own, such as `timeout`.

mod watchdog;

pub use watchdog::Watchdog;

use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, set_child_subreaper, wait};
use std::collections::BTreeMap;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus};
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, io};

/// A running command. It reaps every child of this process, so a process has one job at most.
#[derive(Debug)]
pub struct Job {
    command: Pid,
    /// Once set, the command's PID may belong to another process.
    has_exited: AtomicBool,
    /// Children that this process had before, as after `logger & exec etcdctl`.
    bystanders: Vec<Pid>,
}

impl Job {
    /// Starts `command`. Its orphans become children of this process.
    ///
    /// # Errors
    /// What the system reports.
    pub fn spawn(command: &mut Command) -> io::Result<Self> {
        set_child_subreaper(Some(getpid()))?;
        let bystanders =
            children().and_then(|mut all| all.remove(&getpid().as_raw_pid())).unwrap_or_default();
        let command = Pid::from_child(&command.spawn()?);
        Ok(Self { command, has_exited: AtomicBool::new(false), bystanders })
    }

    /// Blocks until the command itself has exited.
    ///
    /// # Errors
    /// What the system reports.
    pub fn wait(&self) -> io::Result<ExitStatus> {
        loop {
            match wait(WaitOptions::empty()) {
                Ok(Some((pid, status))) if pid == self.command => {
                    self.has_exited.store(true, Ordering::SeqCst);
                    return Ok(ExitStatus::from_raw(status.as_raw()));
                }
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Whether a process of the job may still run. True until [`Job::wait`] has returned.
    pub fn is_running(&self) -> bool {
        if !self.has_exited.load(Ordering::SeqCst) {
            return true;
        }
        loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some(_)) | Err(Errno::INTR) => {}
                Ok(None) if self.bystanders.is_empty() => return true,
                Ok(None) => return self.processes().is_none_or(|processes| !processes.is_empty()),
                Err(_) => return false,
            }
        }
    }

    /// Sends SIGTERM to all processes of the job.
    pub fn terminate(&self) {
        self.signal(Signal::TERM);
    }

    /// Sends SIGKILL to them. Repeat it while the job runs: a process may have forked meanwhile.
    pub fn kill(&self) {
        self.signal(Signal::KILL);
    }

    fn signal(&self, signal: Signal) {
        if getpid().is_init() {
            // A container may have no /proc of its own, and all its processes exit with PID 1 anyway.
            return crate::signals::send_to_namespace(signal.as_raw());
        }
        let command = || Vec::from_iter((!self.has_exited.load(Ordering::SeqCst)).then_some(self.command));
        for process in self.processes().unwrap_or_else(command) {
            // It has exited, or it belongs to another user. `is_running` shows the latter.
            let _ = kill_process(process, signal);
        }
    }

    /// Parents come before their children, so that a script cannot go on to its next line.
    fn processes(&self) -> Option<Vec<Pid>> {
        let mut children = children()?;
        let mut found = children.remove(&getpid().as_raw_pid()).unwrap_or_default();
        found.retain(|child| !self.bystanders.contains(child));
        Some(with_descendants(found, children))
    }
}

fn with_descendants(mut found: Vec<Pid>, mut children: BTreeMap<i32, Vec<Pid>>) -> Vec<Pid> {
    let mut visited = 0;
    while let Some(parent) = found.get(visited) {
        found.extend(children.remove(&parent.as_raw_pid()).unwrap_or_default());
        visited += 1;
    }
    found
}

/// All processes, by the PID of their parent. `None` if /proc is missing or numbers them for another PID namespace.
fn children() -> Option<BTreeMap<i32, Vec<Pid>>> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let field = |name| status.lines().find_map(|line| line.strip_prefix(name));
    if field("NSpid:").or_else(|| field("Pid:"))?.trim().parse() != Ok(std::process::id()) {
        return None;
    }
    let mut children = BTreeMap::<_, Vec<_>>::new();
    for entry in fs::read_dir("/proc").ok()?.flatten() {
        let pid = entry.file_name().to_str().and_then(|name| Pid::from_raw(name.parse().ok()?));
        if let Some(pid) = pid
            && let Some(parent) = parent_of(pid)
        {
            children.entry(parent).or_default().push(pid);
        }
    }
    Some(children)
}

fn parent_of(pid: Pid) -> Option<i32> {
    let stat = fs::read(format!("/proc/{}/stat", pid.as_raw_pid())).ok()?;
    // The name in parentheses may hold any bytes. The state and the parent follow it.
    String::from_utf8_lossy(&stat).rsplit_once(')')?.1.split_ascii_whitespace().nth(1)?.parse().ok()
}
