//! Decides when a leader piggybacks its commit index on the next append instead of sending it separately.

use crate::member::replica::Replica;
use crate::member::timers::Timer;
use raft::CommitUpdates;
use types::LogIndex;

/// Appends in a row after which the next one is expected.
const STEADY_APPENDS: u32 = 8;

/// Invariant: only a steady stream of appends delays an update, and never one that a request waits for.
#[derive(Debug, Default)]
pub(crate) struct CommitPacer {
    last: LogIndex,
    /// The stream ends if no append comes until then.
    deadline: u64,
    streak: u32,
}

impl CommitPacer {
    /// Flushes Raft's pending appends. A commit index update is delayed by at most two batch intervals.
    pub fn flush(&mut self, replica: &mut Replica, now: u64, interval_ns: u64) {
        if now >= self.deadline {
            self.streak = 0;
        }
        let last = replica.raft.status().last;
        if std::mem::replace(&mut self.last, last) != last {
            (self.deadline, self.streak) = (now + 2 * interval_ns, self.streak.saturating_add(1));
        }
        let updates = if self.streak > STEADY_APPENDS { CommitUpdates::Awaited } else { CommitUpdates::All };
        let is_holding = replica.raft.flush(updates);
        replica.timers.set(Timer::CommitUpdate, is_holding.then_some(self.deadline));
    }
}
