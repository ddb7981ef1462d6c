//! Failpoints on the request path (docs/internals/failpoints.md). A `sleep` here suspends one RPC, not its net thread.
//!
//! A binary with failpoints installs their table at start-up. A cargo feature would compile this crate and all above it twice.

use std::sync::OnceLock;
use std::time::Duration;

/// Triggers the failpoint of a name, and returns how long the caller has to sleep.
pub(crate) type Trigger = fn(&'static str) -> Option<Duration>;

static TRIGGER: OnceLock<Trigger> = OnceLock::new();

/// Enables the failpoints for the rest of the process. Only the first call counts.
pub(crate) fn install(trigger: Trigger) {
    TRIGGER.get_or_init(|| trigger);
}

/// Triggers the failpoint `point`, and sleeps if it says so.
pub(crate) async fn reach(point: &'static str) {
    if let Some(delay) = delay_at(point) {
        // Boxed, so that the timer does not enlarge every handler's future.
        Box::pin(tokio::time::sleep(delay)).await;
    }
}

/// As [`reach`], for a caller that sleeps later.
pub(crate) fn delay_at(point: &'static str) -> Option<Duration> {
    TRIGGER.get()?(point)
}
