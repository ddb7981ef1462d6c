//! A founder cannot tell its first start from a start after the loss of its disk. Only its peers can (decision 27).

use crate::lost_log::Participation;
use crate::message::is_from_leader;
use crate::raft::Raft;
use proto::raftpb::{Message, MessageType};

/// The term of the entries of a [bootstrap](crate::bootstrap()), which has no leader.
pub(crate) const FIRST_TERM: u64 = 1;

impl Raft {
    /// Whether `message` must be withheld from [`Raft::step`] until its sender has confirmed that this member has never
    /// run. If it has run, it has lost its log, and must recover it.
    ///
    /// This holds only while the log has nothing but bootstrap entries. A real bootstrap asks nobody before its first
    /// commit: a candidate with such a log knows of no earlier run.
    pub fn must_ask_sender_of(&self, message: &Message) -> bool {
        let is_blank = self.log.last_id().term == FIRST_TERM && self.log.available_snapshot().is_none();
        if !is_blank || self.participation != Participation::Full {
            return false;
        }
        match message.r#type() {
            MessageType::MsgVote | MessageType::MsgPreVote => message.log_term > FIRST_TERM,
            kind => is_from_leader(kind) && (message.term, message.from) != (self.term, self.vote),
        }
    }
}
