//! One client's token bucket.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use stdx::Instant;

/// A token bucket that holds one second of its rate, which its caller knows.
#[derive(Debug, Default)]
pub(crate) struct Bucket {
    /// When it is full again.
    full_at: AtomicU64,
}

impl Bucket {
    /// Takes one token if it is there.
    pub fn take_one(&self, per_second: i64, now: Instant) -> bool {
        let take =
            |full_at| Some(after(full_at, 1, per_second, now)).filter(|at| *at <= (now + BURST).as_nanos());
        self.full_at.try_update(Relaxed, Relaxed, take).is_ok()
    }

    /// Takes `amount` tokens, going into debt if need be. So no request is too large for a rate.
    pub fn take(&self, amount: u64, per_second: i64, now: Instant) {
        self.full_at.update(Relaxed, Relaxed, |full_at| after(full_at, amount, per_second, now));
    }

    pub fn is_empty(&self, now: Instant) -> bool {
        self.full_at.load(Relaxed) >= (now + BURST).as_nanos()
    }

    pub fn is_full(&self, now: Instant) -> bool {
        self.full_at.load(Relaxed) <= now.as_nanos()
    }

    pub fn fill(&self) {
        self.full_at.store(0, Relaxed);
    }
}

fn after(full_at: u64, amount: u64, per_second: i64, now: Instant) -> u64 {
    let nanos = amount.saturating_mul(stdx::nanos(BURST)) / per_second.cast_unsigned();
    full_at.max(now.as_nanos()).saturating_add(nanos)
}

const BURST: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_gets_a_burst_of_one_second_and_then_its_rate() {
        let bucket = Bucket::default();
        assert_eq!((0..1000).filter(|_| bucket.take_one(100, Instant::ZERO)).count(), 100);
        assert_eq!(
            (1..=10_000).filter(|ms| bucket.take_one(100, Instant::from_nanos(ms * 1_000_000))).count(),
            1000
        );
        assert_eq!((0..1000).filter(|_| bucket.take_one(100, Instant::ZERO + 100 * BURST)).count(), 100);
    }

    #[test]
    fn a_large_request_is_paid_off_at_the_rate() {
        let bucket = Bucket::default();
        bucket.take(5500, 1000, Instant::ZERO);
        assert_eq!([4, 5].map(|seconds| bucket.is_empty(Instant::ZERO + seconds * BURST)), [true, false]);
    }
}
