//! The lengths of a member's queues, so that the simulator can check their bounds (contract C7).

use crate::member::Node;

/// See [`Node::queues`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Queues {
    /// Data of the committed entries that wait for apply, but for the last one.
    pub committed_bytes: u64,
    /// The write buffer, frozen parts included.
    pub buffered_bytes: u64,
    /// Apply takes no entry from this size on.
    pub buffered_bytes_max: u64,
    /// Frozen buffers that are not committed.
    pub commits: usize,
    /// Requests that wait for a commit or a defragmentation, and a snapshot for a peer that does.
    pub waiting_requests: usize,
    /// Compactions and defragmentations that the backend writer has not been given yet.
    pub maintenance_tasks: usize,
    /// Batches, reads and snapshots that wait for the WAL.
    pub wal_tasks: usize,
    /// Data of the proposals that wait for a leader.
    pub parked_bytes: usize,
}

impl Node {
    /// The lengths of its queues, for checks.
    pub fn queues(&self) -> Queues {
        Queues {
            wal_tasks: self.persistence.stage().queued(),
            parked_bytes: self.proposals.parked_bytes(),
            ..self.replica.apply.queues()
        }
    }
}
