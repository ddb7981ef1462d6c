//! Polling for a condition, with a timeout that ends a hang.

use std::fmt::Debug;
use std::time::{Duration, Instant};

/// Ends a wait that hangs. It must not judge speed, so it is far above what a busy machine needs.
pub const HANG_TIMEOUT: Duration = Duration::from_mins(5);

/// Polls until `condition` holds. `what` describes it in the message of a timeout.
///
/// # Panics
/// After [`HANG_TIMEOUT`].
#[track_caller]
pub fn wait_until(what: &str, condition: impl FnMut() -> bool) {
    wait_until_within(HANG_TIMEOUT, what, condition);
}

/// As [`wait_until`], with another timeout.
///
/// # Panics
/// After `timeout`.
#[track_caller]
pub fn wait_until_within(timeout: Duration, what: &str, condition: impl FnMut() -> bool) {
    assert!(holds_within(timeout, condition), "timed out after {timeout:?} waiting for: {what}");
}

/// Polls until `condition` holds, and returns whether it did before `timeout`.
pub fn holds_within(timeout: Duration, mut condition: impl FnMut() -> bool) -> bool {
    poll(timeout, || if condition() { Ok(()) } else { Err(()) }).is_ok()
}

/// Polls until `attempt` returns a value. `what` describes it in the message of a timeout.
///
/// # Panics
/// After [`HANG_TIMEOUT`].
#[track_caller]
pub fn wait_for<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    eventually(|| attempt().ok_or(what))
}

/// Repeats `attempt` until it succeeds.
///
/// # Panics
/// After [`HANG_TIMEOUT`], with the last error.
#[track_caller]
pub fn eventually<T, E: Debug>(attempt: impl FnMut() -> Result<T, E>) -> T {
    match poll(HANG_TIMEOUT, attempt) {
        Ok(value) => value,
        Err(error) => panic!("timed out after {HANG_TIMEOUT:?}: {error:?}"),
    }
}

fn poll<T, E>(timeout: Duration, mut attempt: impl FnMut() -> Result<T, E>) -> Result<T, E> {
    let began = Instant::now();
    loop {
        let result = attempt();
        if result.is_ok() || began.elapsed() >= timeout {
            return result;
        }
        // An attempt often starts a process, so a long wait must not take the CPU from what it waits for.
        std::thread::sleep((began.elapsed() / 8).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX));
    }
}

const POLL_INTERVAL_MIN: Duration = Duration::from_millis(20);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(250);
