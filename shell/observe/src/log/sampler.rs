//! A limit for lines that clients or peers can cause at any rate.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Admits the first 100 lines of each second and every 100th after them, as etcd's logger does.
#[derive(Debug, Default)]
pub struct Sampler(Mutex<Option<(Instant, u64)>>);

impl Sampler {
    /// One for each message.
    pub const fn new() -> Self {
        Self(Mutex::new(None))
    }

    /// Whether to write the next line.
    pub fn admits(&self) -> bool {
        self.admits_at(Instant::now())
    }

    fn admits_at(&self, now: Instant) -> bool {
        let mut window = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        window.take_if(|(began, _)| now - *began >= Duration::from_secs(1));
        let (_, count) = window.get_or_insert((now, 0));
        *count += 1;
        *count <= 100 || count.is_multiple_of(100)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_thinned_out_until_the_next_second() {
        let (sampler, began) = (Sampler::new(), Instant::now());
        let admitted =
            |ms| (0..1000).filter(|_| sampler.admits_at(began + Duration::from_millis(ms))).count();
        assert_eq!([0, 999, 1000].map(admitted), [109, 10, 109]);
    }
}
