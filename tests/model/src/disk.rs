//! What a member keeps through a crash.

use proto::raftpb::{Entry, HardState, Snapshot};
use raft::{Peer, Persist, Restored};
use types::{LogIndex, MemberId, Term};

#[derive(Clone, Debug, Default, Hash)]
pub struct Disk {
    pub hard_state: HardState,
    pub snapshot: Snapshot,
    /// The entries after the snapshot.
    pub entries: Vec<Entry>,
    /// The file `member/recovering`.
    pub is_recovering: bool,
}

impl Disk {
    /// The disk of a founder of members 1 to `founders`.
    pub fn bootstrapped(founders: u8) -> Self {
        let peer = |id| Peer { id: MemberId(u64::from(id)), context: Default::default() };
        let (hard_state, entries) = raft::bootstrap(&(1..=founders).map(peer).collect::<Vec<_>>());
        Self { hard_state, entries, ..Self::default() }
    }

    pub fn write(&mut self, batch: &Persist) {
        if let Some(snapshot) = &batch.snapshot {
            self.snapshot = snapshot.clone();
            self.entries.clear();
        }
        if let Some(first) = batch.entries.first() {
            self.entries.retain(|entry| entry.index < first.index);
            self.entries.extend_from_slice(&batch.entries);
        }
        self.hard_state = batch.hard_state.unwrap_or(self.hard_state);
    }

    pub fn compact(&mut self, snapshot: Snapshot) {
        self.entries.retain(|entry| entry.index > snapshot.metadata.index);
        self.snapshot = snapshot;
    }

    pub fn holds(&self, entry: &Entry) -> bool {
        entry.index <= self.snapshot.metadata.index || self.entries.contains(entry)
    }

    pub fn restored(&self) -> Restored {
        let start = &self.snapshot.metadata;
        Restored {
            hard_state: HardState { commit: self.hard_state.commit.max(start.index), ..self.hard_state },
            conf_state: start.conf_state.clone(),
            snapshot: (Term(start.term), LogIndex(start.index)),
            entries: self.entries.clone(),
            applied: LogIndex(start.index),
        }
    }
}
