//! A member that has lost its log, and with it the votes and acknowledgements that it has given (decision 27).

use crate::config::Role;
use crate::log::EntryId;
use crate::progress::Progress;
use crate::raft::Raft;
use proto::raftpb::{Message, MessageType};
use types::{LogIndex, MemberId};

/// What a member may promise to its peers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Participation {
    /// All that Raft asks for.
    #[default]
    Full,
    /// It votes and acknowledges, but does not campaign.
    NeverLeads,
    /// It only receives the log. It does not vote, confirms no read, and acknowledges only entries that are committed
    /// already, so no quorum depends on it.
    Abstains,
}

impl Raft {
    /// Sets whether this member may vote and lead. Only a follower may be restricted.
    pub fn set_participation(&mut self, participation: Participation) {
        assert!(participation == Participation::Full || self.role == Role::Follower, "it follows");
        self.participation = participation;
    }

    /// Tells a leader that the log of `member` ends at `last`, although it has acknowledged more. Lowering a match index is
    /// safe: it only delays commits.
    pub fn reset_progress(&mut self, member: MemberId, last: LogIndex) {
        if self.role != Role::Leader || member.0 == self.id {
            return;
        }
        let fresh = Progress::new(member.0, self.log.last() + 1, self.config.inflight);
        if let Some(progress) = self.tracker.progress_mut(member.0).filter(|it| it.matched > last.0) {
            *progress = Progress { is_learner: progress.is_learner, is_recently_active: true, ..fresh };
            self.send_append(member.0);
        }
    }

    pub(crate) fn abstains(&self) -> bool {
        self.participation == Participation::Abstains
    }

    /// Whether `candidate` gets the vote although its log ends at `theirs`, before this member's.
    ///
    /// A leader sends entries before its own fsync, so a crash can leave it behind a follower that may not lead. Of two voters
    /// both must have an entry for it to be committed, so the entries that the candidate lacks are not.
    pub(crate) fn defers_to(&self, candidate: u64, theirs: EntryId) -> bool {
        let is_pair = self.tracker.voters().len() == 2 && !self.log.has_pending_conf_change();
        let are_both_voters = self.tracker.is_voter(self.id) && self.tracker.is_voter(candidate);
        self.participation == Participation::NeverLeads
            && is_pair
            && are_both_voters
            && theirs.index >= self.log.committed()
    }

    /// Removes from an outgoing response what a quorum could count on.
    pub(crate) fn withhold_promises(&self, response: &mut Message) {
        match response.r#type() {
            MessageType::MsgAppResp if !response.reject => {
                response.index = response.index.min(self.log.committed());
            }
            MessageType::MsgHeartbeatResp => response.context = None,
            MessageType::MsgVoteResp | MessageType::MsgPreVoteResp => {
                assert!(response.reject, "a member that abstains grants no vote");
            }
            _ => {}
        }
    }
}
