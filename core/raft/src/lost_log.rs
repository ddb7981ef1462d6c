//! A member that has lost its log, and with it the votes and acknowledgements that it has given (decision 27).

use crate::config::Role;
use crate::pair::ABSTAINS;
use crate::progress::Progress;
use crate::raft::Raft;
use bytes::Bytes;
use proto::raftpb::{Message, MessageType};
use types::{LogIndex, MemberId};

/// What a member may promise to its peers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Participation {
    /// All that Raft asks for.
    #[default]
    Full,
    /// It only receives the log. It confirms no read, acknowledges only entries that are committed already, and votes only
    /// for a candidate that is part of every quorum.
    Abstains,
}

impl Raft {
    /// Sets whether this member may vote and lead. Only a follower may be restricted.
    pub fn set_participation(&mut self, participation: Participation) {
        assert!(participation == Participation::Full || self.role == Role::Follower, "it follows");
        self.participation = participation;
    }

    /// Tells a leader that `member` is sure to have only the entries up to `last`, although it has acknowledged more. Lowering a match index is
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

    /// Removes from an outgoing response what a quorum could count on.
    pub(crate) fn withhold_promises(&self, response: &mut Message) {
        match response.r#type() {
            MessageType::MsgAppResp if !response.reject => {
                response.index = response.index.min(self.log.committed());
                response.context = Some(Bytes::from_static(ABSTAINS));
            }
            MessageType::MsgHeartbeatResp => response.context = None,
            _ => {}
        }
    }
}
