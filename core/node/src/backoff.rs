//! Pauses between attempts that copy a whole database and may fail again, as on a full disk.

use std::time::Duration;
use stdx::Instant;

const FIRST_PAUSE: Duration = Duration::from_millis(250);
/// Bounds the wait after the cause is gone.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Exponential backoff for snapshot transfers and rebuilds of the backend. The default has seen no failure.
#[derive(Clone, Copy, Debug, Default)]
pub struct Backoff {
    last: Duration,
}

impl Backoff {
    /// Counts a failure, and returns the pause before the next attempt: 250 ms at first, doubling up to 10 s.
    pub fn fail(&mut self) -> Duration {
        self.last = (self.last * 2).clamp(FIRST_PAUSE, PAUSE_MAX);
        self.last
    }

    /// [`Backoff::fail`], as the time of the next attempt.
    pub(crate) fn retry_at(&mut self, now: Instant) -> Instant {
        now + self.fail()
    }
}
