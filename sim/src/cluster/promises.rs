//! Checks each Raft message when it is sent. A vote or an acknowledgement that is not on disk is a fault then, long before a crash
//! at the wrong moment harms a client.

use super::checker::Checker;
use super::sim_node::SimNode;
use proto::raftpb::{EntryType, Message, MessageType};
use raft::Raft;
use std::collections::{BTreeMap, BTreeSet};
use stdx::fnv::fnv1a_64;
use types::{LogIndex, MemberId, Term};

/// For each member, the latest time at which it has sent something that may confirm a read.
pub type Heard = Vec<(u64, u64)>;

/// What a member has told its peers since it got its disk.
#[derive(Default)]
pub struct Promised {
    /// The candidate, by term.
    votes: BTreeMap<u64, u64>,
    /// The leader's term and the index of its newest acknowledgement.
    acknowledged: (u64, u64),
    /// Whether a candidate's log was ever at least as new as its own, by term and candidate.
    is_eligible: BTreeMap<(u64, u64), bool>,
    /// When it lost the promises before these, until it has made up for them.
    pub lost_at: Option<u64>,
    /// What it has received, also through other members.
    heard: BTreeMap<u64, u64>,
}

/// What all members have sent.
#[derive(Default)]
pub struct Ledger {
    /// Term, candidate and voter.
    pub votes: BTreeSet<(u64, u64, u64)>,
    /// The highest index, by the leader's term and the follower.
    pub acknowledged: BTreeMap<(u64, u64), u64>,
    /// The term of an entry, by the term of the leader that has sent it and its index.
    terms: BTreeMap<(u64, u64), u64>,
    /// The hash of an entry and when it was first sent, by index and term.
    entries: BTreeMap<(u64, u64), (u64, u64)>,
    /// Index and term of the configuration changes.
    pub changes: BTreeSet<(u64, u64)>,
    /// The commit index when a ReadIndex request was first sent, by requester and context.
    reads: BTreeMap<(u64, bytes::Bytes), u64>,
}

impl Promised {
    pub fn after_loss(now: u64) -> Self {
        Self { lost_at: Some(now), ..Self::default() }
    }

    /// Before `raft` sees `message`.
    pub fn receive(&mut self, raft: &Raft, message: &Message, has_lost_log: bool) {
        if matches!(message.r#type(), MessageType::MsgVote | MessageType::MsgPreVote) {
            let last = raft.status().last;
            let is_as_new = (Some(Term(message.log_term)), message.index) >= (raft.term_of(last), last.0);
            // What the other of two voters lacks was not committed.
            *self.is_eligible.entry((message.term, message.from)).or_default() |=
                is_as_new || self.lost_at.is_some() || has_lost_log && self.acknowledged.1 <= message.index;
        }
    }

    pub fn hear(&mut self, heard: Heard) {
        for (id, at) in heard {
            let known = self.heard.entry(id).or_default();
            *known = at.max(*known);
        }
    }

    /// The member must keep its promises, also after a boot.
    pub fn check_kept(&self, raft: &Raft) -> Result<(), String> {
        let (state, at) = (raft.hard_state_of_log(), (raft.status().term.0, raft.status().last.0));
        if at < self.acknowledged {
            return Err(format!("is at {at:?}, and has acknowledged {:?}", self.acknowledged));
        }
        match self.votes.last_key_value() {
            Some((term, vote)) if state.term <= *term && (state.term, state.vote) != (*term, *vote) => {
                Err(format!("has forgotten its vote of term {term}"))
            }
            _ => Ok(()),
        }
    }
}

impl Checker {
    pub fn check_sent(&mut self, node: &mut SimNode, message: &Message, now: u64) -> Result<(), String> {
        let checked = match message.r#type() {
            _ if message.reject => Ok(()),
            MessageType::MsgPreVoteResp => check_candidate(node, message),
            MessageType::MsgVoteResp => {
                check_candidate(node, message).and_then(|()| self.check_vote(node, message.term, message.to))
            }
            MessageType::MsgVote => self.check_vote(node, message.term, message.from),
            MessageType::MsgAppResp => self.check_acknowledgement(node, message),
            MessageType::MsgApp => self.check_append(node, message, now),
            MessageType::MsgHeartbeat => self.check_heartbeat(message),
            MessageType::MsgReadIndex | MessageType::MsgReadIndexResp => self.check_read(message),
            _ => Ok(()),
        };
        checked.map_err(|what| format!("{} {what}: {}", node.name, super::network::describe(message)))
    }

    pub fn heard_with(&self, node: &mut SimNode, kind: MessageType, now: u64) -> Heard {
        match kind {
            MessageType::MsgHeartbeatResp if !self.must_abstain(node) => vec![(node.id.0, now)],
            MessageType::MsgReadIndexResp => {
                node.promised.heard.clone().into_iter().chain([(node.id.0, now)]).collect()
            }
            _ => Vec::new(),
        }
    }

    /// A linearizable read needs word from a quorum that is newer than the read, even if the result happens to be current.
    pub fn check_confirmed(&self, node: &SimNode, began_at: u64) -> Result<(), String> {
        let confirms = |id: &&MemberId| **id == node.id || node.promised.heard.get(&id.0) >= Some(&began_at);
        let mut led = self.led.iter().filter(|(_, until)| **until >= began_at);
        if led.any(|(voters, _)| 2 * voters.iter().filter(confirms).count() > voters.len()) {
            return Ok(());
        }
        Err(format!("{} serves a read that no quorum has confirmed since it began", node.name))
    }

    fn check_vote(&mut self, node: &mut SimNode, term: u64, candidate: u64) -> Result<(), &'static str> {
        self.ledger.votes.insert((term, candidate, node.id.0));
        if *node.promised.votes.entry(term).or_insert(candidate) != candidate {
            return Err("votes twice in a term");
        }
        if !node
            .wal_shows(|wal| wal.state.term > term || (wal.state.term, wal.state.vote) == (term, candidate))
        {
            return Err("sends a vote that is not on its disk");
        }
        // A founder that does not know of its loss campaigns, with a log that wins no vote.
        if candidate != node.id.0 && self.must_abstain(node) {
            return Err("votes before it has recovered its log");
        }
        Ok(())
    }

    fn check_acknowledgement(&mut self, node: &mut SimNode, message: &Message) -> Result<(), &'static str> {
        let (term, index) = (message.term, message.index);
        if index == 0 {
            return Ok(());
        }
        let entry_term = self.ledger.terms.get(&(term, index)).copied();
        // A later leader may have replaced the entry.
        if !node
            .wal_shows(|wal| wal.state.term > term || wal.state.term == term && wal.holds(index, entry_term))
        {
            return Err("acknowledges an entry that is not on its disk");
        }
        if index > self.last_committed() && self.must_abstain(node) {
            return Err("acknowledges an uncommitted entry before it has recovered its log");
        }
        node.promised.acknowledged = node.promised.acknowledged.max((term, index));
        let known = self.ledger.acknowledged.entry((term, node.id.0)).or_default();
        *known = index.max(*known);
        Ok(())
    }

    /// A member has made up for its lost promises once it holds a committed entry that is newer than the loss (decision 27).
    pub fn must_abstain(&self, node: &mut SimNode) -> bool {
        let Some(lost_at) = node.promised.lost_at else { return false };
        let is_proof = |((index, term), (_, sent_at)): &(&(u64, u64), &(u64, u64))| {
            *sent_at >= lost_at && self.is_committed(LogIndex(*index), Term(*term))
        };
        let proof = self.ledger.entries.iter().find(is_proof).map(|(id, _)| *id);
        if proof.is_some_and(|(index, term)| node.wal_shows(|wal| wal.holds(index, Some(term)))) {
            node.promised.lost_at = None;
        }
        // Of two voters, the other one has every committed entry.
        node.promised.lost_at.is_some() && !self.has_had_pair
    }

    fn check_append(&mut self, node: &SimNode, message: &Message, now: u64) -> Result<(), &'static str> {
        let ledger = &mut self.ledger;
        ledger.terms.insert((message.term, message.index), message.log_term);
        for entry in &message.entries {
            if *ledger.terms.entry((message.term, entry.index)).or_insert(entry.term) != entry.term {
                return Err("has replaced an entry of its own log");
            }
            let data = entry.data.as_deref().unwrap_or_default();
            let hash = fnv1a_64(&data[..data.len().min(256)]);
            if ledger.entries.entry((entry.index, entry.term)).or_insert((hash, now)).0 != hash {
                return Err("sends other data than an earlier append had");
            }
            let is_change = entry.r#type() == EntryType::EntryConfChange;
            if is_change && ledger.changes.insert((entry.index, entry.term)) && entry.index > message.commit {
                let raft = node.machine.as_ref().map(|machine| machine.member().raft());
                let is_own = |(index, term): &(u64, u64)| {
                    raft.is_some_and(|raft| raft.term_of(LogIndex(*index)) == Some(Term(*term)))
                };
                let mut pending = ledger.changes.range((message.commit + 1, 0)..(entry.index, 0));
                if entry.term == message.term && pending.any(is_own) {
                    return Err("begins a configuration change before the last one is committed");
                }
            }
        }
        Ok(())
    }

    /// A follower takes this commit index without comparing logs.
    fn check_heartbeat(&self, message: &Message) -> Result<(), &'static str> {
        let acknowledged = self.ledger.acknowledged.get(&(message.term, message.to)).copied().unwrap_or(0);
        if message.commit > acknowledged {
            Err("commits what the follower has not acknowledged")
        } else {
            Ok(())
        }
    }

    fn check_read(&mut self, message: &Message) -> Result<(), &'static str> {
        let context = message.entries.first().and_then(|entry| entry.data.clone()).unwrap_or_default();
        if message.r#type() == MessageType::MsgReadIndex {
            let commit = self.last_committed();
            self.ledger.reads.entry((message.from, context)).or_insert(commit);
        } else if let Some(commit) = self.ledger.reads.get(&(message.to, context))
            // The requester drops the response of a deposed leader.
            && message.index < *commit
            && self.was_committed_by(*commit, Term(message.term))
        {
            return Err("returns a read index before an entry that was committed when the read began");
        }
        Ok(())
    }
}

fn check_candidate(node: &SimNode, grant: &Message) -> Result<(), &'static str> {
    match node.promised.is_eligible.get(&(grant.term, grant.to)) {
        Some(false) if node.machine.is_some() => Err("votes for a candidate with an older log"),
        _ => Ok(()),
    }
}
