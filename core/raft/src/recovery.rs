//! When a member that has lost its log may vote again (decision 27). The caller keeps the timers and the files.
//!
//! The member abstains while it receives the log again. Meanwhile it proposes an entry with a nonce. Only a quorum of the
//! others can commit that entry, and its commit settles both kinds of promise that the member has forgotten:
//!
//! - All that the member has acknowledged before, and that was or will be committed, precedes the entry. It has those again.
//! - A candidate that still holds one of its votes campaigned before the entry existed. The quorum now has a newer log than
//!   that candidate had, and had voted in no later term, so the old vote can elect nobody.
//!
//! Of two voters, the other one is no quorum. `pair.rs` says when its log is enough.

use crate::log::EntryId;
use crate::lost_log::Participation;
use crate::message::{is_from_leader, is_vote_request, message, response_to};
use crate::pair::{Bypass, IN_EVERY_QUORUM, TO_NEWCOMER};
use crate::raft::Raft;
use bytes::Bytes;
use proto::raftpb::{Entry, Message, MessageType};
use types::{LogIndex, MemberId, Voters};

/// How many terms two voters must skip. Around a change of the voters, this member may have helped to elect
/// leaders that the other never heard of, and none of their terms may be won again.
const SKIPPED_TERMS: u64 = 1_000_000;

/// What a replicated state says about the earlier runs of a recovering member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Past {
    /// It may have voted.
    Unknown,
    /// It was added, and has no name yet. Such a member proposes its name together with its nonce, so it has helped to elect
    /// nobody among other voters than those of this state, and no terms need to be skipped.
    Newcomer,
}

/// The member list of the sender of a vote request, fetched after that request.
#[derive(Clone, Debug)]
pub struct SendersList {
    /// Its voters.
    pub voters: Voters,
    /// Whether it has other members too.
    pub has_learners: bool,
    /// What it says about the recovering member.
    pub past: Past,
}

/// The recovery of a lost log, during one run of a [`Raft`].
#[derive(Clone, Debug)]
pub struct LogRecovery {
    /// Where a leader has put the entry with the nonce.
    entry: Option<EntryId>,
    leader: Leader,
    /// Of two voters, neither may lead again up to this term.
    skips_to: Option<u64>,
    /// The other of two voters has sent its whole log.
    has_partners_log: bool,
}

/// What the newest leader believes about this member's log.
#[derive(Clone, Debug, Default)]
struct Leader {
    term: u64,
    /// It takes this member to have entries that were lost.
    is_ahead: bool,
    /// The entry before its last append, if that did not fit.
    missing: Option<EntryId>,
    /// That append was rejected since the last heartbeat.
    is_rejected: bool,
}

impl LogRecovery {
    /// Makes `raft` abstain. It must have had no input yet.
    pub fn begin(raft: &mut Raft) -> Self {
        raft.set_participation(Participation::Abstains);
        Self { entry: None, leader: Leader::default(), skips_to: None, has_partners_log: false }
    }

    /// Whether the voters that abstain can recover from the others. A membership change must keep that true.
    pub fn is_possible(voters: &Voters) -> bool {
        let has_survivor = voters.iter().any(|id| voters.may_vote(id) && voters.partner_of(id).is_some());
        voters.is_quorum(|_| true) || has_survivor
    }

    /// The index for a [`Raft::reset_progress`] on the sender of `message`. Every heartbeat gets one, because an acknowledgement
    /// from before the loss can still arrive, and need not show in any message. A needless reset does nothing.
    pub fn reset_after(&self, raft: &Raft, message: &Message) -> Option<LogIndex> {
        (message.r#type() == MessageType::MsgHeartbeat).then(|| LogIndex(raft.log.committed()))
    }

    /// Whether the leader's last heartbeat proves that it takes this member to have entries that it has lost. A Go leader
    /// ignores a reset, and needs a new term.
    pub fn is_leader_ahead(&self) -> bool {
        self.leader.is_ahead
    }

    /// Returns whether Raft may see `message`. `has_nonce` recognizes an entry that no earlier process can have proposed.
    pub fn screen(&mut self, raft: &mut Raft, message: &Message, has_nonce: impl Fn(&Entry) -> bool) -> bool {
        if is_vote_request(message.r#type()) && raft.defers_to(message) {
            let is_to_newcomer = message.context.as_deref() == Some(TO_NEWCOMER);
            return is_to_newcomer || self.has_skipped_terms(raft, message);
        }
        if !is_from_leader(message.r#type()) || message.term < raft.term.max(self.leader.term) {
            return true;
        }
        if message.term > self.leader.term {
            self.leader = Leader { term: message.term, ..Leader::default() };
        }
        let lacks = |id: EntryId| id.index > raft.log.committed() && !raft.log.matches(id);
        match message.r#type() {
            MessageType::MsgHeartbeat => {
                // The commit index is capped by what this member has acknowledged to that leader. The log may reach that far
                // with the entries of a deposed leader.
                let has_other_entries =
                    self.leader.missing.is_some_and(|id| id.index <= message.commit && lacks(id));
                self.leader.is_ahead = message.commit > raft.log.last() || has_other_entries;
                self.leader.is_rejected = false;
                true
            }
            MessageType::MsgApp => {
                let before = EntryId { term: message.log_term, index: message.index };
                if lacks(before) {
                    // A leader that is ahead repeats each rejected append at once.
                    let is_repeated = self.leader.is_rejected && self.leader.missing == Some(before);
                    (self.leader.missing, self.leader.is_rejected) = (Some(before), true);
                    return !is_repeated;
                }
                self.leader.missing = None;
                if let Some(entry) = message.entries.iter().find(|entry| has_nonce(entry)) {
                    self.aim_for(raft, EntryId::of(entry));
                }
                true
            }
            _ => true,
        }
    }

    /// The first entry of a term stays the goal, or a slow member would chase its own retries.
    fn aim_for(&mut self, raft: &Raft, entry: EntryId) {
        if self.needs_entry(raft) && self.entry_in(raft).is_none_or(|known| known.term < entry.term) {
            self.entry = Some(entry);
        }
    }

    /// Whether `message` is a vote request that may come from the other of two voters. The caller must then fetch the sender's
    /// member list, and call [`LogRecovery::with_list`] if it gets one. A list from before the request is no evidence.
    pub fn needs_list_for(message: &Message) -> bool {
        let context = message.context.as_deref().unwrap_or_default();
        is_vote_request(message.r#type()) && matches!(context, [] | IN_EVERY_QUORUM)
    }

    /// Returns `request` as one that member `own` may grant, if its sender lists just the two of them as voters.
    ///
    /// Go etcd says nothing about its log, and may have missed a change. But as leader it can reach only this member, which then
    /// sees the change in its log, and acknowledges nothing. With a learner it could overwrite that learner's entries.
    pub fn with_list(own: MemberId, request: Message, list: &SendersList) -> Message {
        assert!(Self::needs_list_for(&request));
        let is_partner = list.voters.partner_of(own) == Some(MemberId(request.from));
        let context = match list.past {
            Past::Newcomer if is_partner => TO_NEWCOMER,
            Past::Unknown if is_partner && !list.has_learners => IN_EVERY_QUORUM,
            _ => return request,
        };
        Message { context: Some(Bytes::from_static(context)), ..request }
    }

    /// Returns whether `request` is for a term that nobody can have won. If not, tells the candidate such a term.
    fn has_skipped_terms(&mut self, raft: &mut Raft, request: &Message) -> bool {
        let term = *self.skips_to.get_or_insert(request.term.max(raft.term).saturating_add(SKIPPED_TERMS));
        if request.term <= term && request.from != raft.id {
            // A candidate adopts the higher term of a rejection.
            raft.send(Message { term, reject: true, ..message(response_to(request.r#type()), request.from) });
        }
        request.term > term
    }

    /// If a leader that is ahead needs this member for its quorum, silence makes it step down. That gives the new term that a
    /// Go leader needs.
    pub fn withhold(&self, messages: &mut Vec<Message>) {
        messages
            .retain(|message| !self.is_leader_ahead() || message.r#type() != MessageType::MsgHeartbeatResp);
    }

    /// Whether the caller must keep proposing the entry with the nonce.
    pub fn needs_entry(&self, raft: &Raft) -> bool {
        self.entry_in(raft).is_none_or(|entry| entry.index > raft.log.committed())
    }

    /// Returns whether the recovery is complete. The caller then makes the batches that it has taken durable, removes its record
    /// of the loss, and lets the member take part fully. `past` is what the member's own applied state says.
    pub fn conclude(&mut self, raft: &mut Raft, past: Past) -> bool {
        if let Some(entry) = self.entry_in(raft).filter(|entry| entry.index <= raft.durable_index().0) {
            // A quorum of the others has committed it. Only an applied entry gives the voters of its time.
            if entry.index <= raft.log.applied() {
                return true;
            }
            // The partner has appended the entry after the loss, and has sent all that precedes it.
            let is_from_partner = entry.term == raft.term && raft.partner() == Some(raft.leader);
            let has_missed_nothing = raft.bypass(raft.leader, raft.term) == Bypass::Impossible;
            self.has_partners_log |= is_from_partner && has_missed_nothing;
        }
        self.has_partners_log && (past == Past::Newcomer || self.leaves_old_terms(raft))
    }

    /// Deposes a partner that has led since before the loss. Returns whether the new term is on its way to the disk.
    fn leaves_old_terms(&mut self, raft: &mut Raft) -> bool {
        let term = *self.skips_to.get_or_insert(raft.term.saturating_add(SKIPPED_TERMS));
        if raft.term < term {
            raft.become_follower(term, 0);
        }
        raft.hard_state_of_log().term >= term
    }

    fn entry_in(&self, raft: &Raft) -> Option<EntryId> {
        self.entry.filter(|entry| raft.log.matches(*entry))
    }
}
