//! Which entries may have been committed long before this member applied them. A backup cannot date those.
//!
//! The link may have delayed any message of the leader, and a leader may have been replaced. Only a round trip shows that a member is
//! current, so one with a backup keeps asking for a read index. A leader also knows when it appended its own entries, and none
//! was committed before that. This dates the first writes after a long election or the loss of a quorum.

use crate::member::integrity::catch_up::CatchUp;
use crate::member::replica::Replica;
use crate::member::timers::Timer;
use raft::ReadState;
use std::collections::VecDeque;
use std::time::Duration;
use stdx::Instant;
use types::LogIndex;

/// The error that the manual allows for a member's times. On a slower cluster, a restore by time fails instead of guessing.
const AGE_MAX: Duration = Duration::from_secs(2);
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
const LOG_END_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(crate) struct CommitAge {
    /// The applied index after the last pass.
    applied: LogIndex,
    /// Everything that was committed by this time is applied.
    current_at: Option<Instant>,
    /// The probe in flight, and when it began.
    next: Option<(Instant, CatchUp)>,
    /// Times within the last [`AGE_MAX`], oldest first, each with the last index of the Raft log then.
    log_ends: VecDeque<(Instant, LogIndex)>,
    late_until: LogIndex,
    /// It has had a peer since its boot.
    has_had_peer: bool,
}

impl CommitAge {
    pub fn new(replica: &Replica) -> Self {
        let late_until = if replica.raft.is_sole_voter() { LogIndex(0) } else { replica.applied() };
        Self { applied: replica.applied(), late_until, ..Self::default() }
    }

    /// Call it before Raft's messages are taken.
    pub fn probe(&mut self, replica: &mut Replica, now: Instant) {
        // Nothing is committed without a sole voter, but a learner may show an entry long before that has applied it.
        if replica.is_alone() {
            // A leader that was removed may have committed the rest of the Raft log long before this member learned of the removal.
            if !self.has_had_peer || replica.is_established_leader(&replica.raft.status()) {
                self.current_at = Some(now);
            }
            self.next = None;
            return;
        }
        self.has_had_peer = true;
        if self.next.is_none() && replica.timers.restart_if_due(Timer::CommitAge, now, PROBE_INTERVAL) {
            self.next = Some((now, CatchUp::default()));
        }
        if let Some((_, round)) = &mut self.next {
            round.ask(replica, now);
        }
    }

    /// Returns whether `state` is the response to its probe.
    pub fn take(&mut self, state: &ReadState) -> bool {
        self.next.as_mut().is_some_and(|(_, round)| round.take(state))
    }

    /// Call it after apply, before a view is published.
    pub fn advance(&mut self, replica: &Replica, now: Instant) {
        let applied = replica.applied();
        let before = std::mem::replace(&mut self.applied, applied);
        self.note_log_end(replica, now);
        if self.current_at.is_none_or(|at| now > at + AGE_MAX) {
            let last_old = applied.min(self.appended_recently_after(replica));
            if last_old > before {
                self.late_until = last_old;
            }
        }
        let reached = self.next.take_if(|(_, round)| round.reached(replica).is_some());
        self.current_at = reached.map(|(at, _)| at).or(self.current_at);
    }

    fn note_log_end(&mut self, replica: &Replica, now: Instant) {
        while self.log_ends.pop_front_if(|(at, _)| now > *at + AGE_MAX).is_some() {}
        if self.log_ends.back().is_none_or(|(at, _)| now >= *at + LOG_END_INTERVAL) {
            self.log_ends.push_back((now, replica.raft.status().last));
        }
    }

    /// This member has appended all entries after the result itself, as the leader, within the last [`AGE_MAX`].
    fn appended_recently_after(&self, replica: &Replica) -> LogIndex {
        // Another leader may have committed these long before they arrived here. On a follower, that is all entries.
        let last_foreign = LogIndex(replica.raft.status().own_term_start.0 - 1);
        let (_, log_end) = *self.log_ends.front().expect("this pass has left one");
        last_foreign.max(log_end)
    }

    pub fn late_until(&self) -> LogIndex {
        self.late_until
    }
}
