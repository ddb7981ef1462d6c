//! Pipelined mode, when only some members know that a membership change is committed (decision 6).
//!
//! A change takes effect at apply. A member that has missed its commit may take itself for a learner, or wait for a removed member.
//! If it has the longest log it also rejects all other candidates, so no leader would ever tell it. Vote requests, their rejections
//! and heartbeat responses therefore carry the sender's last committed entry, in `commit` and `reject_hint`. Go etcd ignores both.

use crate::config::Role;
use crate::log::EntryId;
use crate::message::{is_vote_request, message};
use crate::raft::Raft;
use proto::raftpb::{ConfChangeType, Message, MessageType};
use types::MemberId;

impl Raft {
    /// Adds the last committed entry to an outgoing message of those kinds.
    pub(crate) fn attach_commit(&self, message: &mut Message) {
        if self.shares_commit_in(message) {
            message.commit = self.log.committed();
            // Never 0, which marks a sender that tells nothing.
            message.reject_hint = self.log.term(message.commit).unwrap_or_default().max(1);
        }
    }

    /// A learner takes part in no election, but may be the only member that knows of a removal, and it makes the removed voter exit.
    pub(crate) fn announce_commit(&mut self) {
        let response = |to: MemberId| message(MessageType::MsgHeartbeatResp, to.0);
        let is_learner = self.tracker.progress(self.id).is_some_and(|own| own.is_learner);
        if is_learner && self.shares_commit_in(&response(MemberId(self.id))) {
            self.voters().clone().iter().for_each(|voter| self.send(response(voter)));
        }
    }

    /// Commits the membership changes that `message` shows to be committed.
    pub(crate) fn learn_missed_change(&mut self, message: &Message) {
        if !self.shares_commit_in(message) {
            return;
        }
        let Some(change) = self.change_committed_by(message) else { return };
        // The change may have been committed in the sender's term, so this member must follow no leader of an earlier one.
        let senders_term = message.term - u64::from(message.r#type() == MessageType::MsgPreVote);
        if senders_term > self.term && self.is_lease_valid() {
            return;
        }
        // A campaign ends, because its votes are those of the old voters (contract C13).
        if senders_term > self.term || matches!(self.role, Role::PreCandidate | Role::Candidate) {
            self.become_follower(self.term.max(senders_term), 0);
        }
        self.log.maybe_commit(change);
    }

    fn shares_commit_in(&self, message: &Message) -> bool {
        let is_carrier = match message.r#type() {
            MessageType::MsgVoteResp | MessageType::MsgPreVoteResp => message.reject,
            kind => is_vote_request(kind) || kind == MessageType::MsgHeartbeatResp,
        };
        is_carrier && self.pipeline.is_some() && !self.abstains()
    }

    /// The last change in this log that the sender of `message` knows to be committed, unless this member knows that too.
    fn change_committed_by(&self, message: &Message) -> Option<EntryId> {
        let committed = match message.reject_hint {
            0 => self.promotion_implied_by(message)?,
            term => EntryId { term, index: message.commit },
        };
        let changes = self.log.pending_changes().map(|pending| pending.id);
        changes.filter(|id| id.index > self.log.committed() && self.precedes(*id, committed)).last()
    }

    /// Go etcd sends no commit index, but it asks only voters. So it has applied an entry that makes this member one.
    fn promotion_implied_by(&self, request: &Message) -> Option<EntryId> {
        if !is_vote_request(request.r#type()) || self.tracker.is_voter(self.id) {
            return None;
        }
        let promotion = Some((ConfChangeType::ConfChangeAddNode, self.id));
        let first = self.log.pending_changes().find(|pending| pending.change == promotion)?.id;
        self.precedes(first, EntryId { term: request.log_term, index: request.index }).then_some(first)
    }

    /// Whether every log that has the entry `later` also has `own`, which is an entry of this log.
    fn precedes(&self, own: EntryId, later: EntryId) -> bool {
        own.index <= later.index && (own.term == later.term || self.log.matches(later))
    }
}
