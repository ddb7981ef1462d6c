//! Proposals that wait at a leader for its next round.

use crate::member::batching::Batcher;
use crate::member::io::Input;
use crate::member::replica::Replica;
use proto::raftpb::MessageType;
use raft::Role;

/// Invariant: Raft has seen none of `held`, so each is handled on release as if it had just arrived.
#[derive(Debug)]
pub(crate) struct WriteBatch {
    pub batcher: Batcher,
    held: Vec<Input>,
}

impl WriteBatch {
    pub fn new() -> Self {
        Self { batcher: Batcher::new(1), held: Vec::new() }
    }

    /// Keeps `input` if it is a proposal that should wait; otherwise returns it.
    pub fn hold(&mut self, replica: &Replica, input: Input) -> Option<Input> {
        let is_proposal = match &input {
            Input::Message(message) => message.r#type() == MessageType::MsgProp,
            input => matches!(input, Input::Propose { .. }),
        };
        if !is_proposal || replica.raft.is_sole_voter() {
            return Some(input);
        }
        let status = replica.raft.status();
        if status.role != Role::Leader || replica.is_stopping() {
            return Some(input);
        }
        self.batcher.count_request(!self.held.is_empty() || status.last > status.commit);
        if !self.batcher.is_spacing() {
            return Some(input);
        }
        self.held.push(input);
        None
    }

    pub fn take_due(&mut self, now: u64) -> Vec<Input> {
        if self.batcher.begins_round(self.held.len(), now) { self.take_all() } else { Vec::new() }
    }

    pub fn take_all(&mut self) -> Vec<Input> {
        std::mem::take(&mut self.held)
    }

    pub fn wake_at(&self) -> Option<u64> {
        (!self.held.is_empty()).then(|| self.batcher.next_round_at())
    }
}
