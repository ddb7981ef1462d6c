//! Proposals that wait at a leader for its next round.

use crate::io::{Input, Submission};
use crate::member::replica::Replica;
use crate::member::requests::batching::{Batcher, Spacing};
use proto::raftpb::MessageType;
use raft::{Role, Status};
use stdx::Instant;
use types::LogIndex;

/// Invariant: Raft has seen none of `held`, so each is handled on release as if it had just arrived.
#[derive(Debug)]
pub(crate) struct WriteBatch {
    pub batcher: Batcher,
    /// The operator has set the interval.
    is_fixed: bool,
    held: Vec<Input>,
    /// The end of the Raft log at the last pass.
    last: LogIndex,
    /// The last entry of the round that is being timed, and when that began.
    timed: Option<(LogIndex, Instant)>,
}

impl WriteBatch {
    pub fn new(is_fixed: bool) -> Self {
        Self { batcher: Batcher::new(1), is_fixed, held: Vec::new(), last: LogIndex(0), timed: None }
    }

    /// Keeps `input` if it is a proposal that should wait; otherwise returns it.
    pub fn hold(&mut self, replica: &Replica, input: Input) -> Option<Input> {
        let is_proposal = match &input {
            Input::Message(message) => message.r#type() == MessageType::MsgProp,
            input => matches!(input, Input::Request(_, Submission::Propose(_))),
        };
        if !is_proposal || self.is_fixed && replica.raft.is_sole_voter() {
            return Some(input);
        }
        let status = replica.raft.status();
        if status.role != Role::Leader || replica.is_stopping() {
            return Some(input);
        }
        if !self.is_fixed {
            self.batcher.spacing =
                if replica.raft.is_sole_voter() { Spacing::ByRate } else { Spacing::ByRound };
        }
        self.batcher.count_request(!self.held.is_empty() || status.last > status.commit);
        if !self.batcher.is_spacing() {
            return Some(input);
        }
        self.held.push(input);
        None
    }

    pub fn take_due(&mut self, now: Instant) -> Vec<Input> {
        if self.batcher.begins_round(self.held.len(), now) { self.take_all() } else { Vec::new() }
    }

    /// Measures the duration of one round at a time, from proposal to commit.
    pub fn time_round(&mut self, status: &Status, now: Instant) {
        if status.role != Role::Leader {
            self.timed = None;
            return;
        }
        if let Some((_, began_at)) = self.timed.take_if(|(last, _)| *last <= status.commit) {
            self.batcher.round_took(now - began_at);
        }
        if std::mem::replace(&mut self.last, status.last) < status.last {
            self.timed.get_or_insert((status.last, now));
        }
    }

    pub fn take_all(&mut self) -> Vec<Input> {
        std::mem::take(&mut self.held)
    }

    pub fn wake_at(&self) -> Option<Instant> {
        (!self.held.is_empty()).then(|| self.batcher.next_round_at())
    }
}
