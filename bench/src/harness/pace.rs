//! When the calls of a fixed rate are due.
//!
//! The kernel counts them (`timerfd`), because the timers of the runtime are a millisecond late.

use std::time::{Duration, Instant};

use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;

/// Calls that are due one `interval` after the other.
pub(crate) struct Pace {
    /// Not a pipe, but read like one: each time it tells how many calls became due.
    timer: pipe::Receiver,
    first: Instant,
    interval: Duration,
    /// Calls that were due so far, and those of them that were taken.
    due: u64,
    taken: u64,
}

impl Pace {
    /// The first call is due after `delay`.
    pub(crate) fn new(delay: Duration, interval: Duration) -> anyhow::Result<Pace> {
        // Zero would stop the timer.
        let delay = delay.max(Duration::from_nanos(1));
        let timer =
            timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?;
        let times =
            Itimerspec { it_interval: Timespec::try_from(interval)?, it_value: Timespec::try_from(delay)? };
        let first = Instant::now() + delay;
        timerfd_settime(&timer, TimerfdTimerFlags::empty(), &times)?;
        Ok(Pace { timer: pipe::Receiver::from_owned_fd_unchecked(timer)?, first, interval, due: 0, taken: 0 })
    }

    /// Takes the next call that is due already, as the moment when it was.
    pub(crate) fn take(&mut self) -> Option<Instant> {
        if self.taken == self.due {
            return None;
        }
        let nanoseconds = self.interval.as_nanos() * u128::from(self.taken);
        self.taken += 1;
        Some(self.first + Duration::from_nanos(u64::try_from(nanoseconds).unwrap_or(u64::MAX)))
    }

    /// Waits until another call is due. Nothing is lost if this is given up.
    pub(crate) async fn wait(&mut self) -> anyhow::Result<()> {
        let mut count = [0; 8];
        self.timer.read_exact(&mut count).await?;
        self.due += u64::from_ne_bytes(count);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::target::runtime;

    #[test]
    fn calls_are_taken_once_they_are_due_and_keep_their_moment() {
        let interval = Duration::from_micros(200);
        runtime().unwrap().block_on(async {
            let mut pace = Pace::new(interval, interval).unwrap();
            let mut taken = Vec::new();
            while taken.len() < 50 {
                pace.wait().await.unwrap();
                while let Some(due) = pace.take() {
                    assert!(due <= Instant::now());
                    taken.push(due);
                }
            }
            assert!(taken.windows(2).all(|pair| pair[1] - pair[0] == interval));
        });
    }
}
