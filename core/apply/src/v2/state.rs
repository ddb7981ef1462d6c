//! Applies entries to the v2 store and publishes the result.

use super::{ALIGN, Shared, mirror};
use crate::applier::Applier;
use crate::nested::decode_raft_request;
use membership::{Change, Cluster};
use prost::Message;
use proto::raftpb::Entry;
use std::sync::Arc;
use types::{LogIndex, MemberId, RequestId, Version};
use v2store::{Request, Store};

pub(crate) struct State {
    pub(super) store: Store,
    used_since: Option<LogIndex>,
    /// The last [`ALIGN`] entry that took effect. In the WAL, Go etcd 3.5 would skip it and later releases panic.
    pub(crate) last_aligned: Option<LogIndex>,
    /// Unix nanoseconds, until there is a wall clock.
    booted_at: i64,
    shared: Arc<Shared>,
}

impl State {
    /// `store` is the state after entry `applied`.
    pub(crate) fn new(store: Store, applied: LogIndex, booted_at: i64) -> Self {
        let used_since = store.was_used().then_some(applied);
        let state = Self { store, used_since, last_aligned: None, booted_at, shared: Arc::default() };
        state.checkpoint(applied);
        state.publish_membership();
        state
    }

    /// Applies a v2 entry that is not about the cluster.
    pub(crate) fn request(&mut self, entry: &Entry, cluster: &Cluster) -> Result<(), prost::DecodeError> {
        let data = entry.data.clone().unwrap_or_default();
        let request = Request::decode(decode_raft_request(data.clone()).map_or(data, |outer| outer.v2))?;
        let (id, index, before) = (RequestId(request.id), LogIndex(entry.index), self.store.index());
        let mut changes = Vec::new();
        let outcome = match request.method.as_str() {
            "QGET" if !self.shared.is_awaited(id) => return Ok(()),
            ALIGN => {
                self.align(&request, index, cluster);
                Ok(None)
            }
            _ => {
                let now = self.shared.now().unwrap_or(self.booted_at);
                let outcome = self.store.apply(&request, now, &mut changes);
                if self.used_since.is_none() && self.store.index() != before {
                    self.used_since = Some(index);
                }
                outcome
            }
        };
        self.checkpoint(index);
        self.shared.publish(&self.store, &changes, self.used_since);
        self.shared.complete(id, outcome);
        Ok(())
    }

    fn align(&mut self, request: &Request, index: LogIndex, cluster: &Cluster) {
        if self.used_since.is_none()
            && let Ok(mut store) = Store::from_json(&request.val)
        {
            // The membership may have changed since the proposal.
            mirror::reconcile(&mut store, cluster);
            self.last_aligned = Some(index);
            self.store = store;
        }
    }

    pub(crate) fn change(&mut self, change: &Change, cluster: &Cluster) {
        mirror::change(&mut self.store, change, cluster);
        self.publish_membership();
    }

    pub(crate) fn published(&mut self, id: MemberId, cluster: &Cluster) {
        mirror::published(&mut self.store, id, cluster);
        self.publish_membership();
    }

    pub(crate) fn version(&mut self, version: Version) {
        mirror::version(&mut self.store, version);
        self.publish_membership();
    }

    /// The indexes of unused stores may differ.
    fn checkpoint(&self, applied: LogIndex) {
        self.shared.set_checkpoint((applied, self.used_since.map_or(0, |_| self.store.index())));
    }

    fn publish_membership(&self) {
        self.shared.membership_changed();
        self.shared.publish(&self.store, &[], self.used_since);
    }
}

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
            mirror::reconcile(&mut store, &self.cluster);
        }
        self.v2 = State::new(store, self.applied.0, now);
    }

    /// Publishes through the `shared` of the member before a snapshot install, so that its watchers go on.
    pub fn inherit_v2(&mut self, shared: Arc<Shared>) {
        self.v2.shared = shared;
        self.v2.checkpoint(self.applied.0);
        self.v2.publish_membership();
    }
}
