//! What `/v2/stats` reports about a peer.

use observe::metrics::Counter;
use parking_lot::Mutex;

/// `MsgApp` messages exchanged with one peer, and its round-trip times.
#[derive(Debug, Default)]
pub struct PeerAppends {
    /// Messages queued for it.
    pub sent: Counter,
    /// Messages received from it.
    pub received: Counter,
    /// The round trips of the prober.
    pub latency: Mutex<Latency>,
}

/// A summary of round-trip times, in milliseconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct Latency {
    /// The last one.
    pub current: f64,
    /// Their mean.
    pub average: f64,
    /// The shortest.
    pub minimum: f64,
    /// The longest.
    pub maximum: f64,
    count: f64,
    squared_deviations: f64,
}

impl Latency {
    /// Welford's update.
    pub(crate) fn observe(&mut self, nanoseconds: u64) {
        self.current = nanoseconds as f64 / 1e6;
        self.minimum = if self.count > 0.0 { self.minimum.min(self.current) } else { self.current };
        self.maximum = self.maximum.max(self.current);
        self.count += 1.0;
        let deviation = self.current - self.average;
        self.average += deviation / self.count;
        self.squared_deviations += deviation * (self.current - self.average);
    }

    /// Their standard deviation.
    pub fn standard_deviation(&self) -> f64 {
        (self.squared_deviations / self.count.max(1.0)).sqrt()
    }
}
