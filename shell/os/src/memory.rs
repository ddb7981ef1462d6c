//! How much memory the process uses, and may use.

use crate::allocator;
use crate::cgroup::{Cgroup, read_file};

/// The RAM, or the lowest memory limit of the process's cgroup and its ancestors (v1 or v2).
pub fn limit_bytes() -> u64 {
    Limit::default().bytes().unwrap_or_else(ram_bytes)
}

/// [`limit_bytes`] for a caller that follows its changes.
#[derive(Debug, Default)]
pub struct Limit(Cgroup);

impl Limit {
    /// The present limit; `None` if it cannot be read at the moment.
    pub fn bytes(&mut self) -> Option<u64> {
        Some(self.0.memory_bytes(&read_file).ok()?.min(ram_bytes()))
    }

    /// The socket buffers that count against the limit, as far as the kernel tells.
    pub fn socket_bytes(&self) -> u64 {
        self.0.socket_bytes(&read_file)
    }
}

fn ram_bytes() -> u64 {
    let system = rustix::system::sysinfo();
    system.totalram.saturating_mul(system.mem_unit.into())
}

/// The resident memory that belongs to no file. If the kernel does not tell, what jemalloc holds; else 0.
pub fn anonymous_bytes() -> u64 {
    let statm = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let of_kernel = anonymous_pages(&statm).map(|pages| pages * rustix::param::page_size() as u64);
    of_kernel
        .or_else(|| allocator::usage().map(|usage| usage.allocated_bytes + usage.freed_bytes))
        .unwrap_or(0)
}

/// What the process has allocated and not freed, if its allocator is jemalloc. Pages that were never touched count too.
pub fn allocated_bytes() -> Option<u64> {
    allocator::usage().map(|usage| usage.allocated_bytes)
}

/// On Linux at least the program's code is shared. gVisor reports no shared page, and counts mapped files as resident.
fn anonymous_pages(statm: &str) -> Option<u64> {
    let mut pages = statm.split(' ').skip(1).map(|field| field.parse::<u64>().ok());
    let (resident, shared) = (pages.next()??, pages.next()??);
    (shared > 0).then(|| resident.saturating_sub(shared))
}

/// Turns transparent huge pages off for the process and its children. With them, the first byte of each arena and thread stack
/// can take 2 MiB, and the kernel refills pages that the allocator has returned.
pub fn disable_huge_pages() {
    // A kernel that rejects this has none.
    let _ = rustix::thread::disable_transparent_huge_pages(true);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn touched_memory_is_anonymous() {
        let touched = std::hint::black_box(vec![1_u8; 64 << 20]);
        assert!((touched.len() as u64..limit_bytes()).contains(&anonymous_bytes()));
    }

    #[test]
    fn a_kernel_that_reports_no_shared_pages_is_not_believed() {
        assert_eq!(anonymous_pages("9000 500 200 1 0 300 0\n"), Some(300));
        assert_eq!(["9000 500 0 0 0 0 0\n", ""].map(anonymous_pages), [None, None]);
    }
}
