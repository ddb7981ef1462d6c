//! Campaigns, votes and role changes.

use crate::config::{Error, Role};
use crate::event::EventKind;
use crate::log::EntryId;
use crate::lost_log::Participation;
use crate::message::{CAMPAIGN_TRANSFER, message, response_to};
use crate::raft::Raft;
use crate::tracker::VoteResult;
use bytes::Bytes;
use proto::raftpb::{Entry, Message, MessageType};
use types::MemberId;

/// The kind of campaign.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Campaign {
    /// A pre-vote round.
    Pre,
    /// An ordinary election.
    Real,
    /// An election for a leadership transfer, in which voters ignore the leader lease.
    Transfer,
}

impl Raft {
    /// Starts a campaign if this member is eligible, with a pre-vote if that is configured. In pipelined mode a learner tells
    /// the voters its commit index instead.
    pub fn campaign(&mut self) {
        self.announce_commit();
        let has_pre_vote = self.config.has_pre_vote || self.needs_first_pre_vote();
        self.stand(if has_pre_vote { Campaign::Pre } else { Campaign::Real });
    }

    /// Starts an election without a pre-vote, after `MsgTimeoutNow`.
    pub(crate) fn campaign_for_transfer(&mut self) {
        self.stand(Campaign::Transfer);
    }

    fn stand(&mut self, why: Campaign) {
        if self.role == Role::Leader || !self.is_promotable() || self.term == u64::MAX {
            return;
        }
        // An unapplied configuration change may have removed this member or changed the voters (contract C13).
        if !self.log.has_unapplied_conf_change() {
            self.record(EventKind::ElectionStarted);
            self.ask_for_votes(why);
        } else if !self.is_sole_voter() {
            self.record(EventKind::ElectionPostponed);
        }
    }

    /// Whether this member may lead: it is a voter, is not installing a snapshot, and takes part fully.
    pub(crate) fn is_promotable(&self) -> bool {
        self.tracker.progress(self.id).is_some_and(|progress| !progress.is_learner)
            && !self.log.has_incoming_snapshot()
            && self.participation == Participation::Full
    }

    fn ask_for_votes(&mut self, why: Campaign) {
        if why == Campaign::Pre {
            self.become_pre_candidate();
        } else {
            self.become_candidate();
        }
        for MemberId(id) in self.voters().clone().iter() {
            if id == self.id {
                // Like any other vote, the member's own counts only once it is durable (contract C3).
                let (request, term) = self.ballot();
                self.send(Message { term, ..message(response_to(request), id) });
            } else if why == Campaign::Transfer {
                self.request_vote(id, Some(CAMPAIGN_TRANSFER));
            } else if self.pipeline.is_some() && self.partner() == Some(id) {
                self.ask_partner(id);
            } else {
                self.request_vote(id, None);
            }
        }
    }

    /// What this candidate asks for, and in which term.
    fn ballot(&self) -> (MessageType, u64) {
        match self.role {
            Role::PreCandidate => (MessageType::MsgPreVote, self.term + 1),
            Role::Candidate => (MessageType::MsgVote, self.term),
            Role::Follower | Role::Leader => unreachable!("only a candidate asks for votes"),
        }
    }

    pub(crate) fn request_vote(&mut self, to: u64, context: Option<&'static [u8]>) {
        let ((kind, term), last) = (self.ballot(), self.log.last_id());
        let context = context.map(Bytes::from_static);
        self.send(Message { term, log_term: last.term, index: last.index, context, ..message(kind, to) });
        self.record(EventKind::VoteRequested { kind, to });
    }

    pub(crate) fn is_from_transfer(message: &Message) -> bool {
        message.context.as_deref() == Some(CAMPAIGN_TRANSFER)
    }

    /// Responds to a vote or pre-vote request. Learners respond too, because the candidate may already know of their promotion.
    pub(crate) fn answer_vote_request(&mut self, kind: MessageType, request: &Message) {
        let can_vote = self.vote == request.from
            || self.vote == 0 && self.leader == 0
            || kind == MessageType::MsgPreVote && request.term > self.term;
        let theirs = EntryId { term: request.log_term, index: request.index };
        let is_granted = can_vote && (self.log.is_up_to_date(theirs) || self.defers_to(request));
        self.record(EventKind::Voted { request: request.into(), is_granted });
        // A grant carries the term of the request, which for a pre-vote is ahead of this member's term.
        let term = if is_granted { request.term } else { self.term };
        self.send(Message { term, reject: !is_granted, ..message(response_to(kind), request.from) });
        if is_granted && kind == MessageType::MsgVote {
            assert_eq!(request.term, self.term, "a vote is cast in the current term");
            assert!(self.vote == 0 || self.vote == request.from, "a member casts one vote per term");
            self.election_elapsed = 0;
            self.vote = request.from;
            self.vote_cast();
        }
    }

    pub(crate) fn step_candidate(&mut self, kind: MessageType, received: Message) -> Result<(), Error> {
        match kind {
            MessageType::MsgProp => Err(Error::NoLeader),
            MessageType::MsgApp | MessageType::MsgHeartbeat | MessageType::MsgSnap => {
                // Another member has won this term.
                self.become_follower(received.term, received.from);
                self.step_follower(kind, received)
            }
            MessageType::MsgVoteResp => {
                let has_won = self.wins_with(&received);
                if self.role == Role::Candidate {
                    return self.count_vote(&received);
                }
                if has_won {
                    self.role = Role::Candidate;
                    self.become_leader();
                }
                Ok(())
            }
            MessageType::MsgPreVoteResp if self.role == Role::PreCandidate => self.count_vote(&received),
            _ => Ok(()),
        }
    }

    fn count_vote(&mut self, response: &Message) -> Result<(), Error> {
        let result = self.tracker.record_vote(response.from, !response.reject);
        let (granted, rejected) = (self.tracker.votes(true), self.tracker.votes(false));
        self.record(EventKind::VoteReceived { response: response.into(), is_granted: !response.reject });
        self.record(EventKind::VotesCounted { kind: response.r#type(), granted, rejected });
        match result {
            VoteResult::Pending => self.take_learners_vote(response),
            VoteResult::Won if self.role == Role::PreCandidate => self.ask_for_votes(Campaign::Real),
            VoteResult::Won => self.become_leader(),
            VoteResult::Lost => self.become_follower(self.term, 0),
        }
        Ok(())
    }

    fn set_role(&mut self, role: Role) {
        self.role = role;
        self.record(EventKind::Became(role));
    }

    pub(crate) fn become_follower(&mut self, term: u64, leader: u64) {
        self.reset(term);
        self.leader = leader;
        self.set_role(Role::Follower);
    }

    fn become_pre_candidate(&mut self) {
        assert_ne!(self.role, Role::Leader, "a leader does not stand for election");
        // Neither term nor vote change: nothing has been decided.
        self.tracker.forget_votes();
        self.leader = 0;
        self.set_role(Role::PreCandidate);
    }

    fn become_candidate(&mut self) {
        assert_ne!(self.role, Role::Leader, "a leader does not stand for election");
        self.reset(self.term + 1);
        self.vote = self.id;
        self.vote_cast();
        self.set_role(Role::Candidate);
    }

    fn become_leader(&mut self) {
        assert_eq!(self.role, Role::Candidate, "only a candidate can win");
        self.reset(self.term);
        self.leader = self.id;
        self.set_role(Role::Leader);
        if let Some(own) = self.tracker.progress_mut(self.id) {
            own.become_replicate();
            own.is_recently_active = true;
        }
        // Assume that the unapplied entries contain a configuration change, instead of searching for one.
        self.pending_conf_index = self.log.last();
        self.own_term_start = self.log.last() + 1;
        let appended = self.append(vec![Entry::default()]);
        assert!(appended.is_ok(), "an empty entry is never refused");
        self.broadcast_append();
    }
}
