//! A leader whose process has ended: the others elect another one at once, not after an election timeout, and answer what it
//! took with it (decision 10).

use crate::io::{Failure, Reply};
use crate::member::Member;
use bytes::Bytes;
use prost::Message as _;
use proto::etcdserverpb::InternalRaftRequest;
use raft::Role;
use std::collections::VecDeque;
use types::{MemberId, RequestId, Term};

/// For how many words longer than the one before it a member waits until it stands for election itself. Members may get the
/// first word one after the other, and must not take each other's votes.
const PATIENCE: usize = 2;
/// Elections without an outcome after which the usual timeouts count: a disk may need longer for a vote than they are apart.
const ELECTIONS_MAX: usize = 2;

/// Proposals passed on to the leader that are remembered. The oldest of more than these end when time is up, as in etcd.
const PASSED_ON_MAX: usize = 10_000;

/// The leader that was lost.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FastFailover {
    left_by: MemberId,
    /// The newest one known.
    term: Term,
    /// How many have begun since the leader was lost: somebody stood for election in each.
    elections: usize,
    /// How often word of the loss has come in this term.
    words: usize,
}

/// What this member has passed on to leaders for its clients.
#[derive(Debug, Default)]
pub(crate) struct PassedOn {
    /// In order, with the term; many are done by now.
    proposals: VecDeque<(Term, RequestId)>,
    /// The term in which a leader was lost, until its proposals are answered.
    lost_in: Option<Term>,
}

impl PassedOn {
    /// Forgets a proposal that has not reached the leader, and goes to the next one.
    pub fn came_back(&mut self, data: &Bytes) {
        if self.proposals.is_empty() {
            return;
        }
        let header = InternalRaftRequest::decode(data.clone()).ok().and_then(|request| request.header);
        // It is one of the last.
        let is_it = |(_, id): &(Term, RequestId)| header.as_ref().is_some_and(|header| header.id == id.0);
        if let Some(position) = self.proposals.iter().rposition(is_it) {
            self.proposals.remove(position);
        }
    }
}

impl Member {
    /// Remembers a proposal if it is passed on.
    pub(crate) fn remember(&mut self, id: RequestId) {
        let status = self.raft.status();
        if status.role == Role::Follower {
            let proposals = &mut self.passed_on.proposals;
            if proposals.len() == PASSED_ON_MAX {
                proposals.pop_front();
            }
            proposals.push_back((status.term, id));
        }
    }

    /// Answers whoever waits for what a lost leader took with it: once an entry of a later term is applied, so is everything
    /// that others had from it. The answer is that nobody knows, as the leader may live after all and pass it on.
    pub(crate) fn answer_what_is_lost(&mut self) {
        let Some(lost_in) = self.passed_on.lost_in else { return };
        let status = self.raft.status();
        if status.leader.is_some() && status.term == lost_in {
            // It was heard again: nothing is lost.
            self.passed_on.lost_in = None;
            return;
        }
        let applied = self.apply.applier().applied().0;
        if self.raft.term_of(applied).is_none_or(|term| term <= lost_in) {
            return;
        }
        self.passed_on.lost_in = None;
        while let Some((_, id)) = self.passed_on.proposals.pop_front_if(|(term, _)| *term <= lost_in) {
            self.replies.push(Reply { id, result: Err(Failure::LeaderChanged) });
        }
    }

    /// Takes word that the process of `id` has ended. Whoever was led by it forgets it, which frees its vote, and stands for
    /// election when its turn has come. Nothing happens to a leader that a minority believes to be gone: the others do
    /// not answer a pre-vote while they hear it.
    pub(crate) fn process_ended(&mut self, id: MemberId) {
        let own = self.settings.own;
        if !self.settings.timing.has_pre_vote || self.shutdown.ignores_peers || id == own {
            return;
        }
        let status = self.raft.status();
        if status.leader == Some(id) {
            self.raft.forget_leader();
            self.passed_on.lost_in = Some(status.term);
            self.failover = Some(FastFailover { left_by: id, term: status.term, elections: 0, words: 0 });
        } else if status.leader.is_some() {
            self.failover = None;
        }
        let Some(failover) = self.failover.as_mut().filter(|failover| failover.left_by == id) else { return };
        if failover.term != status.term {
            // Whoever stands for election in it may still win, so everybody waits for longer.
            *failover =
                FastFailover { term: status.term, elections: failover.elections + 1, words: 0, ..*failover };
        }
        failover.words += 1;
        let voters = self.raft.conf_state().voters;
        let turn = voters.iter().filter(|voter| **voter != id.0).position(|voter| *voter == own.0);
        let has_turn = turn.is_some_and(|turn| failover.words > PATIENCE * (turn + failover.elections));
        if has_turn && failover.elections < ELECTIONS_MAX {
            self.raft.campaign();
        }
    }
}
