//! Elections in pipelined mode, when the fsync of a vote takes longer than an election timeout.
//!
//! A candidate then times out before its votes arrive. If it dropped them, every election would fail in the same way.

use crate::config::Role;
use crate::raft::Raft;
use proto::raftpb::{Message, MessageType};

/// The election of the current term, as far as this member takes part in it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Election {
    /// The voters that have granted this member their vote.
    granted: Vec<u64>,
    /// This member has voted, and the fsync of that vote is in flight.
    is_vote_volatile: bool,
}

impl Raft {
    /// Counts a vote, and returns whether this member has won its term. A pre-vote round changes neither term nor vote, so
    /// the votes of this term still count during one.
    pub(crate) fn wins_with(&mut self, response: &Message) -> bool {
        let Some(pipeline) = self.pipeline.as_mut().filter(|_| !response.reject) else { return false };
        let granted = &mut pipeline.election.granted;
        if !granted.contains(&response.from) {
            granted.push(response.from);
        }
        // Each member counts its own vote once, and forgets it with its role. So it wins no term twice.
        granted.contains(&self.id) && self.tracker.voters().is_quorum(|id| granted.contains(&id.0))
    }

    /// Notes that this member has voted, for itself or a peer.
    pub(crate) fn vote_cast(&mut self) {
        if let Some(pipeline) = &mut self.pipeline {
            pipeline.election.is_vote_volatile = true;
        }
    }

    /// Takes a message that has waited for the disk.
    pub(crate) fn note_durable(&mut self, message: &Message) {
        let is_vote = message.r#type() == MessageType::MsgVoteResp && message.term == self.term;
        if let Some(pipeline) = self.pipeline.as_mut().filter(|_| is_vote && !message.reject) {
            pipeline.election.is_vote_volatile = false;
        }
    }

    /// Whether a pre-vote must be ignored. The grant would leave together with this member's vote, and depose the leader
    /// that this vote elects.
    pub(crate) fn is_electing(&self) -> bool {
        self.role != Role::Leader && self.pipeline.as_ref().is_some_and(|it| it.election.is_vote_volatile)
    }
}
