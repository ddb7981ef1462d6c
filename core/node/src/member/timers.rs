//! All timers of a member in one table, from which the driver's single timer is set.

use std::time::Duration;
use stdx::Instant;

/// What a member waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Timer {
    /// Raft's next tick.
    Tick,
    /// A stopping or quarantined leader gives up its leadership transfer.
    Handover,
    /// A member that was removed exits.
    Leave,
    /// The next round of proposals begins.
    WriteBatch,
    /// The next ReadIndex round begins, or one is retried.
    Reads,
    /// The write buffer is frozen, or a compaction goes on.
    Apply,
    /// A proposal of the member's own is due or retried.
    InternalProposal,
    /// An orphaned alarm is disarmed.
    Alarms,
    /// The size of the backend is checked.
    Maintenance,
    /// The next lease expires.
    Leases,
    /// A member with a backup checks that it is current.
    CommitAge,
    /// The peers get this member's status.
    Status,
    /// A member that has lost its Raft log proposes its entry again.
    RecoveryEntry,
    /// It asks again for a leader of a later term.
    RecoveryTransfer,
    /// It tells the operator what it waits for.
    RecoveryReminder,
}

impl Timer {
    /// The timers from here on are checked at the next tick. They do not wake an idle member by themselves.
    const FIRST_LAZY: usize = Self::Status as usize;
    const COUNT: usize = Self::RecoveryReminder as usize + 1;
}

/// When each timer expires.
#[derive(Debug, Default)]
pub(crate) struct Timers([Option<Instant>; Timer::COUNT]);

impl Timers {
    /// Starts a timer, or stops it with `None`.
    pub fn set(&mut self, timer: Timer, at: impl Into<Option<Instant>>) {
        self.0[timer as usize] = at.into();
    }

    pub fn get(&self, timer: Timer) -> Option<Instant> {
        self.0[timer as usize]
    }

    pub fn is_expired(&self, timer: Timer, now: Instant) -> bool {
        self.get(timer).is_some_and(|at| at <= now)
    }

    /// For periodic work: unless the timer is still running, starts it and returns true.
    pub fn restart_if_due(&mut self, timer: Timer, now: Instant, period: Duration) -> bool {
        let is_due = self.get(timer).is_none_or(|at| at <= now);
        if is_due {
            self.set(timer, now + period);
        }
        is_due
    }

    /// When the driver must wake the member. Work whose timer has expired waits for an input.
    pub fn next(&self, now: Instant) -> Option<Instant> {
        self.0[..Timer::FIRST_LAZY].iter().flatten().copied().filter(|at| *at > now).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_driver_is_woken_for_the_first_running_timer_that_is_not_lazy() {
        let mut timers = Timers::default();
        [(Timer::Tick, 30), (Timer::Leases, 20), (Timer::Apply, 10)]
            .into_iter()
            .for_each(|(it, at)| timers.set(it, Instant::from_nanos(at)));
        assert!(
            timers.restart_if_due(Timer::Status, Instant::from_nanos(10), Duration::from_nanos(5))
                && !timers.restart_if_due(Timer::Status, Instant::from_nanos(14), Duration::from_nanos(5))
        );
        assert_eq!(
            [9, 10, 20, 30].map(|now| timers.next(Instant::from_nanos(now)).map(Instant::as_nanos)),
            [Some(10), Some(20), Some(30), None]
        );
    }
}
