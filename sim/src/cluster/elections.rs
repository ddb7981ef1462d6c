//! The rules that keep a leader in place while it has a quorum, and no longer: pre-vote, the leader's lease, the quorum check, and
//! who may campaign or receive the leadership. Breaking one loses no write, so no client would notice.

use super::promises::Ledger;
use super::sim_node::SimNode;
use super::{ELECTION_NS, network};
use proto::raftpb::{Message, MessageType};
use raft::Role;
use std::collections::BTreeMap;
use types::{MemberId, Term};

/// A leader checks its quorum once per election timeout, so it notices a loss within two. The third is for late ticks.
const QUORUM_NS: u64 = 3 * ELECTION_NS;
/// A follower's election timer has certainly not run out after this time. A leader that takes no step for so long is paused.
const RECENT_NS: u64 = ELECTION_NS / 2;

/// What one member has received and sent.
#[derive(Default)]
pub struct Elections {
    /// When the last message of each peer arrived.
    heard: BTreeMap<u64, u64>,
    /// The highest term for which a pre-vote was granted to it.
    pre_vote: Option<u64>,
    /// The term and the time of its last response to a heartbeat.
    followed: (u64, u64),
    /// Whether it was free to vote when any of the requests arrived, by term and candidate.
    was_free: BTreeMap<(u64, u64), bool>,
    /// Its term and voters as leader, and since when it has had them without a pause.
    leads: Option<(Term, Vec<MemberId>, u64)>,
    stepped_at: u64,
    /// Its durable index, and when its WAL last advanced or had nothing to write.
    fsynced: (u64, u64),
}

impl Elections {
    /// Before the member sees `message`.
    pub fn receive(&mut self, node: &SimNode, message: &Message, now: u64) {
        self.heard.insert(message.from, now);
        match message.r#type() {
            MessageType::MsgPreVoteResp if !message.reject => {
                self.pre_vote = self.pre_vote.max(Some(message.term));
            }
            MessageType::MsgVote | MessageType::MsgPreVote => {
                let has_leader = node.member().map(node::Node::status).is_some_and(|status| {
                    let follows = self.followed.0 == status.term.0 && now < self.followed.1 + RECENT_NS;
                    // An entry of a later term shows a leader that it is deposed.
                    let leads = status.role == Role::Leader && message.log_term <= status.term.0;
                    let follows = status.role != Role::Leader && status.leader.is_some() && follows;
                    message.term > status.term.0 && (leads || follows)
                });
                *self.was_free.entry((message.term, message.from)).or_default() |=
                    !has_leader || is_transfer(message);
            }
            _ => {}
        }
    }

    pub fn check_sent(
        &mut self,
        node: &SimNode,
        ledger: &Ledger,
        message: &Message,
        now: u64,
    ) -> Result<(), String> {
        let Some(raft) = node.member().map(node::Node::raft) else { return Ok(()) };
        let wrong = match message.r#type() {
            MessageType::MsgHeartbeatResp => {
                if self.heard.get(&message.to) == Some(&now) {
                    self.followed = (message.term, now);
                }
                return Ok(());
            }
            MessageType::MsgVoteResp | MessageType::MsgPreVoteResp
                if !message.reject && self.was_free.get(&(message.term, message.to)) == Some(&false) =>
            {
                "supports a candidate although it hears its leader"
            }
            // As in Go etcd, a late grant of the previous round counts.
            MessageType::MsgVote
                if node.timing.has_pre_vote
                    && !is_transfer(message)
                    && self.pre_vote.is_none_or(|term| term + 1 < message.term) =>
            {
                "raises its term without a pre-vote"
            }
            MessageType::MsgTimeoutNow if raft.conf_state().learners.contains(&message.to) => {
                "transfers the leadership to a learner"
            }
            MessageType::MsgTimeoutNow
                if raft.status().transferee == Some(MemberId(message.to))
                    && ledger.acknowledged.get(&(message.term, message.to)) < Some(&raft.status().last.0) =>
            {
                "transfers the leadership to a member that lacks entries"
            }
            _ => return Ok(()),
        };
        Err(format!("{} {wrong}: {}", node.name, network::describe(message)))
    }

    /// After each step of the member.
    pub fn look(&mut self, node: &SimNode, now: u64) -> Result<(), String> {
        let Some(member) = node.member() else { return Ok(()) };
        let (status, voters) = (member.status(), &node.seen.voters);
        let was_paused = std::mem::replace(&mut self.stepped_at, now) + RECENT_NS < now;
        if matches!(status.role, Role::PreCandidate | Role::Candidate) && !voters.contains(&node.id) {
            return Err(format!("{} campaigns, and is no voter", node.name));
        }
        // As in Go etcd, each transfer restarts the timer of the quorum check. With a hung WAL, the leader's ticks pause.
        let durable = member.raft().durable_index();
        if durable == status.last || durable.0 != self.fsynced.0 {
            self.fsynced = (durable.0, now);
        }
        let is_held = status.transferee.is_some() || self.fsynced.1 + RECENT_NS < now;
        let leads =
            status.role == Role::Leader && !is_held && node.serves() && !node.is_stopping && !was_paused;
        self.leads.take_if(|(term, known, _)| !leads || *term != status.term || known != voters);
        if !leads {
            return Ok(());
        }
        let (.., since) = self.leads.get_or_insert_with(|| (status.term, voters.clone(), now));
        let is_heard =
            |id: &&MemberId| **id == node.id || self.heard.get(&id.0).is_some_and(|at| now < at + QUORUM_NS);
        if *since + QUORUM_NS < now && 2 * voters.iter().filter(is_heard).count() <= voters.len() {
            return Err(format!("{} still leads, and has not heard a quorum for 3 s", node.name));
        }
        Ok(())
    }
}

fn is_transfer(request: &Message) -> bool {
    request.context.as_deref() == Some(b"CampaignTransfer")
}
