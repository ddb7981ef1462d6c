//! Brings the v2 store from a Raft snapshot up to a later entry, without touching the backend.

use super::request::cluster_change;
use super::state::State;
use crate::entry::{Payload, apply_change, decode_payload};
use membership::{Change, Cluster, V2Membership, V2Request};
use proto::etcdserverpb::InternalRaftRequest;
use proto::raftpb::Entry;
use types::{LogIndex, MemberId};
use v2api::v2store::Store;

/// A v2 store with the membership of the same entry.
pub struct Replay {
    state: State,
    cluster: Cluster,
}

impl Replay {
    /// Starts from the payload of a snapshot, which is empty at the start of the Raft log. `now` is in Unix nanoseconds.
    ///
    /// # Errors
    /// Why the payload is malformed.
    pub fn new(payload: &[u8], now: i64) -> Result<Self, String> {
        let (store, cluster) = if payload.is_empty() {
            (Store::new(), Cluster::default())
        } else {
            let store = Store::from_json(payload).map_err(|error| error.to_string())?;
            (store, V2Membership::parse(payload).map_err(|error| error.to_string())?.into())
        };
        Ok(Self { state: State::new(store, LogIndex(0), now), cluster })
    }

    /// Applies the next entry. `max_learners` gives the limit under which a member was added, which no entry records.
    ///
    /// A malformed entry is skipped: no member has applied it.
    pub fn take(&mut self, entry: &Entry, max_learners: impl Fn(MemberId) -> usize) {
        match decode_payload(entry) {
            Ok(Payload::V2(request)) => match cluster_change(&request) {
                Ok(Some(change)) => self.set(change),
                Ok(None) => drop(self.state.request(entry, &self.cluster)),
                Err(_) => {}
            },
            Ok(Payload::Request(request)) => as_v2(*request).into_iter().for_each(|change| self.set(change)),
            Ok(Payload::ConfChange(change)) if change.node_id != 0 => {
                if let Ok(change) = Change::from_conf_change(&change)
                    && apply_change(&mut self.cluster, change.clone(), max_learners(change.id())).is_ok()
                {
                    self.state.change(&change, &self.cluster);
                }
            }
            _ => {}
        }
    }

    fn set(&mut self, change: V2Request) {
        match change {
            V2Request::MemberAttributes { id, name, client_urls } => {
                let _unknown = self.cluster.set_attributes(id, name, client_urls);
                self.state.published(id, &self.cluster);
            }
            V2Request::ClusterVersion(version) => {
                self.cluster.set_version(version);
                self.state.version(version);
            }
        }
    }

    /// The store after the entries taken.
    pub fn finish(self) -> Store {
        self.state.store
    }
}

fn as_v2(request: InternalRaftRequest) -> Option<V2Request> {
    if let Some(set) = request.cluster_version_set {
        return set.ver.parse().ok().map(V2Request::ClusterVersion);
    }
    let set = request.cluster_member_attr_set?;
    let proto::membershippb::Attributes { name, client_urls } = set.member_attributes.unwrap_or_default();
    Some(V2Request::MemberAttributes { id: MemberId(set.member_id), name, client_urls })
}
