//! The time since the start of a run, and samples that are measured in it.

use std::ops::Range;
use std::time::{Duration, Instant};

use super::endpoints::ATTEMPT_TIMEOUT;

/// The time of a run. A shorter run scales the schedule of maintenance, and keeps the request rates.
#[derive(Clone, Copy)]
pub(super) struct Clock {
    pub(super) start: Instant,
    pub(super) length: Duration,
}

impl Clock {
    /// The equivalent of `seconds` in a full run.
    pub(super) fn scaled(self, seconds: u32) -> Duration {
        self.length.mul_f64(f64::from(seconds) / FULL_SECONDS)
    }

    pub(super) fn now(self) -> Duration {
        self.start.elapsed()
    }

    pub(super) async fn sleep_until(self, time: Duration) {
        tokio::time::sleep_until((self.start + time).into()).await;
    }

    /// How long an API server attaches new events to the same lease.
    pub(super) fn lease_reuse(self) -> Duration {
        self.scaled(10)
    }

    /// Outlasts an attempt, so that a retry still finds the event that the attempt created.
    pub(super) fn lease_ttl(self) -> Duration {
        self.scaled(60).max(ATTEMPT_TIMEOUT + self.lease_reuse() + Duration::from_secs(3))
    }
}

/// A request or an event, in time since the start of the run.
#[derive(Clone, Copy)]
pub(super) struct Sample {
    pub(super) due: Duration,
    pub(super) done: Duration,
}

impl Sample {
    pub(super) fn latency(&self) -> Duration {
        self.done.saturating_sub(self.due)
    }

    pub(super) fn overlaps(&self, time: &Range<Duration>) -> bool {
        self.due <= time.end && time.start <= self.done
    }
}

pub(crate) const FULL_SECONDS: f64 = 300.0;
