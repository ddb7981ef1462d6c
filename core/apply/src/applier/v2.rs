//! Gives out and restores the [v2 store](crate::v2).

use super::Applier;
use crate::v2::{Shared, State, reconcile};
use std::sync::Arc;
use v2api::v2store::Store;

impl Applier {
    /// The v2 store.
    pub fn v2_store(&self) -> &Store {
        &self.v2.store
    }

    /// The v2 store for other threads.
    pub fn v2_shared(&self) -> &Arc<Shared> {
        &self.v2.shared
    }

    /// Takes the v2 store as of the last applied entry. `now` is in Unix nanoseconds.
    pub fn restore_v2(&mut self, mut store: Store, now: i64) {
        // The index must not move outside the Raft log, unless `ALIGN` can still make it equal on all members.
        let can_align = !store.was_used() && !self.dialect().proposes_v2_requests();
        if can_align || store.index() == 0 {
            reconcile(&mut store, &self.cluster);
        }
        let history_bytes_max = self.v2.history_bytes_max;
        store.trim_history(history_bytes_max);
        self.v2 = State::new(store, self.applied.0, now);
        self.v2.history_bytes_max = history_bytes_max;
    }

    /// From now on the v2 event history keeps only the newest events whose values have at most `bytes_max`.
    pub fn limit_v2_history(&mut self, bytes_max: usize) {
        self.v2.history_bytes_max = bytes_max;
    }

    /// Publishes through the `shared` of the member before a snapshot install, so that its watchers go on.
    pub fn inherit_v2(&mut self, shared: Arc<Shared>) {
        self.v2.inherit(shared, self.applied.0);
    }
}
