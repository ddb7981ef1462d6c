//! How many threads the process can afford, and those that boot borrows (contract C22).

use crate::cgroup::{Cgroup, read_file};
use vfs::Workers;

/// At boot each thread holds some megabytes of records, and all contend for the page tables of one mapping. Each network
/// thread with watchers decodes every write, and each one with waiting clients costs the Raft thread a wake-up per batch.
const THREADS_MAX: usize = 8;
/// A network thread has buffers, a cache in the allocator, and its own threads that wait for the disk.
const MEMORY_BYTES_PER_THREAD: u64 = 64 << 20;

/// The size of a pool of busy threads: one per CPU that the affinity mask and the cgroup allow, and fewer with little memory.
pub fn thread_count() -> usize {
    threads_for(cpu_count(), crate::memory::limit_bytes())
}

/// The CPUs that the affinity mask and the cgroup allow; at least one.
pub fn cpu_count() -> usize {
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    Cgroup::default().cpus(&read_file).map_or(cpus, |quota| quota.min(cpus))
}

fn threads_for(cpus: usize, memory_bytes: u64) -> usize {
    let affordable = usize::try_from(memory_bytes / MEMORY_BYTES_PER_THREAD).unwrap_or(usize::MAX);
    cpus.min(affordable.clamp(2, THREADS_MAX))
}

/// [`thread_count`] threads. They exist only while they have work.
pub fn workers() -> Workers {
    Workers::new(thread_count(), |threads, work| crate::unwind::run_on_threads("restore", threads, work))
}

#[cfg(test)]
mod tests {
    #[test]
    fn threads_follow_the_scarcer_of_cpus_and_memory() {
        let hosts = [(64, 64), (64, 256), (64, 4096), (3, 4096), (1, 64)];
        assert_eq!(hosts.map(|(cpus, mib)| super::threads_for(cpus, mib << 20)), [2, 4, 8, 3, 1]);
    }

    #[test]
    fn items_run_concurrently_and_results_keep_their_order() {
        let workers = super::workers();
        let (barrier, items) = (std::sync::Barrier::new(workers.count()), 0..10 * workers.count());
        let results = workers.map(items.clone(), |item| {
            barrier.wait();
            item
        });
        assert!(results.into_iter().eq(items));
    }
}
