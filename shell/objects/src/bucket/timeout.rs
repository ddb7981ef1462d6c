//! When a request has made no progress for too long. No timeout limits the total time of a transfer.

use super::failure::Failure;
use crate::activity::{Activity, transfer_time};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The default of the URL parameter `timeout`.
pub(super) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);
/// How many timeouts a request waits while other requests progress. On a slow link they can starve it.
const TIMEOUTS_WHILE_BUSY: u32 = 4;

/// The timeout of one attempt at a request.
#[derive(Clone)]
pub(crate) struct Timeout {
    pub duration: Duration,
    pub activity: Arc<Activity>,
}

impl Timeout {
    pub fn new(duration: Duration) -> Self {
        Self { duration, activity: Arc::new(Activity::new()) }
    }

    pub fn times(&self, factor: u32) -> Self {
        Self { duration: self.duration.saturating_mul(factor), activity: self.activity.clone() }
    }

    /// Waits for a step that uploads nothing.
    pub async fn wait<T>(&self, step: impl Future<Output = T>) -> Result<T, Failure> {
        let began = Instant::now();
        self.wait_for_response(step, 0, || began).await
    }

    /// Waits for the response to a request with a body of `body_bytes`, counting from its `last_write`.
    pub async fn wait_for_response<T>(
        &self,
        response: impl Future<Output = T>,
        body_bytes: u64,
        last_write: impl Fn() -> Instant,
    ) -> Result<T, Failure> {
        let _unconfirmed = self.activity.sending(body_bytes);
        let (mut response, began, mut drain_time) = (pin!(response), Instant::now(), Duration::ZERO);
        loop {
            // The peak counts, since uploads that have ended meanwhile took their share of the link.
            if !transfer_time(body_bytes).is_zero() {
                drain_time = drain_time.max(self.activity.drain_time());
            }
            let allowed = self.duration + self.scaled(drain_time);
            let own = last_write().max(began);
            let of_others =
                self.activity.last_progress().min(own + self.duration * (TIMEOUTS_WHILE_BUSY - 1));
            let left = allowed.saturating_sub(own.max(of_others).elapsed());
            match tokio::time::timeout(left.min(self.duration), &mut response).await {
                Ok(response) => return Ok(response),
                Err(_) if left.is_zero() => return Err(Failure::Timeout(allowed)),
                Err(_) => {}
            }
        }
    }

    /// A shorter timeout says that the link is faster. A longer one, as that of a retry, allows for half the speed.
    fn scaled(&self, drain_time: Duration) -> Duration {
        drain_time.mul_f64(self.duration.div_duration_f64(DEFAULT_TIMEOUT).min(2.0))
    }
}
