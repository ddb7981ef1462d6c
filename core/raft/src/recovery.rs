//! When a member that has lost its log may vote again (decision 27). The caller keeps the timers and the files.
//!
//! The member abstains while it receives the log again. Meanwhile it proposes an entry with a nonce. Only a quorum of the
//! others can commit that entry, and its commit settles both kinds of promise that the member has forgotten:
//!
//! - All that the member has acknowledged before, and that was or will be committed, precedes the entry. It has those again.
//! - A candidate that still holds one of its votes campaigned before the entry existed. The quorum now has a newer log than
//!   that candidate had, and had voted in no later term, so the old vote can elect nobody.

use crate::log::EntryId;
use crate::lost_log::Participation;
use crate::raft::Raft;
use proto::raftpb::{Entry, Message, MessageType};

/// The recovery of a lost log, during one run of a [`Raft`].
#[derive(Clone, Debug)]
pub struct LogRecovery {
    /// Where a leader has put the entry with the nonce.
    entry: Option<EntryId>,
    is_leader_ahead: bool,
    /// The index of the last append that was rejected since the last heartbeat.
    rejected: Option<u64>,
}

impl LogRecovery {
    /// Restricts `raft`, which has had no input yet. A peer has listed so many voters and learners.
    pub fn begin(raft: &mut Raft, listed: (usize, usize)) -> Self {
        raft.set_participation(if listed == (2, 0) {
            Participation::NeverLeads
        } else {
            Participation::Abstains
        });
        Self { entry: None, is_leader_ahead: false, rejected: None }
    }

    /// Whether the leader's last heartbeat took this member to have entries that it has lost. That leader needs a
    /// [`Raft::reset_progress`], or a new term.
    pub fn is_leader_ahead(&self) -> bool {
        self.is_leader_ahead
    }

    /// Returns whether Raft may see `message`. `has_nonce` recognizes an entry that no earlier process can have proposed.
    pub fn screen(&mut self, raft: &Raft, message: &Message, has_nonce: impl Fn(&Entry) -> bool) -> bool {
        let last = raft.log.last();
        if message.r#type() == MessageType::MsgHeartbeat && message.term >= raft.term {
            // A heartbeat's commit index is capped by what this member has acknowledged to that leader.
            (self.is_leader_ahead, self.rejected) = (message.commit > last, None);
        }
        if message.r#type() != MessageType::MsgApp {
            return true;
        }
        // The first entry of a term stays the goal, or a slow member would chase its own retries.
        for entry in message.entries.iter().filter(|entry| has_nonce(entry)) {
            let is_outdated = |known: EntryId| known.term < entry.term || known.index < raft.log.first();
            if self.needs_entry(raft) && self.entry.is_none_or(is_outdated) {
                self.entry = Some(EntryId::of(entry));
            }
        }
        // A leader that is ahead repeats each rejected append at once, so one beyond the log is rejected only once.
        let is_repeated = message.index > last && self.rejected.replace(message.index) == Some(message.index);
        !self.is_leader_ahead && !is_repeated
    }

    /// If a leader that is ahead needs this member for its quorum, silence makes it step down. That gives the new term that a
    /// Go leader needs.
    pub fn withhold(&self, messages: &mut Vec<Message>) {
        messages.retain(|message| !self.is_leader_ahead || message.r#type() != MessageType::MsgHeartbeatResp);
    }

    /// Whether the caller must keep proposing the entry with the nonce.
    pub fn needs_entry(&self, raft: &Raft) -> bool {
        self.entry_in(raft).is_none_or(|entry| entry.index > raft.log.committed())
    }

    /// Whether the member may take part fully, once it has durably removed its record of the loss.
    pub fn is_complete(&self, raft: &Raft) -> bool {
        let Some(entry) = self.entry_in(raft) else { return false };
        // Only a durable entry survives a crash, and only an applied one gives the voters of its time.
        entry.index <= raft.durable_index().0 && entry.index <= raft.log.applied()
    }

    fn entry_in(&self, raft: &Raft) -> Option<EntryId> {
        self.entry.filter(|entry| raft.log.matches(*entry))
    }
}
