//! A number that one thread changes and any thread reads.

use std::sync::atomic::{AtomicU64, Ordering};

/// A number that one thread changes and any thread reads, at any time and without order between several of them.
///
/// Two threads that change it at once may lose an addition, nothing worse.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds `amount`; for the thread that counts.
    pub fn add(&self, amount: u64) {
        // Not `fetch_add`: that would lock the cache line for writers that there are not.
        self.set(self.get().wrapping_add(amount));
    }

    /// Replaces the number, if it is one that also falls; for the thread that counts.
    pub fn set(&self, value: u64) {
        self.0.store(value, Ordering::Relaxed);
    }

    /// The number now.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readers_see_a_counter_rise_to_what_its_thread_counted() {
        let counter = Counter::default();
        std::thread::scope(|scope| {
            scope.spawn(|| (0..100_000).for_each(|_| counter.add(3)));
            let mut last = 0;
            while last < 300_000 {
                let now = counter.get();
                assert!(now >= last && now % 3 == 0);
                last = now;
            }
        });
        assert_eq!(counter.get(), 300_000);
    }
}
