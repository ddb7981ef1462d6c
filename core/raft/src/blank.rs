//! A member without a Raft log votes only in a cluster's first election (decision 27).
//!
//! Its directory looks the same before its first start and after the loss of its disk, and the peers that it reaches may not know
//! which it is. So it assumes the loss as soon as any message shows that the cluster has had a leader.
//!
//! A vote in the first election exempts it. A quorum had no log at that time, so nothing was committed that the member could have
//! forgotten. Without the exemption, a first leader that crashes at once would leave no quorum to recover from.

use crate::lost_log::Participation;
use crate::message::is_response;
use crate::raft::Raft;
use proto::raftpb::{Message, MessageType};

/// The term of the entries of a [bootstrap](crate::bootstrap()), which has no leader.
pub(crate) const FIRST_TERM: u64 = 1;

/// What the caller must do with a peer's message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// Pass it on to [`Raft::step`].
    Step,
    /// Drop it.
    Ignore,
    /// Drop it, and start again with an empty log and a [`LogRecovery`](crate::LogRecovery).
    Recover,
}

impl Raft {
    /// Whether the log has nothing but bootstrap entries, and is not being recovered. A restored member has a snapshot.
    pub fn is_blank(&self) -> bool {
        self.log.last_id().term <= FIRST_TERM
            && self.log.available_snapshot().is_none()
            && self.participation == Participation::Full
    }

    /// Call it before each [`Raft::step`].
    pub fn admission_of(&self, message: &Message) -> Admission {
        if !self.is_blank() {
            Admission::Step
        } else if self.vote == 0 && self.shows_leader(message) {
            // The bootstrap entries name the peers to recover from.
            if self.log.has_unapplied_conf_change() { Admission::Ignore } else { Admission::Recover }
        } else if self.would_erase_vote(message) || self.is_stale_grant(message) {
            Admission::Ignore
        } else {
            Admission::Step
        }
    }

    /// Whether a campaign needs a pre-vote even if that is turned off: the member's vote for itself must not exempt it unless a
    /// quorum has no log.
    pub(crate) fn needs_first_pre_vote(&self) -> bool {
        self.pipeline.is_some() && self.is_blank() && !self.is_sole_voter()
    }

    /// Whether `message` is no part of a first election.
    fn shows_leader(&self, message: &Message) -> bool {
        match message.r#type() {
            // Only founders hold the first election.
            MessageType::MsgVote | MessageType::MsgPreVote => {
                message.log_term > FIRST_TERM || self.log.last() == 0
            }
            // An oxetcd member rejects with the term of its last committed entry.
            MessageType::MsgVoteResp | MessageType::MsgPreVoteResp => message.reject_hint > FIRST_TERM,
            _ => message.term > 0,
        }
    }

    /// A pre-vote that was granted to this member before it lost its log says nothing about a first election.
    fn is_stale_grant(&self, message: &Message) -> bool {
        message.r#type() == MessageType::MsgPreVoteResp && !message.reject && message.term > self.term + 1
    }

    /// The vote is the only record of the exemption, so only another vote or a leader may end its term.
    fn would_erase_vote(&self, message: &Message) -> bool {
        let is_grant = message.r#type() == MessageType::MsgPreVoteResp && !message.reject;
        is_response(message.r#type()) && !is_grant && message.term > self.term
    }
}
