//! Elections, votes and other state changes, for the server log. No decision depends on an event, and steady replication
//! records none.

use crate::config::Role;
use crate::log::EntryId;
use crate::raft::Raft;
use proto::raftpb::{ConfState, Message, MessageType};
use std::fmt::{self, Display, Formatter};

/// Events that wait to be polled; beyond that the oldest are dropped.
const EVENTS_MAX: usize = 1024;

/// A state change. It displays as the log message of Go's raft library.
#[derive(Clone, Debug)]
pub struct Event {
    /// What happened.
    pub kind: EventKind,
    /// This member's term at that moment.
    pub term: u64,
    id: u64,
    vote: u64,
    commit: u64,
    last: EntryId,
}

/// The header of the message that caused an event; the fields are those of [`Message`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct Cause {
    pub kind: MessageType,
    pub from: u64,
    pub term: u64,
    pub log_term: u64,
    pub index: u64,
}

impl From<&Message> for Cause {
    fn from(message: &Message) -> Self {
        let Message { from, term, log_term, index, .. } = *message;
        Self { kind: message.r#type(), from, term, log_term, index }
    }
}

/// What an [`Event`] reports. `from` and `to` are member IDs.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub enum EventKind {
    /// Raft was restored from disk.
    Started { voters: Vec<u64>, applied: u64 },
    /// The role or the term changed.
    Became(Role),
    /// The known leader changed; 0 is none.
    LeaderChanged { from: u64, to: u64 },
    /// A campaign begins.
    ElectionStarted,
    /// A campaign has to wait until committed conf changes are applied.
    ElectionPostponed,
    /// A vote or pre-vote was requested.
    VoteRequested { kind: MessageType, to: u64 },
    /// A candidate's request was granted or rejected.
    Voted { request: Cause, is_granted: bool },
    /// A candidate was ignored, because the leader's lease has not expired.
    VoteIgnored { request: Cause, remaining_ticks: u64 },
    /// A voter responded.
    VoteReceived { response: Cause, is_granted: bool },
    /// The votes so far.
    VotesCounted { kind: MessageType, granted: usize, rejected: usize },
    /// A message raises the term.
    HigherTerm(Cause),
    /// A message of an earlier term was ignored.
    LowerTerm(Cause),
    /// The leader steps down, having heard from no quorum for an election timeout.
    QuorumLost,
    /// A leadership transfer begins.
    TransferStarted { to: u64 },
    /// Another transfer replaces this one.
    TransferAborted { to: u64 },
    /// The transferee was told to campaign.
    TimeoutNowSent { to: u64, was_up_to_date: bool },
    /// The leader told this member to campaign.
    TimeoutNowReceived { from: u64 },
    /// The configuration in effect from now on.
    Configured(ConfState),
    /// A conf change became an empty entry, because an earlier one may not be applied yet.
    ConfChangeIgnored { pending: u64, applied: u64 },
    /// A ReadIndex request found no leader.
    ReadIndexDropped,
    /// The leader's entries replace uncommitted ones.
    Conflict { index: u64, existing_term: u64, new_term: u64 },
    /// The leader's snapshot replaced the Raft log, or was not needed.
    Snapshot { index: u64, term: u64, is_restored: bool },
}

impl Raft {
    /// Takes the oldest event. Polling is optional: only the newest are kept.
    pub fn poll_event(&mut self) -> Option<Event> {
        if self.reported_leader != self.leader {
            let from = std::mem::replace(&mut self.reported_leader, self.leader);
            self.record(EventKind::LeaderChanged { from, to: self.leader });
        }
        self.events.pop_front()
    }

    #[cold]
    pub(crate) fn record(&mut self, kind: EventKind) {
        if self.events.len() == EVENTS_MAX {
            self.events.pop_front();
        }
        let (commit, last) = (self.log.committed(), self.log.last_id());
        self.events.push_back(Event { kind, term: self.term, id: self.id, vote: self.vote, commit, last });
    }
}

impl Event {
    /// Whether Go logs it as a warning.
    pub fn is_warning(&self) -> bool {
        matches!(self.kind, EventKind::QuorumLost | EventKind::ElectionPostponed)
    }

    /// The leader from now on, if this event changes it; 0 is none.
    pub fn new_leader(&self) -> Option<u64> {
        if let EventKind::LeaderChanged { to, .. } = self.kind { Some(to) } else { None }
    }

    fn write_vote(
        &self,
        f: &mut Formatter<'_>,
        verb: &str,
        preposition: &str,
        request: &Cause,
    ) -> fmt::Result {
        let Self { id, term, vote, last, .. } = self;
        let Cause { kind, from, log_term, index, .. } = request;
        write!(f, "{id:x} [logterm: {}, index: {}, vote: {vote:x}] {verb} {kind:?} ", last.term, last.index)?;
        write!(f, "{preposition} {from:x} [logterm: {log_term}, index: {index}] at term {term}")
    }
}

impl Display for Event {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        use EventKind as K;
        let Self { id, term, commit, last, .. } = self;
        match &self.kind {
            K::Started { voters, applied } => {
                let peers = voters.iter().map(|id| format!("{id:x}")).collect::<Vec<_>>().join(",");
                write!(f, "newRaft {id:x} [peers: [{peers}], term: {term}, commit: {commit}, ")?;
                write!(f, "applied: {applied}, lastindex: {}, lastterm: {}]", last.index, last.term)
            }
            K::Became(role) => write!(f, "{id:x} became {} at term {term}", name_of(*role)),
            K::LeaderChanged { from, to } => match (from, to) {
                (0, _) => write!(f, "raft.node: {id:x} elected leader {to:x} at term {term}"),
                (_, 0) => write!(f, "raft.node: {id:x} lost leader {from:x} at term {term}"),
                _ => write!(f, "raft.node: {id:x} changed leader from {from:x} to {to:x} at term {term}"),
            },
            K::ElectionStarted => write!(f, "{id:x} is starting a new election at term {term}"),
            K::ElectionPostponed => {
                write!(f, "{id:x} cannot campaign at term {term} ")?;
                write!(f, "since there are still pending configuration changes to apply")
            }
            K::VoteRequested { kind, to } => {
                write!(f, "{id:x} [logterm: {}, index: {}] ", last.term, last.index)?;
                write!(f, "sent {kind:?} request to {to:x} at term {term}")
            }
            K::Voted { request, is_granted: true } => self.write_vote(f, "cast", "for", request),
            K::Voted { request, is_granted: false } => self.write_vote(f, "rejected", "from", request),
            K::VoteIgnored { request, remaining_ticks } => {
                self.write_vote(f, "ignored", "from", request)?;
                write!(f, ": lease is not expired (remaining ticks: {remaining_ticks})")
            }
            K::VoteReceived { response: Cause { kind, from, .. }, is_granted } => {
                let rejection = if *is_granted { "" } else { " rejection" };
                write!(f, "{id:x} received {kind:?}{rejection} from {from:x} at term {term}")
            }
            K::VotesCounted { kind, granted, rejected } => {
                write!(f, "{id:x} has received {granted} {kind:?} votes and {rejected} vote rejections")
            }
            K::HigherTerm(Cause { kind, from, term: theirs, .. }) => {
                write!(f, "{id:x} [term: {term}] received a {kind:?} message ")?;
                write!(f, "with higher term from {from:x} [term: {theirs}]")
            }
            K::LowerTerm(Cause { kind, from, term: theirs, .. }) => {
                write!(f, "{id:x} [term: {term}] ignored a {kind:?} message ")?;
                write!(f, "with lower term from {from:x} [term: {theirs}]")
            }
            K::QuorumLost => write!(f, "{id:x} stepped down to follower since quorum is not active"),
            K::TransferStarted { to } => {
                write!(f, "{id:x} [term {term}] starts to transfer leadership to {to:x}")
            }
            K::TransferAborted { to } => {
                write!(f, "{id:x} [term {term}] abort previous transferring leadership to {to:x}")
            }
            K::TimeoutNowSent { to, was_up_to_date: true } => {
                write!(f, "{id:x} sends MsgTimeoutNow to {to:x} immediately ")?;
                write!(f, "as {to:x} already has up-to-date log")
            }
            K::TimeoutNowSent { to, was_up_to_date: false } => {
                write!(f, "{id:x} sent MsgTimeoutNow to {to:x} after received MsgAppResp")
            }
            K::TimeoutNowReceived { from } => {
                write!(f, "{id:x} [term {term}] received MsgTimeoutNow from {from:x} ")?;
                write!(f, "and starts an election to get leadership.")
            }
            K::Configured(ConfState { voters, learners, .. }) => {
                write!(f, "{id:x} switched to configuration voters=({})", hexadecimal(voters))?;
                if learners.is_empty() { Ok(()) } else { write!(f, " learners=({})", hexadecimal(learners)) }
            }
            K::ConfChangeIgnored { pending, applied } => {
                write!(f, "{id:x} ignoring conf change: ")?;
                write!(f, "possible unapplied conf change at index {pending} (applied to {applied})")
            }
            K::ReadIndexDropped => write!(f, "{id:x} no leader at term {term}; dropping index reading msg"),
            K::Conflict { index, existing_term, new_term } => {
                write!(f, "found conflict at index {index} ")?;
                write!(f, "[existing term: {existing_term}, conflicting term: {new_term}]")
            }
            K::Snapshot { index, term, is_restored } => {
                let verb = if *is_restored { "restored" } else { "ignored" };
                write!(f, "{id:x} [commit: {commit}] {verb} snapshot [index: {index}, term: {term}]")
            }
        }
    }
}

fn name_of(role: Role) -> &'static str {
    match role {
        Role::Follower => "follower",
        Role::PreCandidate => "pre-candidate",
        Role::Candidate => "candidate",
        Role::Leader => "leader",
    }
}

fn hexadecimal(ids: &[u64]) -> String {
    ids.iter().map(|id| format!("{id:x}")).collect::<Vec<_>>().join(" ")
}
