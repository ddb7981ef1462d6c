//! A ReadIndex round of the member's own: it shows that the member has applied all that was committed before.
//!
//! The commit index that a follower hears proves nothing, as the leader caps it at what the follower has acknowledged.

use crate::member::replica::Replica;
use bytes::Bytes;
use raft::ReadState;
use std::time::Duration;
use stdx::Instant;
use types::{LogIndex, Term};

/// After this long the request or its response counts as lost.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(crate) struct CatchUp {
    /// The context of every attempt, as a response to any of them counts.
    context: Option<Bytes>,
    asked: Option<(Term, Instant)>,
    /// The commit index at the first attempt.
    floor: LogIndex,
    index: Option<LogIndex>,
}

impl CatchUp {
    /// Asks the leader, unless it has responded. Ticks wake the member for the retries.
    pub fn ask(&mut self, replica: &mut Replica, now: Instant) {
        if self.index.is_some() || replica.is_stopping() || replica.supervisor.state().is_recovering() {
            return;
        }
        let status = replica.raft.status();
        if replica.raft.is_sole_voter() {
            self.index = replica.is_established_leader(&status).then_some(status.commit);
        } else if status.leader.is_some()
            && self.asked.is_none_or(|(term, at)| term != status.term || now >= at + RETRY_INTERVAL)
        {
            if self.asked.replace((status.term, now)).is_none() {
                self.floor = status.commit;
            }
            let fresh = || Bytes::copy_from_slice(&replica.ids.next_id().0.to_be_bytes());
            let context = self.context.get_or_insert_with(fresh).clone();
            replica.raft.read_index(context);
        }
    }

    /// If `state` is a response to this round: the commit index when it began.
    pub fn floor_of(&self, state: &ReadState) -> Option<LogIndex> {
        (self.context.as_ref() == Some(&state.context)).then_some(self.floor)
    }

    /// Returns whether `state` is a response to this round.
    pub fn take(&mut self, state: &ReadState) -> bool {
        let is_own = self.floor_of(state).is_some();
        if is_own {
            self.index.get_or_insert(state.index);
        }
        is_own
    }

    /// The read index, once it is applied.
    pub fn reached(&self, replica: &Replica) -> Option<LogIndex> {
        self.index.filter(|index| *index <= replica.applied())
    }
}
