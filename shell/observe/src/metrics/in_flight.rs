//! Operations in flight. A histogram learns of an operation when it ends; this shows one that never does.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// The start times of the operations in flight, on any number of threads.
#[derive(Debug, Default)]
pub struct InFlight(Mutex<Vec<Instant>>);

/// An operation, which is in flight until this is dropped.
#[derive(Debug)]
#[must_use]
pub struct Operation<'a> {
    all: &'a InFlight,
    began: Instant,
}

impl InFlight {
    /// Adds an operation that started at `began`.
    pub fn begin(&self, began: Instant) -> Operation<'_> {
        self.lock().push(began);
        Operation { all: self, began }
    }

    /// When the oldest operation in flight started.
    pub fn oldest(&self) -> Option<Instant> {
        self.lock().iter().min().copied()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Operation<'_> {
    fn drop(&mut self) {
        let mut all = self.all.lock();
        if let Some(position) = all.iter().position(|began| *began == self.began) {
            all.swap_remove(position);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn operations_that_end_do_not_hide_one_that_hangs() {
        let (all, start) = (InFlight::default(), Instant::now());
        let later = start + Duration::from_secs(1);
        let (hanging, next) = (all.begin(start), all.begin(later));
        drop(all.begin(start));
        assert_eq!(all.oldest(), Some(start));
        drop(hanging);
        assert_eq!(all.oldest(), Some(later));
        drop(next);
        assert_eq!(all.oldest(), None);
    }
}
