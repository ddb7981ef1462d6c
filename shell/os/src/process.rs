//! What the process knows about itself: limits and usage, as the `process_*` metrics show them.

use crate::clock;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::fs;

/// Usage and limits at one moment. A figure that the system does not give is 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Processor time of all threads, in nanoseconds.
    pub cpu_ns: u64,
    /// Open file descriptors.
    pub fd_count: u64,
    /// Soft limit of open file descriptors; `u64::MAX`: none.
    pub fd_limit: u64,
    /// Memory in RAM, in bytes.
    pub resident_bytes: u64,
    /// Of that what belongs to no file.
    pub private_bytes: u64,
    /// Threads.
    pub thread_count: u64,
    /// Address space in use, in bytes.
    pub virtual_bytes: u64,
    /// Limit of the address space in bytes; `u64::MAX`: none.
    pub virtual_limit_bytes: u64,
    /// When the process started, in milliseconds since 1970.
    pub started_wall_ms: u64,
}

/// Reads usage and limits; a handful of system calls.
pub fn usage() -> Usage {
    let [virtual_bytes, resident_bytes] = memory().unwrap_or_default();
    Usage {
        cpu_ns: clock::process_cpu_ns(),
        fd_count: fd_count(),
        fd_limit: fd_limit(),
        resident_bytes,
        private_bytes: crate::memory::anonymous_bytes(),
        thread_count: fs::read_dir("/proc/self/task").map_or(0, |entries| entries.count() as u64),
        virtual_bytes,
        virtual_limit_bytes: getrlimit(Resource::As).current.unwrap_or(u64::MAX),
        started_wall_ms: started_wall_ms().unwrap_or(0),
    }
}

/// Bytes that went over IP since the network name space of the process exists, other processes in it included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NetworkUsage {
    /// Received.
    pub received_bytes: u64,
    /// Sent.
    pub sent_bytes: u64,
}

/// Reads what went over IP; zeros if the system does not tell.
pub fn network() -> NetworkUsage {
    let text = fs::read_to_string("/proc/self/net/netstat").unwrap_or_default();
    let mut lines = text.lines().filter_map(|line| line.strip_prefix("IpExt:"));
    let (names, values) = (lines.next().unwrap_or_default(), lines.next().unwrap_or_default());
    let value = |wanted: &str| {
        let position = names.split_ascii_whitespace().position(|name| name == wanted)?;
        values.split_ascii_whitespace().nth(position)?.parse().ok()
    };
    NetworkUsage {
        received_bytes: value("InOctets").unwrap_or(0),
        sent_bytes: value("OutOctets").unwrap_or(0),
    }
}

/// The soft limit of open file descriptors; `u64::MAX`: none.
pub fn fd_limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Raises the soft limit of open file descriptors to the hard one, as every Go program does; returns the limit now.
pub fn raise_fd_limit() -> u64 {
    let limit = getrlimit(Resource::Nofile);
    // If the system refuses, the old limit stays, and that is what is returned.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum });
    fd_limit()
}

/// Lowers the priority of this thread, unless a seccomp filter may forbid that.
pub fn give_way() {
    if !is_filtered() {
        // Without it this thread is as important as the others.
        let _ = rustix::process::nice(NICE);
    }
}

/// Whether this thread may have a seccomp filter. Its rules cannot be read, and it may kill the process, so system calls outside
/// systemd's `@system-service`, or in `@resources`, are made only without one.
pub(crate) fn is_filtered() -> bool {
    !matches!(rustix::thread::secure_computing_mode(), Ok(rustix::thread::SecureComputingMode::Disabled))
}

/// With this the kernel gives a thread a tenth of what others get.
const NICE: i32 = 10;

/// The open file descriptors; 0 if the system does not tell.
pub fn fd_count() -> u64 {
    // The directory being listed is one of them.
    fs::read_dir("/proc/self/fd").map_or(0, |entries| entries.count().saturating_sub(1) as u64)
}

/// Virtual and resident size in bytes.
fn memory() -> Option<[u64; 2]> {
    let text = fs::read_to_string("/proc/self/statm").ok()?;
    let mut pages = text.split_ascii_whitespace().map(|field| field.parse::<u64>().ok());
    let page_size = rustix::param::page_size() as u64;
    let mut bytes = || Some(pages.next()?? * page_size);
    Some([bytes()?, bytes()?])
}

fn started_wall_ms() -> Option<u64> {
    started_wall_ms_of(std::path::Path::new("/proc/self"))
}

/// When the process with this directory in /proc has started, in Unix milliseconds.
pub fn started_wall_ms_of(directory: &std::path::Path) -> Option<u64> {
    let stat = fs::read_to_string(directory.join("stat")).ok()?;
    // The second field is the name in parentheses, which may hold anything; the start time is the 22nd.
    let (_, fields) = stat.rsplit_once(')')?;
    let ticks: u64 = fields.split_ascii_whitespace().nth(19)?.parse().ok()?;
    let boot = fs::read_to_string("/proc/stat").ok()?;
    let boot_s: u64 = boot.lines().find_map(|line| line.strip_prefix("btime "))?.parse().ok()?;
    let since_boot_ms = ticks.checked_mul(1000)?.checked_div(rustix::param::clock_ticks_per_second())?;
    Some(boot_s * 1000 + since_boot_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_is_plausible() {
        let usage = usage();
        assert!(usage.cpu_ns > 0 && usage.fd_count >= 3 && usage.fd_limit >= usage.fd_count);
        assert!(usage.private_bytes > 0 && usage.private_bytes < usage.resident_bytes);
        assert!(usage.thread_count > 0);
        assert!(usage.resident_bytes > 100_000 && usage.virtual_bytes > usage.resident_bytes);
        let age_ms = clock::wall_ms().abs_diff(usage.started_wall_ms);
        assert!(age_ms < 3_600_000, "started {age_ms} ms ago");
    }

    #[test]
    fn a_thread_gives_way_alone() {
        let importance = || rustix::process::getpriority_process(None).unwrap();
        let before = importance();
        let given = std::thread::spawn(move || {
            give_way();
            importance()
        });
        assert_eq!(given.join().unwrap(), if is_filtered() { before } else { (before + NICE).min(19) });
        assert_eq!(importance(), before);
    }

    #[test]
    fn the_descriptor_limit_rises_to_the_hard_one() {
        let hard = getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX);
        assert_eq!(raise_fd_limit(), hard);
    }
}
