//! Fast failover: when the leader's process has exited, followers campaign without an election timeout (decision 10).

use crate::member::leadership::arbiter;
use crate::member::replica::Replica;
use types::{MemberId, Term};

/// Campaigns are staggered to avoid split votes: each voter waits for this many more `Input::Gone` than the previous one.
const STAGGER: usize = 2;
/// Failed elections after which the usual timeouts apply: a vote's fsync may take longer than the stagger.
const ELECTIONS_MAX: usize = 2;
/// Pre-votes of one term after which they apply too: no quorum is there. The transport reports ten times a second, so these outlast
/// the default election timeout, after which a Go member votes.
const ATTEMPTS_MAX: usize = 20;

#[derive(Debug, Default)]
pub(crate) struct FastFailover {
    lost: Option<LostLeader>,
}

#[derive(Clone, Copy, Debug)]
struct LostLeader {
    id: MemberId,
    /// The newest term known.
    term: Term,
    /// Terms begun since the loss.
    elections: usize,
    /// `Input::Gone` received in this term.
    notifications: usize,
}

impl FastFailover {
    /// Takes the report that the process of `id` has exited. If that is the leader, its term is returned.
    pub fn process_ended(&mut self, replica: &mut Replica, id: MemberId) -> Option<Term> {
        let config = &replica.config;
        if !config.fast_failover
            || !config.timing.has_pre_vote
            || replica.ignores_peers()
            || id == replica.own
        {
            return None;
        }
        let status = replica.raft.status();
        if status.leader == Some(id) {
            self.lost = Some(LostLeader { id, term: status.term, elections: 0, notifications: 0 });
        } else if status.leader.is_some() {
            self.lost = None;
        }
        let lost = self.lost.as_mut().filter(|lost| lost.id == id)?;
        if lost.term != status.term {
            // The candidate of that term may still win, so all wait longer.
            *lost = LostLeader { id, term: status.term, elections: lost.elections + 1, notifications: 0 };
        }
        lost.notifications += 1;
        let (voters, own) = (replica.voters().without(id), replica.own);
        let turn = voters.iter().filter(|voter| voters.may_vote(*voter)).position(|voter| voter == own);
        let attempt =
            turn.map_or(0, |turn| lost.notifications.saturating_sub(STAGGER * (turn + lost.elections)));
        let has_turn = (1..=ATTEMPTS_MAX).contains(&attempt);
        arbiter::leader_exited(replica, has_turn && lost.elections < ELECTIONS_MAX);
        (status.leader == Some(id)).then_some(status.term)
    }
}
