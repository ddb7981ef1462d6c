//! Raft messages that no member of the same history can send. They show a fork also if the sender is Go etcd.

use super::Difference;
use super::digest::{Digest, hash_of};
use proto::raftpb::{Entry, Message, MessageType};
use raft::{Raft, Role};
use std::collections::BTreeMap;
use types::LogIndex;

/// What `message` proves about its sender, before Raft sees it.
pub(super) fn contradiction(raft: &Raft, digest: &Digest, message: &Message) -> Option<Difference> {
    let status = raft.status();
    let index = match message.r#type() {
        // A follower acknowledges its commit index unchecked, if an append begins below that.
        MessageType::MsgAppResp => {
            let is_current = status.role == Role::Leader && message.term == status.term.0;
            (is_current && !message.reject && message.index > status.last.0).then_some(status.last.0)?
        }
        MessageType::MsgApp | MessageType::MsgSnap => {
            // A leader of this term or a later one has all entries that are committed here; any leader has its own.
            let is_binding = |index: u64| message.term >= status.term.0 || index <= message.commit;
            // Terms only rise, so the first entry after the commit index speaks for the rest.
            let entries = entries_of(message).take_while(|(index, _)| *index <= status.commit.0 + 1);
            let mut entries = entries_of(message).take(1).chain(entries);
            let (index, _) = entries.find(|&(index, term)| {
                index > 0 && is_binding(index) && !admits(raft, digest, index, term)
            })?;
            index
        }
        _ => return None,
    };
    Some(difference_at(raft, index))
}

/// Places a difference no later than the commit index. No peer can agree with an uncommitted entry, so the dispute would keep this
/// member suspended, although it may be the only voter that can be elected and commit that entry.
fn difference_at(raft: &Raft, index: u64) -> Difference {
    Difference::Log { index: LogIndex(index).min(raft.status().commit) }
}

/// The last term that this member has led since its boot. It has made every entry of that term, so it knows the last one.
#[derive(Debug, Default)]
pub(super) struct LedTerm {
    /// 0 if it has led none.
    term: u64,
    last_index: u64,
}

impl LedTerm {
    /// To be called before Raft sees a message, which may truncate the log.
    pub fn follow(&mut self, raft: &Raft) {
        let status = raft.status();
        if status.role == Role::Leader {
            *self = Self { term: status.term.0, last_index: status.last.0 };
        }
        if raft.term_of(status.last).is_some_and(|term| term.0 == self.term) {
            self.last_index = self.last_index.max(status.last.0);
        }
    }

    /// A peer has a later entry of that term if a restored quorum has used the term again. As leader, it would append the rest of its
    /// Raft log to this member's.
    pub fn contradiction(&self, raft: &Raft, message: &Message) -> Option<Difference> {
        use MessageType::{MsgApp, MsgPreVote, MsgSnap, MsgVote};
        let shows_log = matches!(message.r#type(), MsgPreVote | MsgVote | MsgApp | MsgSnap);
        let is_foreign = |(index, term)| term == self.term && index > self.last_index;
        (self.term != 0 && shows_log && entries_of(message).any(is_foreign))
            .then(|| difference_at(raft, self.last_index))
    }
}

/// The end of the Raft log that a member has booted with.
#[derive(Debug, Default)]
pub(crate) struct Tail {
    /// The hashes of its uncommitted entries, by index and term.
    hashes: BTreeMap<(u64, u64), u64>,
    pub(super) last_index: u64,
}

impl Tail {
    pub fn of(entries: &[Entry], commit: u64) -> Self {
        let uncommitted = entries.iter().rev().take_while(|entry| entry.index > commit);
        let hashes = uncommitted.map(|entry| ((entry.index, entry.term), hash_of(entry))).collect();
        Self { hashes, last_index: entries.last().map_or(commit, |entry| entry.index) }
    }

    /// An append repeats an uncommitted entry with other data if a restored quorum has used that term again. Raft would keep this member's
    /// entry, and acknowledge it as the leader's.
    pub(super) fn contradiction(&self, message: &Message) -> Option<Difference> {
        let ((last, _), _) =
            self.hashes.last_key_value().filter(|_| message.r#type() == MessageType::MsgApp)?;
        let mut held = message.entries.iter().take_while(|entry| entry.index <= *last);
        let differs =
            |it: &&Entry| self.hashes.get(&(it.index, it.term)).is_some_and(|own| *own != hash_of(it));
        // The histories may be equal before that entry, and agreement there must not count for either side.
        held.find(differs).map(|entry| Difference::Log { index: LogIndex(entry.index) })
    }
}

/// Whether a log with the entries that are committed here can have an entry of `term` at `index`.
pub(super) fn admits(raft: &Raft, digest: &Digest, index: u64, term: u64) -> bool {
    let commit = raft.status().commit;
    if index > commit.0 {
        return raft.term_of(commit).is_none_or(|own| term >= own.0);
    }
    raft.term_of(LogIndex(index)).map_or_else(|| digest.admits(index, term), |own| own.0 == term)
}

/// Index and term of the entries that an append, a snapshot or a vote request shows its sender to have, in order.
pub(crate) fn entries_of(message: &Message) -> impl Iterator<Item = (u64, u64)> {
    let first = match &message.snapshot {
        Some(snapshot) if message.r#type() == MessageType::MsgSnap => {
            (snapshot.metadata.index, snapshot.metadata.term)
        }
        _ => (message.index, message.log_term),
    };
    [first].into_iter().chain(message.entries.iter().map(|entry| (entry.index, entry.term)))
}

/// Whether the sender leads a term older than an entry that is committed here. In one history it has lost its quorum.
pub(super) fn is_from_superseded_leader(raft: &Raft, message: &Message) -> bool {
    is_from_leader(message) && raft.term_of(raft.status().commit).is_some_and(|term| message.term < term.0)
}

pub(super) fn is_from_leader(message: &Message) -> bool {
    matches!(message.r#type(), MessageType::MsgApp | MessageType::MsgHeartbeat)
}
