//! Two voters, of which one has lost its log (decision 27).
//!
//! The survivor is no quorum, but it is part of every quorum, so it has every committed entry. That holds only if the voters
//! are still these two, which no member list shows: a change may have taken effect on the others. But no change commits
//! without the survivor, so its log has every change that could have.

use crate::blank::FIRST_TERM;
use crate::config::{Error, Role};
use crate::log::{EntryId, PendingChange};
use crate::raft::Raft;
use proto::raftpb::{ConfChangeType, Message, MessageType};
use types::MemberId;

/// The context of a vote request to the other of two voters: no quorum can have formed without the candidate.
pub(crate) const IN_EVERY_QUORUM: &[u8] = b"oxetcd-pair";
/// The same request, once the candidate's member list has shown that its receiver has never voted. It is not sent.
pub(crate) const TO_NEWCOMER: &[u8] = b"oxetcd-pair-new";
/// The same request, if the candidate cannot rule that out.
const MAY_BE_BYPASSED: &[u8] = b"oxetcd-pair-changing";
/// The context of the acknowledgements of a member that abstains.
pub(crate) const ABSTAINS: &[u8] = b"oxetcd-abstains";

/// What a log tells about the quorums that one of two voters may have missed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bypass {
    Impossible,
    /// This learner may have been promoted. Each such quorum includes it.
    Through(u64),
    Unknown,
}

impl Raft {
    /// The other voter, if this member is one of two.
    pub(crate) fn partner(&self) -> Option<u64> {
        self.voters().partner_of(MemberId(self.id)).map(|id| id.0)
    }

    /// Whether the pending changes of terms before `term` may have let a quorum form without `survivor`.
    ///
    /// The changes of `term` itself do not count, because its leader knows whether it has committed them.
    pub(crate) fn bypass(&self, survivor: u64, term: u64) -> Bypass {
        if self.log.has_unapplied_conf_change() {
            return Bypass::Unknown;
        }
        let mut bypass = Bypass::Impossible;
        for pending in self.log.pending_changes().filter(|pending| pending.id.term < term) {
            bypass = match pending.change {
                Some((ConfChangeType::ConfChangeAddNode, id)) => match self.tracker.progress(id) {
                    Some(known) if !known.is_learner => bypass,
                    Some(_) if bypass == Bypass::Impossible => Bypass::Through(id),
                    _ => return Bypass::Unknown,
                },
                Some((ConfChangeType::ConfChangeRemoveNode, id)) if id == survivor => return Bypass::Unknown,
                Some(_) => bypass,
                None => return Bypass::Unknown,
            };
        }
        bypass
    }

    /// The pending change that will leave two voters. Each of them then relies on having every committed entry, so the voters
    /// before it must commit nothing beyond it.
    pub(crate) fn commit_limit(&self) -> Option<EntryId> {
        let leaves_pair = |pending: &&PendingChange| {
            let after = match pending.change {
                Some((ConfChangeType::ConfChangeAddNode, id)) => self.voters().clone().with(MemberId(id)),
                Some((ConfChangeType::ConfChangeRemoveNode, id)) => {
                    self.voters().clone().without(MemberId(id))
                }
                _ => return false,
            };
            after != *self.voters() && after.iter().any(|id| after.partner_of(id).is_some())
        };
        self.log
            .pending_changes()
            .find(leaves_pair)
            .filter(|_| self.pipeline.is_some())
            .map(|pending| pending.id)
    }

    /// [`Raft::step`] for a sender that may run Go etcd, which has no such limit. This member enforces it instead: it acknowledges
    /// nothing beyond a removal of the leader or of itself that may leave two voters. Only one of those two would have the entry.
    ///
    /// # Errors
    /// As [`Raft::step`].
    pub fn step_from_go(&mut self, message: Message) -> Result<(), Error> {
        let (leader, term) = (message.from, message.term);
        self.step(message)?;
        let may_leave_pair = self.voters().len() <= 2 + self.log.pending_changes().count();
        let removes_either = |pending: &&PendingChange| {
            let Some((ConfChangeType::ConfChangeRemoveNode, id)) = pending.change else { return false };
            may_leave_pair && (id == leader || id == self.id)
        };
        let Some(removal) = self.log.pending_changes().find(removes_either) else { return Ok(()) };
        // A leader commits an inherited removal only with an entry of its own term.
        let limit = (removal.id.index..=self.log.last()).find(|index| self.log.term(*index) == Some(term));
        for held in &mut self.messages_after_persist {
            if (held.r#type(), held.to, held.reject) == (MessageType::MsgAppResp, leader, false) {
                held.index = held.index.min(limit.unwrap_or(u64::MAX));
            }
        }
        Ok(())
    }

    /// Sends the requests of a candidate that is one of two voters.
    pub(crate) fn ask_partner(&mut self, partner: u64) {
        let bypass = self.bypass(self.id, u64::MAX);
        let context = if bypass == Bypass::Impossible { IN_EVERY_QUORUM } else { MAY_BE_BYPASSED };
        self.request_vote(partner, Some(context));
        if let Bypass::Through(learner) = bypass {
            self.request_vote(learner, None);
        }
    }

    /// A learner that may have been promoted grants its vote only if it has nothing that this candidate lacks. The partner is
    /// then asked again.
    pub(crate) fn take_learners_vote(&mut self, response: &Message) {
        let Some(partner) = self.partner().filter(|_| self.pipeline.is_some()) else { return };
        if !response.reject && self.bypass(self.id, u64::MAX) == Bypass::Through(response.from) {
            self.request_vote(partner, Some(IN_EVERY_QUORUM));
        }
    }

    /// Whether a member that has lost its log may grant `request`, even if its own log is longer.
    ///
    /// A leader sends entries before its own fsync, so a crash can leave it behind. Those entries were not committed.
    pub(crate) fn defers_to(&self, request: &Message) -> bool {
        self.abstains()
            && matches!(request.context.as_deref(), Some(IN_EVERY_QUORUM | TO_NEWCOMER))
            // A candidate with nothing but its bootstrap may have lost its log too.
            && request.log_term > FIRST_TERM
            && request.index >= self.log.committed()
    }

    /// Lets the learner stand in for a partner that abstains, until the leader has committed the promotion that it inherited.
    /// Returns whether `response` led to that commit.
    ///
    /// Leader and learner are a quorum of the new voters, and meet every quorum of the old ones.
    pub(crate) fn commits_promotion_after(&mut self, response: &Message) -> bool {
        assert!(self.role == Role::Leader && response.r#type() == MessageType::MsgAppResp);
        let is_from_abstainer = response.context.as_deref() == Some(ABSTAINS);
        if !is_from_abstainer || self.partner() != Some(response.from) {
            return false;
        }
        let Bypass::Through(learner) = self.bypass(self.id, self.term) else { return false };
        let first = EntryId { term: self.term, index: self.own_term_start };
        let has_it = |id| self.tracker.progress(id).is_some_and(|progress| progress.matched >= first.index);
        has_it(self.id) && has_it(learner) && self.log.maybe_commit(first)
    }
}
