//! The CPU time of another process, finer than the 10 ms ticks of `/proc/PID/stat`.

use std::collections::BTreeMap;
use std::ffi::OsString;

use crate::harness::process::{Pid, cpu_seconds};

/// The CPU time of a process at one moment.
pub(crate) struct Reading {
    /// The scheduler's nanosecond clock of each live thread.
    threads_ns: BTreeMap<OsString, u64>,
    /// Includes the threads that have exited.
    coarse_seconds: f64,
}

impl Reading {
    pub(crate) fn of(pid: Pid) -> anyhow::Result<Reading> {
        let mut threads_ns = BTreeMap::new();
        for thread in std::fs::read_dir(format!("/proc/{}/task", pid.number()))? {
            let thread = thread?;
            // It may have exited meanwhile.
            let Ok(schedstat) = std::fs::read_to_string(thread.path().join("schedstat")) else { continue };
            threads_ns.insert(thread.file_name(), schedstat.split(' ').next().unwrap_or_default().parse()?);
        }
        Ok(Reading { threads_ns, coarse_seconds: cpu_seconds(pid)? })
    }

    /// Exact, unless threads have exited in between: then it is off by at most [`COARSE_ERROR_SECONDS`] and a tick.
    pub(crate) fn seconds_since(&self, earlier: &Reading) -> f64 {
        let since = |(id, now): (_, &u64)| now.saturating_sub(*earlier.threads_ns.get(id).unwrap_or(&0));
        let live = self.threads_ns.iter().map(since).sum::<u64>() as f64 / 1e9;
        let coarse = self.coarse_seconds - earlier.coarse_seconds;
        if coarse > live + COARSE_ERROR_SECONDS { coarse } else { live }
    }
}

/// User and system time are each rounded down to a tick.
const COARSE_ERROR_SECONDS: f64 = 0.02;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_threads_and_those_that_have_exited_count() {
        let reading = |threads: &[(&str, u64)], coarse_seconds| Reading {
            threads_ns: threads.iter().map(|(id, ms)| (id.into(), ms * 1_000_000)).collect(),
            coarse_seconds,
        };
        let earlier = reading(&[("1", 500), ("2", 500)], 1.0);
        assert_eq!(reading(&[("1", 503), ("3", 4)], 1.01).seconds_since(&earlier), 0.007);
        assert_eq!(reading(&[("1", 503)], 1.5).seconds_since(&earlier), 0.5);
    }
}
