//! Proposals forwarded to the leader: after a fast failover those that were lost fail without waiting for their timeout.

use crate::io::Failure;
use crate::member::replica::Replica;
use raft::Role;
use std::collections::VecDeque;
use types::{RequestId, Term};

/// Proposals that are remembered. Older ones wait for their timeout, as in etcd.
const REMEMBERED_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub(crate) struct Forwarded {
    /// Oldest first, with the term; most are applied by now.
    proposals: VecDeque<(Term, RequestId)>,
    /// The term in which a leader was lost, until its proposals have failed.
    lost_in: Option<Term>,
}

impl Forwarded {
    /// Remembers a proposal that Raft has taken, if it forwards it.
    pub fn remember(&mut self, replica: &Replica, id: RequestId) {
        let status = replica.raft.status();
        if status.role == Role::Follower {
            if self.proposals.len() == REMEMBERED_MAX {
                self.proposals.pop_front();
            }
            self.proposals.push_back((status.term, id));
        }
    }

    /// Forgets a proposal that has not reached the leader, and will go to the next.
    pub fn came_back(&mut self, id: RequestId) {
        if let Some(position) = self.proposals.iter().rposition(|(_, forwarded)| *forwarded == id) {
            self.proposals.remove(position);
        }
    }

    pub fn leader_lost(&mut self, term: Term) {
        self.lost_in = Some(term);
    }

    /// Once an entry of a later term is applied, so is everything that the lost leader replicated. The outcome of the
    /// rest is unknown: that leader may be alive after all, and forward them itself.
    pub fn fail_lost(&mut self, replica: &mut Replica) {
        let Some(lost_in) = self.lost_in else { return };
        let status = replica.raft.status();
        if status.leader.is_some() && status.term == lost_in {
            // The leader is back.
            self.lost_in = None;
        } else if replica.raft.term_of(replica.applied()).is_some_and(|term| term > lost_in) {
            self.lost_in = None;
            while let Some((_, id)) = self.proposals.pop_front_if(|(term, _)| *term <= lost_in) {
                replica.outbox.fail(id, Failure::LeaderChanged);
            }
        }
    }
}
