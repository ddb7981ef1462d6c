//! Local snapshots, and the images that go to peers.

use super::ApplyStage;
use super::commits::Then;
use crate::event::Event;
use crate::member::integrity::history::file::Checkpoint;
use crate::member::internal::alarms::FIRST_TERM;
use backend::FileState;
use proto::raftpb::{self, ConfState, SnapshotMetadata};
use stdx::Instant;
use types::{LogIndex, Term};

/// A snapshot that waits for the backend to hold its state durably.
pub(super) struct PendingSnapshot {
    index: LogIndex,
    snapshot: Described,
}

/// A snapshot, and the history digest at its last entry.
pub(super) type Described = (raftpb::Snapshot, Checkpoint);

impl ApplyStage {
    /// The index of the newest snapshot in the WAL.
    pub fn last_snapshot(&self) -> LogIndex {
        self.last_snapshot
    }

    pub(super) fn snapshot_if_due(&mut self, now: Instant) {
        let (index, term) = self.applier.applied();
        let has_reached_count = index.0 - self.last_snapshot.0 > self.config.snapshot_count;
        let is_due = has_reached_count
            || self.wal_budget.needs_snapshot(now)
            || self.is_snapshot_requested
            || [self.applier.last_unreadable(), self.applier.last_unmarked()]
                .into_iter()
                .flatten()
                .any(|unreadable| self.last_snapshot < unreadable && unreadable <= index);
        // A snapshot of the first term marks a restored member. A founder with one would vote like a member that has its Raft log.
        let has_only_bootstrap = term.0 <= FIRST_TERM && self.last_snapshot == LogIndex(0);
        if self.snapshot.is_some() || !is_due || has_only_bootstrap {
            return;
        }
        if std::mem::take(&mut self.is_snapshot_requested) {
            self.cut_rest();
        } else {
            self.cut();
        }
        self.wal_budget.snapshot_begins();
        let (previous, is_forced) = (self.last_snapshot, !has_reached_count);
        self.events.push(Event::SnapshotTriggered { applied: index, previous, is_forced });
        self.snapshot = Some(PendingSnapshot { index, snapshot: self.make_snapshot(index, term) });
    }

    /// A snapshot whose state is durable in the backend now, to be written into the WAL.
    pub fn take_snapshot(&mut self) -> Option<Described> {
        let durable = self.applier.durable_index();
        self.snapshot.take_if(|pending| pending.index <= durable).map(|pending| {
            assert!(pending.index >= self.last_snapshot, "C2: the snapshot index never decreases");
            self.last_snapshot = pending.index;
            pending.snapshot
        })
    }

    /// Requests an image of the applied state for a peer's snapshot, unless one is pending or an entry is partly applied.
    pub fn begin_image(&mut self) {
        let is_in_progress = self.barriers.iter().any(|barrier| matches!(barrier.then, Then::TakeImage(_)));
        if self.image.is_none() && !is_in_progress && !self.applier.is_amid_entry() {
            let (index, term) = self.applier.applied();
            let snapshot = Box::new(self.make_snapshot(index, term));
            let answers = self.put_barrier(Then::TakeImage(snapshot));
            assert!(answers.is_empty(), "earlier barriers were passed when their commit finished");
        }
    }

    /// Takes the image once it is committed.
    pub fn take_image(&mut self) -> Option<(Described, FileState)> {
        self.image.take()
    }

    fn make_snapshot(&self, index: LogIndex, term: Term) -> Described {
        assert!(
            !self.applier.is_amid_entry(),
            "C27: a snapshot has the v2 store and the members after a whole entry"
        );
        let cluster = self.applier.cluster();
        let conf_state: ConfState = cluster.conf_state();
        let snapshot = raftpb::Snapshot {
            data: Some(self.applier.v2_store().to_json().into()),
            metadata: SnapshotMetadata { conf_state, index: index.0, term: term.0 },
        };
        (snapshot, Checkpoint::of(&self.digest))
    }
}
