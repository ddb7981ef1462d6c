//! Applies entries to the v2 store and publishes the result.

use super::mirror;
use super::request::ALIGN;
use super::shared::Shared;
use crate::nested::decode_raft_request;
use membership::{Change, Cluster};
use prost::Message;
use proto::raftpb::Entry;
use std::sync::Arc;
use types::{LogIndex, MemberId, RequestId, Version};
use v2api::v2store::{Request, Store};

pub(crate) struct State {
    pub(crate) store: Store,
    used_since: Option<LogIndex>,
    /// The last [`ALIGN`] entry that took effect. In the WAL, Go etcd 3.5 would skip it and later releases panic.
    pub(crate) last_aligned: Option<LogIndex>,
    /// Unix nanoseconds, until there is a wall clock.
    booted_at: i64,
    /// The history's 1,000 events may be far larger than the keys.
    pub(crate) history_bytes_max: usize,
    pub(crate) shared: Arc<Shared>,
}

impl State {
    /// `store` is the state after entry `applied`.
    pub(crate) fn new(store: Store, applied: LogIndex, booted_at: i64) -> Self {
        let used_since = store.was_used().then_some(applied);
        let state = Self {
            store,
            used_since,
            last_aligned: None,
            booted_at,
            history_bytes_max: usize::MAX,
            shared: Arc::default(),
        };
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
        self.store.trim_history(self.history_bytes_max);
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

    /// Publishes through `shared` from now on. The store is the state after entry `applied`.
    pub(crate) fn inherit(&mut self, shared: Arc<Shared>, applied: LogIndex) {
        self.shared = shared;
        self.checkpoint(applied);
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
