//! Checks whether this release can apply entries, without applying them.
//!
//! Boot inspects all entries to replay before it writes anything, so a rejected data directory stays unchanged.

use crate::auth_request;
use crate::entry::{Payload, apply_change};
use crate::v2::request::cluster_change;
use membership::{Change, Cluster, V2Request};
use proto::etcdserverpb::InternalRaftRequest;
use proto::raftpb::ConfChange;
use types::{MemberId, Version};

/// A dry run of the entries after the consistent index, which tracks only membership and cluster version.
#[derive(Clone, Debug)]
pub struct Inspection {
    /// Members and cluster version: initially the backend's, then updated by each payload.
    pub cluster: Cluster,
    /// The highest cluster version that may be served, and its description for errors, such as "the held version".
    pub version_max: (Version, &'static str),
    /// Most learners that a cluster may have (`--max-learners`).
    pub max_learners: usize,
}

impl Inspection {
    /// Checks the next payload, and applies it to `cluster`.
    ///
    /// # Errors
    /// Why the entry cannot be applied, as a phrase that completes "WAL entry N is".
    pub fn take(&mut self, payload: &Payload) -> Result<(), String> {
        match payload {
            Payload::Empty => Ok(()),
            Payload::V2(request) => {
                let change = cluster_change(request).map_err(|reason| format!("a v2 request: {reason}"))?;
                let Some(change) = change else { return Ok(()) };
                match change {
                    V2Request::MemberAttributes { id, name, client_urls } => {
                        self.attributes(id, name, client_urls)
                    }
                    V2Request::ClusterVersion(version) => self.version(version),
                }
            }
            Payload::ConfChange(change) => self.conf_change(change),
            Payload::Request(request) => self.request(request),
        }
    }

    fn conf_change(&mut self, change: &ConfChange) -> Result<(), String> {
        if change.node_id == 0 {
            // A `node_id` of 0 marks a change that was rejected when it was first applied.
            return Ok(());
        }
        let change = Change::from_conf_change(change)
            .map_err(|error| format!("a malformed membership change: {error}"))?;
        // A rejected change is no obstacle: it changes nothing here either.
        let _ = apply_change(&mut self.cluster, change, self.max_learners);
        Ok(())
    }

    fn request(&mut self, request: &InternalRaftRequest) -> Result<(), String> {
        if let Some(set) = request.downgrade_info_set.as_ref().filter(|set| set.enabled) {
            let target: Result<Version, _> = set.ver.parse();
            return target.map(drop).map_err(|error| format!("a malformed downgrade target: {error}"));
        }
        if let Some(set) = &request.cluster_version_set {
            let version = set.ver.parse().map_err(|error| format!("a malformed cluster version: {error}"))?;
            return self.version(version);
        }
        if let Some(set) = &request.cluster_member_attr_set {
            let attributes = set.member_attributes.clone().unwrap_or_default();
            return self.attributes(MemberId(set.member_id), attributes.name, attributes.client_urls);
        }
        if is_known(request) { Ok(()) } else { Err("a request of an unknown type".into()) }
    }

    fn attributes(&mut self, id: MemberId, name: String, client_urls: Vec<String>) -> Result<(), String> {
        let set = self.cluster.set_attributes(id, name, client_urls);
        set.map(drop).map_err(|error| format!("a malformed update of member attributes: {error}"))
    }

    fn version(&mut self, version: Version) -> Result<(), String> {
        let (max, why) = self.version_max;
        if version.level() > max.level() {
            return Err(format!("a cluster version upgrade to {version}, above {why} {max}"));
        }
        self.cluster.set_version(version);
        Ok(())
    }
}

fn is_known(request: &InternalRaftRequest) -> bool {
    request.put.is_some()
        || request.delete_range.is_some()
        || request.txn.is_some()
        || request.compaction.is_some()
        || request.lease_grant.is_some()
        || request.lease_revoke.is_some()
        || request.lease_checkpoint.is_some()
        || request.alarm.is_some()
        || request.downgrade_info_set.is_some()
        || request.authenticate.is_some()
        || auth_request::changes(request)
        || changes_nothing(request)
}

/// Whether the request is read-only. Only the member that proposed it responds, if any.
pub(crate) fn changes_nothing(request: &InternalRaftRequest) -> bool {
    request.range.is_some()
        || request.auth_status.is_some()
        || request.auth_user_get.is_some()
        || request.auth_user_list.is_some()
        || request.auth_role_get.is_some()
        || request.auth_role_list.is_some()
        || request.downgrade_version_test.is_some()
}
