//! Threads that a driver lends to a job (contract C22).

use parking_lot::Mutex;

/// Runs a function on up to this many threads at once, the caller's included, and returns when all have finished.
type Run = fn(usize, &(dyn Fn() + Sync));

/// Maps a function over independent items. The default does so on the calling thread.
#[derive(Clone, Copy, Debug)]
pub struct Workers {
    count: usize,
    run: Run,
}

impl Default for Workers {
    fn default() -> Self {
        Self::new(1, |_, work| work())
    }
}

impl Workers {
    /// `run(n, work)` calls `work` on 1 to `n` threads and waits for them; `n` is at most `count`.
    pub fn new(count: usize, run: Run) -> Self {
        Self { count: count.max(1), run }
    }

    /// How many items may be in progress at once.
    pub fn count(self) -> usize {
        self.count
    }

    /// The results are in the order of `items`, however the threads are scheduled.
    pub fn map<T: Send, R: Send>(
        self,
        items: impl IntoIterator<Item = T>,
        work: impl Fn(T) -> R + Sync,
    ) -> Vec<R> {
        let items: Vec<T> = items.into_iter().collect();
        let threads = self.count.min(items.len());
        if threads <= 1 {
            return items.into_iter().map(work).collect();
        }
        let mut results: Vec<Option<R>> = items.iter().map(|_| None).collect();
        let queue = Mutex::new(items.into_iter().zip(&mut results));
        let next = || queue.lock().next();
        (self.run)(threads, &|| {
            while let Some((item, result)) = next() {
                *result = Some(work(item));
            }
        });
        drop(queue);
        results.into_iter().map(|result| result.expect("`run` calls its function at least once")).collect()
    }
}
