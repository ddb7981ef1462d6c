//! The CPU time of the processes that a thread has waited for. `getrusage` would mix those of all threads.

use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use std::cell::Cell;
use std::io;
use std::process::{Child, ExitStatus};

thread_local! {
    static SECONDS: Cell<f64> = const { Cell::new(0.0) };
}

/// Waits for `child`, and adds its CPU time to this thread's.
///
/// # Errors
/// Those of the system.
pub fn wait(child: &mut Child) -> io::Result<ExitStatus> {
    // Until the child is reaped, /proc has its final times.
    waitid(WaitId::Pid(Pid::from_child(child)), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT)?;
    SECONDS.set(SECONDS.get() + usage(child)?.cpu_seconds);
    child.wait()
}

/// Returns this thread's seconds, and resets them.
pub fn take() -> f64 {
    SECONDS.take()
}

/// What a process has used.
pub struct Usage {
    /// User and system time, with that of the descendants that were waited for.
    pub cpu_seconds: f64,
    pub resident_bytes: u64,
}

/// # Errors
/// If `child` has been reaped.
pub fn usage(child: &Child) -> io::Result<Usage> {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", child.id()))?;
    // Numbered as in proc(5). The second field is the name, which may have spaces.
    let field = |number: usize| {
        let value =
            stat.rsplit_once(") ").and_then(|(_, rest)| rest.split(' ').nth(number - 3)?.parse::<u64>().ok());
        value.ok_or_else(|| io::Error::other(format!("no field {number} in {stat:?}")))
    };
    let ticks: u64 = (14..=17).map(field).sum::<io::Result<_>>()?;
    Ok(Usage {
        cpu_seconds: ticks as f64 / rustix::param::clock_ticks_per_second() as f64,
        resident_bytes: field(24)? * rustix::param::page_size() as u64,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    #[test]
    fn a_grandchild_counts_for_the_waiting_thread_alone() {
        let spin = "(ulimit -t 1; while :; do :; done) 2>/dev/null; true";
        wait(&mut Command::new("sh").args(["-c", spin]).spawn().unwrap()).unwrap();
        assert!(std::thread::spawn(take).join().unwrap() < 0.01);
        assert!(take() > 0.5);
    }
}
