//! A time on the member's monotonic clock.

use std::ops::{Add, AddAssign, Sub};
use std::time::Duration;

/// A reading of a monotonic clock with an arbitrary origin. Unlike `std::time::Instant`, it is a plain value, which the
/// shell reads from the system and the simulator makes up.
///
/// Its arithmetic saturates: a deadline that is too far away is [`Self::MAX`], and no time has passed since a later instant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Instant(u64);

impl Instant {
    /// The origin. As a deadline, it has always passed.
    pub const ZERO: Self = Self(0);
    /// As a deadline, it never comes.
    pub const MAX: Self = Self(u64::MAX);

    /// The instant that many nanoseconds after the origin.
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// The nanoseconds since the origin.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// The last multiple of `step` since the origin that is not later. `step` must not be zero.
    pub const fn rounded_down(self, step: Duration) -> Self {
        Self(self.0 - self.0 % nanos(step))
    }
}

/// The nanoseconds of `duration`, saturating at 584 years.
#[inline]
pub const fn nanos(duration: Duration) -> u64 {
    duration.as_secs().saturating_mul(1_000_000_000).saturating_add(duration.subsec_nanos() as u64)
}

impl Add<Duration> for Instant {
    type Output = Self;

    #[inline]
    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(nanos(duration)))
    }
}

impl AddAssign<Duration> for Instant {
    #[inline]
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl Sub<Duration> for Instant {
    type Output = Self;

    #[inline]
    fn sub(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(nanos(duration)))
    }
}

impl Sub for Instant {
    type Output = Duration;

    #[inline]
    fn sub(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arithmetic_is_exact_and_saturates() {
        let early = Instant::from_nanos(5);
        let late = early + Duration::from_millis(1500);
        assert_eq!(late.as_nanos(), 1_500_000_005);
        assert_eq!(late - early, Duration::from_millis(1500));
        assert_eq!(late.rounded_down(Duration::from_secs(1)).as_nanos(), 1_000_000_000);
        assert_eq!(early - late, Duration::ZERO);
        assert_eq!(early - Duration::from_secs(1), Instant::ZERO);
        assert_eq!(early + Duration::MAX, Instant::MAX);
    }
}
