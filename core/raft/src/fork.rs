//! Keeps a leader of another history from extending or replacing a follower's Raft log (decision 19).
//!
//! After a quorum was restored to old copies, terms and indexes are used again, and Raft takes different entries for equal. Each
//! request has a unique ID, though, so two Raft logs with the same request at one index are equal up to there. A follower therefore
//! acknowledges nothing until its leader has sent it the *anchor*: its own newest committed entry with a request. Any leader,
//! also Go etcd, sends that entry if the follower rejects an append with a lower hint.

use crate::config::Role;
use crate::log::EntryId;
use crate::message::{is_from_leader, is_vote_request, message};
use crate::raft::Raft;
use proto::raftpb::{Entry, Message, MessageType};
use types::{LogIndex, Term};

/// Each founder encodes the bootstrap entries itself, so their bytes may differ.
const BOOTSTRAP_TERM: u64 = 1;

/// What a member remembers of its applied entries, which the Raft log may have dropped.
pub trait AppliedEntries {
    /// The index of the newest one with a request. [`AppliedEntries::differs_from`] must know that entry.
    fn anchor(&self) -> Option<u64>;
    /// Whether the one at the index of `entry` is known to have other content.
    fn differs_from(&self, entry: &Entry) -> bool;
    /// Whether the one at `index` may be of `term`.
    fn admits(&self, index: u64, term: u64) -> bool;
}

/// What tells an entry from another one at the same index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fingerprint {
    pub term: u64,
    /// The CRC of its request, if it has one.
    request: Option<u32>,
}

impl Fingerprint {
    pub fn of(entry: &Entry) -> Self {
        Self { term: entry.term, request: has_request(entry).then(|| crc32c::crc32c(data_of(entry))) }
    }
}

/// The checks of one run of a [`Raft`].
#[derive(Clone, Debug, Default)]
pub struct ForkGuard {
    leader: Leader,
    /// The target of a leadership transfer, and its new term.
    successor: (u64, u64),
}

/// What the newest leader has shown.
#[derive(Clone, Debug, Default)]
struct Leader {
    id: u64,
    term: u64,
    /// The anchor when this leader first spoke; 0 if there was none.
    anchor: u64,
    /// Its Raft log is known to have the anchor.
    has_anchor: bool,
    /// This member has acknowledged entries to it before a restart. It will not send those again.
    has_acknowledgement: bool,
    /// The previous index of the append that was rejected since the last heartbeat.
    rejected: Option<u64>,
    /// Heartbeats since it first sent something that ends before the anchor.
    stalled: Option<u64>,
}

impl ForkGuard {
    /// Returns whether Raft may see `message`, in which [`Raft::fork_in`] has found nothing. A snapshot that passes may still be of
    /// another history: the caller compares its content.
    pub fn admits(&mut self, raft: &mut Raft, message: &Message, applied: &impl AppliedEntries) -> bool {
        // A leader transfers only to a member that has acknowledged its whole Raft log.
        let is_successor = message.r#type() == MessageType::MsgVote && Raft::is_from_transfer(message);
        if is_successor
            && (raft.role == Role::Leader || self.follows(raft))
            && raft.log.matches(EntryId { term: message.log_term, index: message.index })
        {
            self.successor = (message.from, message.term);
        }
        if !is_from_leader(message.r#type()) || message.term < raft.term || raft.leads_term(message.term) {
            return true;
        }
        if (self.leader.id, self.leader.term) != (message.from, message.term) {
            let anchor = anchor_of(raft, applied).unwrap_or(0);
            let has_anchor = self.successor == (message.from, message.term);
            self.leader =
                Leader { id: message.from, term: message.term, anchor, has_anchor, ..Leader::default() };
        }
        let leader = &mut self.leader;
        if leader.anchor == 0 || leader.has_anchor {
            return true;
        }
        match message.r#type() {
            MessageType::MsgHeartbeat => leader.take_heartbeat(raft, message),
            _ => leader.take_entries(raft, message),
        }
    }

    /// Whether the sender of `message` has shown the anchor in that term.
    pub fn has_proof_of(&self, message: &Message) -> bool {
        self.leader.has_anchor && (self.leader.id, self.leader.term) == (message.from, message.term)
    }

    /// Whether this member takes the entries of its current leader.
    pub fn follows(&self, raft: &Raft) -> bool {
        let leader = &self.leader;
        (leader.id, leader.term) == (raft.leader, raft.term)
            && (leader.anchor == 0 || leader.has_anchor || leader.has_acknowledgement)
    }

    /// Raft ignores a snapshot whose index and term match an uncommitted entry, and commits its own entries instead. Those may be of
    /// another history. Commits them and returns true in that case: the caller applies them before it compares the snapshot.
    pub fn commits_tail(&self, raft: &mut Raft, message: &Message) -> bool {
        let Some(last) = message.snapshot.as_ref().map(|it| &it.metadata) else { return false };
        let is_unproven_tail = last.index > raft.log.committed()
            && raft.log.matches(EntryId { term: last.term, index: last.index })
            && !self.has_proof_of(message);
        if is_unproven_tail {
            raft.learn_commit(LogIndex(last.index), Term(last.term));
        }
        is_unproven_tail
    }

    /// Takes the entries of the sender of `message` without its anchor, because the caller has compared the histories itself.
    pub fn accept(&mut self, raft: &Raft, message: &Message) {
        if is_from_leader(message.r#type()) && message.term >= raft.term {
            self.leader =
                Leader { id: message.from, term: message.term, has_anchor: true, ..Leader::default() };
        }
    }
}

impl Leader {
    /// A heartbeat's commit index is capped by what this member has acknowledged to that leader.
    fn take_heartbeat(&mut self, raft: &mut Raft, heartbeat: &Message) -> bool {
        self.has_acknowledgement |= heartbeat.commit > 0;
        self.has_anchor |= heartbeat.commit >= self.anchor;
        self.rejected = None;
        self.stalled = self.stalled.filter(|_| !self.has_acknowledgement).map(|count| count + 1);
        if self.stalled.take_if(|count| *count > raft.config.election_ticks).is_none() {
            return true;
        }
        // Only an acknowledgement moves a leader forward. One of a new term starts from the end of its Raft log.
        raft.become_follower(heartbeat.term.saturating_add(1), 0);
        raft.send(message(MessageType::MsgAppResp, heartbeat.from));
        false
    }

    fn take_entries(&mut self, raft: &mut Raft, received: &Message) -> bool {
        let is_snapshot = received.r#type() == MessageType::MsgSnap;
        let reaches_anchor = entries_of(received).any(|(index, _)| index >= self.anchor);
        self.has_anchor |= !is_snapshot && received.index < self.anchor && reaches_anchor;
        if self.has_anchor || self.has_acknowledgement || is_snapshot && reaches_anchor {
            return true;
        }
        raft.follow(received);
        if !reaches_anchor {
            self.stalled.get_or_insert(0);
        } else if self.rejected.replace(received.index) != Some(received.index) {
            // Once per heartbeat: a leader that cannot go back repeats its append at once.
            let response = message(MessageType::MsgAppResp, received.from);
            raft.send(Message {
                index: received.index,
                reject: true,
                reject_hint: self.anchor - 1,
                ..response
            });
        }
        false
    }
}

impl Raft {
    /// If `message` proves that its sender has another history: the entry at or before which the two parted.
    pub fn fork_in(&self, message: &Message, applied: &impl AppliedEntries) -> Option<LogIndex> {
        contradiction(self, message, applied).map(LogIndex)
    }

    /// Whether `message` would help to elect a Raft log that ends before the committed entry with this term and index. In one history a quorum has
    /// that entry and prevents this. A member on an old copy of its directory no longer does.
    pub fn would_elect_without(&self, message: &Message, (term, index): (Term, LogIndex)) -> bool {
        let lacks_it = |last: EntryId| (last.term, last.index) < (term.0, index.0);
        let requested = EntryId { term: message.log_term, index: message.index };
        // If this member has the entry, Raft itself rejects such a candidate.
        (Self::helps_to_lead(message) || is_vote_request(message.r#type()) && lacks_it(requested))
            && lacks_it(self.log.last_id())
    }

    /// Whether `message` could make its receiver the leader.
    pub fn helps_to_lead(message: &Message) -> bool {
        use MessageType::{MsgPreVoteResp, MsgTimeoutNow, MsgVoteResp};
        matches!(message.r#type(), MsgVoteResp | MsgPreVoteResp | MsgTimeoutNow) && !message.reject
    }

    /// Takes only the term of a vote request from another history, and only without a leader. Go etcd follows that term, and
    /// would ignore this member's own requests in a lower one.
    pub fn keep_up_with(&mut self, message: &Message) {
        if message.r#type() == MessageType::MsgVote && message.term > self.term && self.leader == 0 {
            // The timer goes on, or a rival that campaigns more often would keep this member from ever doing so.
            let elapsed = self.election_elapsed;
            self.become_follower(message.term, 0);
            self.election_elapsed = elapsed;
        }
    }

    /// Whether a Raft log with the entries that are committed here can have an entry of `term` at `index`.
    pub fn admits(&self, applied: &impl AppliedEntries, index: u64, term: u64) -> bool {
        let commit = self.log.committed();
        if index > commit {
            return self.log.term(commit).is_none_or(|own| term >= own);
        }
        self.log.term(index).map_or_else(|| applied.admits(index, term), |own| own == term)
    }

    fn leads_term(&self, term: u64) -> bool {
        self.role == Role::Leader && self.term == term
    }

    /// Recognizes the sender of `message` as the leader, without taking its entries.
    fn follow(&mut self, message: &Message) {
        if message.term > self.term || self.role != Role::Follower {
            self.become_follower(message.term, message.from);
        }
        self.leader = message.from;
        self.election_elapsed = 0;
    }
}

/// Whether `entry` identifies its history.
pub fn has_request(entry: &Entry) -> bool {
    entry.term > BOOTSTRAP_TERM && !data_of(entry).is_empty()
}

/// Index and term of the entries that an append, a snapshot or a vote request shows its sender to have, in order.
pub fn entries_of(message: &Message) -> impl Iterator<Item = (u64, u64)> {
    let first = match &message.snapshot {
        Some(snapshot) if message.r#type() == MessageType::MsgSnap => {
            (snapshot.metadata.index, snapshot.metadata.term)
        }
        _ => (message.index, message.log_term),
    };
    [first].into_iter().chain(message.entries.iter().map(|entry| (entry.index, entry.term)))
}

fn data_of(entry: &Entry) -> &[u8] {
    entry.data.as_deref().unwrap_or_default()
}

fn anchor_of(raft: &Raft, applied: &impl AppliedEntries) -> Option<u64> {
    let log = &raft.log;
    let is_request = |index: &u64| log.fingerprint(*index).is_some_and(|it| it.request.is_some());
    (log.applied() + 1..=log.committed()).rev().find(is_request).or_else(|| applied.anchor())
}

/// The entry by which `message` proves that its sender has another history.
fn contradiction(raft: &Raft, message: &Message, applied: &impl AppliedEntries) -> Option<u64> {
    let (commit, last) = (raft.log.committed(), raft.log.last());
    let index = match message.r#type() {
        // Go etcd acknowledges its commit index unchecked, if an append begins below that.
        MessageType::MsgAppResp => {
            (raft.leads_term(message.term) && !message.reject && message.index > last).then_some(last)
        }
        MessageType::MsgApp | MessageType::MsgSnap => {
            if let Some(entry) = with_other_content(raft, &message.entries, applied) {
                // The histories may be equal before that entry, and agreement there must not count for either side.
                return Some(entry.index);
            }
            // A leader of this term or a later one has all entries that are committed here; any leader has its own.
            let is_binding = |index: u64| message.term >= raft.term || index <= message.commit;
            // Terms only rise, so the first entry after the commit index speaks for the rest.
            let entries = entries_of(message).take_while(|(index, _)| *index <= commit + 1);
            let mut entries = entries_of(message).take(1).chain(entries);
            let has_other_term = |(index, term): &(u64, u64)| !raft.admits(applied, *index, *term);
            entries.find(|it| it.0 > 0 && is_binding(it.0) && has_other_term(it)).map(|(index, _)| index)
        }
        _ => None,
    };
    // No peer can agree with an uncommitted entry, so a dispute about one would never end.
    index.map(|index| index.min(commit))
}

/// The first of `entries` that has the index and term of one of this member's, and other content.
fn with_other_content<'a>(
    raft: &Raft,
    entries: &'a [Entry],
    applied: &impl AppliedEntries,
) -> Option<&'a Entry> {
    let held = entries.iter().take_while(|entry| entry.index <= raft.log.last());
    held.filter(|entry| entry.term > BOOTSTRAP_TERM).find(|entry| match raft.log.fingerprint(entry.index) {
        Some(own) => own.term == entry.term && own != Fingerprint::of(entry),
        None => applied.differs_from(entry),
    })
}
