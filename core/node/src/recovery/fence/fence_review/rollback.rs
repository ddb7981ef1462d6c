//! The review of a fence for a lost entry.
//!
//! The fence stays while the leader that detected the loss still leads: the operator may be rolling back all members in turn, and that
//! leader would overwrite this copy. Go etcd panics in the same situation.

use super::Outcome;
use crate::member::peer_message::PeerMessage;
use crate::member::supervisor::LostEntry;
use proto::raftpb::{Message, MessageType};
use raft::entries_of;
use std::collections::BTreeSet;
use types::{MemberId, Voters};

pub(super) struct Rollback {
    own: MemberId,
    lost: LostEntry,
    last_index: u64,
    /// The voters whose log ended before the lost entry, and those whose log reaches it.
    lacking: BTreeSet<MemberId>,
    holding: BTreeSet<MemberId>,
    proof: Option<Outcome>,
}

impl Rollback {
    pub fn new(own: MemberId, lost: LostEntry, last_index: u64) -> Self {
        Self { own, lost, last_index, lacking: [own].into(), holding: BTreeSet::new(), proof: None }
    }

    pub fn lost_index(&self) -> u64 {
        self.lost.index
    }

    /// Takes a peer's message, and returns the response to it.
    pub fn take(&mut self, message: &Message) -> Option<Message> {
        let from = MemberId(message.from);
        match message.r#type() {
            MessageType::MsgVote | MessageType::MsgPreVote => {
                self.saw_entry(message.index, message.log_term);
                self.saw_log_end(from, message.index);
            }
            MessageType::MsgApp => entries_of(message).for_each(|(index, term)| self.saw_entry(index, term)),
            // The others have elected a leader without this member, so they are a quorum to recover from.
            MessageType::MsgHeartbeat if message.term > self.lost.term => {
                self.proof.get_or_insert(Outcome::Recover);
            }
            MessageType::MsgHeartbeat if message.commit > self.last_index => {
                self.proof = Some(Outcome::Uphold)
            }
            // The response makes a Go leader repeat its append. It has no context, so it confirms no read.
            MessageType::MsgHeartbeat => {
                let kind = MessageType::MsgHeartbeatResp as i32;
                let (from, to, term) = (self.own.0, from.0, message.term);
                return Some(Message { r#type: kind, from, to, term, ..Message::default() });
            }
            _ => {
                let PeerMessage::History(report) = PeerMessage::decode(message)? else { return None };
                report.points.iter().chain(&report.head).for_each(|it| self.saw_entry(it.index, it.term));
                self.saw_log_end(from, report.last_index);
            }
        }
        None
    }

    /// If a later leader has replaced the lost entry, the cluster was rolled back too.
    fn saw_entry(&mut self, index: u64, term: u64) {
        if index <= self.lost.index && term > self.lost.term {
            self.proof.get_or_insert(Outcome::Lift);
        }
    }

    fn saw_log_end(&mut self, peer: MemberId, index: u64) {
        if index < self.lost.index {
            self.holding.remove(&peer);
            self.lacking.insert(peer);
        } else if !self.lacking.contains(&peer) || !self.lacking.contains(&self.lost.leader) {
            // A follower that merely lagged has caught up.
            self.lacking.remove(&peer);
            self.holding.insert(peer);
        }
    }

    /// The final outcome, if a single message has proved it.
    pub fn proof(&self) -> Option<Outcome> {
        self.proof
    }

    /// The tentative outcome, which another peer may still contradict. To lift the fence, a quorum must lack the entry. So must the leader
    /// that detected the loss, if this directory lists it as a voter.
    pub fn leaning(&self, voters: &Voters) -> Option<Outcome> {
        if !self.holding.is_empty() {
            // A leader of two voters has stepped down without this member, and no other can be elected without it.
            return Some(if voters.partner_of(self.own).is_some() {
                Outcome::Recover
            } else {
                Outcome::Uphold
            });
        }
        let is_leader_back = self.lacking.contains(&self.lost.leader) || !voters.contains(self.lost.leader);
        (is_leader_back && voters.is_quorum(|id| self.lacking.contains(&id))).then_some(Outcome::Lift)
    }
}
