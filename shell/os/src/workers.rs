//! The threads that boot borrows (contract C22).

use vfs::Workers;

/// Each thread holds some megabytes of records, and all contend for the page tables of one mapping.
const THREADS_MAX: usize = 8;

/// One thread per available CPU. They exist only while they have work.
pub fn workers() -> Workers {
    let count = std::thread::available_parallelism().map_or(1, usize::from).min(THREADS_MAX);
    Workers::new(count, |threads, work| unwind::run_on_threads("restore", threads, work))
}

#[cfg(test)]
mod tests {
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
