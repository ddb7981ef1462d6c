//! The dimensions of a full run and of a smoke test.

use std::time::Duration;

pub(super) struct Scale {
    /// Divides the numbers of keys, watchers, leases and connections.
    pub(super) divisor: u64,
    pub(super) budget_bytes: &'static str,
    /// Of a load that repeats its requests.
    pub(super) length: Duration,
    /// The longest wait for the members to become idle.
    pub(super) settle_max: Duration,
    pub(super) reads_per_second: u32,
    pub(super) checks_timing: bool,
}

impl Scale {
    pub(super) fn of(&self, count: u64) -> u64 {
        count.div_ceil(self.divisor)
    }
}

pub(super) const FULL: Scale = Scale {
    divisor: 1,
    budget_bytes: "536870912",
    length: Duration::from_secs(5),
    settle_max: Duration::from_secs(3),
    reads_per_second: 200,
    checks_timing: true,
};

pub(super) const SHORT: Scale = Scale {
    divisor: 50,
    budget_bytes: "134217728",
    length: Duration::from_millis(200),
    settle_max: Duration::ZERO,
    reads_per_second: 10,
    checks_timing: false,
};
