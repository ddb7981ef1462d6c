//! What the kernel knows about a process, and the CPUs that it may run on.

use anyhow::{Context, bail};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// A process that is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pid(i32);

impl Pid {
    pub(crate) fn new(pid: i32) -> anyhow::Result<Pid> {
        let pid = Pid(pid);
        cpu_seconds(pid)?;
        Ok(pid)
    }

    pub(crate) fn own() -> Pid {
        Pid(rustix::process::getpid().as_raw_pid())
    }

    pub(crate) fn number(self) -> i32 {
        self.0
    }

    /// Only for a child that has not been waited for, whose ID no other process can have.
    pub(crate) fn kill(self) -> anyhow::Result<()> {
        let pid = rustix::process::Pid::from_raw(self.0).context("no process has ID 0")?;
        Ok(rustix::process::kill_process(pid, rustix::process::Signal::KILL)?)
    }

    fn read(self, name: &str) -> anyhow::Result<String> {
        let path = format!("/proc/{}/{name}", self.0);
        std::fs::read_to_string(&path).with_context(|| format!("read {path}"))
    }
}

/// Processor time a process and its threads have used, in user and kernel mode.
pub(crate) fn cpu_seconds(pid: Pid) -> anyhow::Result<f64> {
    let stat = pid.read("stat")?;
    // The name, second field, is in parentheses and may hold anything; utime and stime are fields 14 and 15.
    let fields = stat.rsplit_once(')').context("no name in stat")?.1;
    let ticks: Vec<f64> =
        fields.split_whitespace().skip(11).take(2).map(str::parse).collect::<Result<_, _>>()?;
    let [user, system] = ticks[..] else { bail!("stat is too short") };
    Ok((user + system) / rustix::param::clock_ticks_per_second() as f64)
}

/// CPU time of oxetcd's Raft thread; `None` if the process has no such thread.
pub(crate) fn raft_thread_seconds(pid: Pid) -> Option<f64> {
    let mut threads = std::fs::read_dir(format!("/proc/{}/task", pid.0)).ok()?.flatten().map(|it| it.path());
    let thread = threads.find(|it| std::fs::read(it.join("comm")).is_ok_and(|name| name == b"raft-0\n"))?;
    let schedstat = std::fs::read_to_string(thread.join("schedstat")).ok()?;
    Some(schedstat.split(' ').next()?.parse::<f64>().ok()? / 1e9)
}

/// [`anonymous_bytes`], and the RSS, which includes mapped files.
pub(crate) fn anonymous_and_resident_bytes(pid: Pid) -> anyhow::Result<(f64, f64)> {
    let status = pid.read("status")?;
    Ok((field(&status, "RssAnon:")? * 1024.0, field(&status, "VmRSS:")? * 1024.0))
}

/// Memory of a process that no file backs: what the program itself takes.
pub(crate) fn anonymous_bytes(pid: Pid) -> anyhow::Result<f64> {
    Ok(field(&pid.read("status")?, "RssAnon:")? * 1024.0)
}

/// Pages of files that a process has mapped and that are in RAM; the kernel takes them back when it needs them.
pub(crate) fn mapped_bytes(pid: Pid) -> anyhow::Result<f64> {
    Ok(field(&pid.read("status")?, "RssFile:")? * 1024.0)
}

/// Bytes that a process had the kernel write to disks.
pub(crate) fn written_bytes(pid: Pid) -> anyhow::Result<f64> {
    field(&pid.read("io")?, "write_bytes:")
}

/// Bytes that a process had the kernel read from disks.
pub(crate) fn read_bytes(pid: Pid) -> anyhow::Result<f64> {
    field(&pid.read("io")?, "read_bytes:")
}

/// How often the threads that a process has now gave up a processor, or had to.
pub(crate) fn context_switches(pid: Pid) -> anyhow::Result<f64> {
    let mut switches = 0.0;
    for thread in std::fs::read_dir(format!("/proc/{}/task", pid.0))? {
        // It may have ended meanwhile.
        let Ok(status) = std::fs::read_to_string(thread?.path().join("status")) else { continue };
        switches +=
            field(&status, "voluntary_ctxt_switches:")? + field(&status, "nonvoluntary_ctxt_switches:")?;
    }
    Ok(switches)
}

/// The number in the line that begins with `name`, without its unit.
pub(super) fn field(text: &str, name: &str) -> anyhow::Result<f64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name)).with_context(|| format!("no {name}"))?;
    Ok(rest.trim().trim_end_matches(" kB").parse()?)
}

/// Those that this thread may run on.
pub(crate) fn processors() -> anyhow::Result<Vec<usize>> {
    let allowed = sched_getaffinity(None)?;
    Ok((0..CpuSet::MAX_CPU).filter(|&processor| allowed.is_set(processor)).collect())
}

/// Keeps this thread, and what it starts from now on, to some processors.
pub(crate) fn keep_to(processors: &[usize]) -> anyhow::Result<()> {
    let mut allowed = CpuSet::new();
    processors.iter().for_each(|&processor| allowed.set(processor));
    Ok(sched_setaffinity(None, &allowed)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_process_has_figures_and_a_processor_time_that_grows() {
        let own = Pid::own();
        let before = cpu_seconds(own).unwrap();
        while cpu_seconds(own).unwrap() == before {}
        assert!(anonymous_bytes(own).unwrap() > 100_000.0 && mapped_bytes(own).unwrap() > 100_000.0);
        assert!(context_switches(own).unwrap() > 0.0 && written_bytes(own).unwrap() >= 0.0);
    }
}
