//! One scale for all kinds of load, roughly nanoseconds of CPU time.
//!
//! Latency is not part of it: the clients that wait longest are usually the victims.

use crate::usage::{Holding, Kind, Sample};

/// The work that a request caused.
#[inline]
pub(crate) fn of_work(sample: &Sample<'_>) -> u64 {
    let (request, key) = match sample.kind {
        Kind::Read => (REQUEST, SCANNED_KEY),
        Kind::Write => (WRITE, CHANGED_KEY),
        Kind::Other => (REQUEST, CHANGED_KEY),
    };
    let bytes = sample.received_bytes.saturating_add(sample.sent_bytes);
    sample.keys.saturating_mul(key).saturating_add(bytes).saturating_add(request)
}

/// What a client holds, for each second. Being connected is no load, so only unread responses and unusually many watchers count.
pub(crate) fn of_holding(holding: &Holding) -> u64 {
    let bytes = holding.memory_bytes.saturating_sub(holding.intake_bytes).saturating_sub(USUAL_HELD_BYTES);
    let watchers = holding.watchers.saturating_sub(USUAL_WATCHERS);
    bytes.saturating_mul(HELD_BYTE).saturating_add(watchers.saturating_mul(WATCHER))
}

/// A rejection is cheap, but stands for work that the client would have caused.
pub(crate) const REJECTION: u64 = 1_000_000;
/// A point read. A byte received or sent costs 1.
pub(crate) const REQUEST: u64 = 7_000;
const WRITE: u64 = 20_000;
const SCANNED_KEY: u64 = 250;
/// Changed in apply, which every other write waits for.
const CHANGED_KEY: u64 = 5_000;
const HELD_BYTE: u64 = 2;
const WATCHER: u64 = 2_000;
/// What the requests of a busy client hold while they are served.
const USUAL_HELD_BYTES: u64 = 4 << 20;
/// kube-apiserver has one for each kind of resource.
const USUAL_WATCHERS: u64 = 1000;
