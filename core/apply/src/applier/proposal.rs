//! Checks before a proposal, for cluster versions whose apply is more permissive than that of etcd 3.7.
//!
//! Apply must decide as the Go members do, their bugs included. What keeps this member's clients from running into those
//! bugs, or exploiting them, belongs here: a rejected proposal reaches no member.

use super::Applier;
use crate::access::{Access, authorise};
use crate::answer::Refusal;
use crate::auth::Identity;
use crate::nested::decode_raft_request;
use crate::quota::{has_only_nested_puts, txn_cost};
use crate::release_marker::{PUT_TAG, TXN_TAG};
use crate::{auth, auth_request, range_guard};
use bytes::Bytes;
use membership::{Change, Member};
use prost::Message;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmType, InternalRaftRequest, RangeRequest};
use proto::raftpb::ConfChange;
use types::{RequestId, Version};

impl Applier {
    /// Checks the encoded request of a client; returns the data to propose for it.
    ///
    /// # Errors
    /// The rejection to return to the client. The request must not be proposed.
    pub fn admit(&self, data: Bytes) -> Result<Bytes, Refusal> {
        if self.is_standby() {
            return Self::admit_on_standby(&decode_raft_request(data.clone()).unwrap_or_default())
                .map(|()| data);
        }
        // While the cluster version is undecided, the other members may be of any release.
        let may_be_before = |minor| self.cluster.version() < Some(Version::new(3, minor, 0));
        let gate = self.alarm_gate();
        let tag = data.first().copied();
        let is_txn_under_alarm = tag == Some(TXN_TAG) && gate.enforced.is_some();
        if !(may_be_before(7) || is_txn_under_alarm) || tag == Some(PUT_TAG) {
            return Ok(data);
        }
        let Ok(request) = decode_raft_request(data.clone()) else { return Ok(data) };
        let who = request.header.as_ref().map(Identity::from).unwrap_or_default();
        // A JWT can be newer than what this member has applied.
        let is_lagging = who.auth_revision > self.auth.revision();
        // A lagging member may lack the permission: this error makes the client log in and try again.
        let or_old = |denied| if is_lagging { auth::Refusal::OldRevision.into() } else { denied };
        if let Some(txn) = &request.txn {
            // Older releases count no nested puts for the quota, and check only a part of the permissions.
            if is_txn_under_alarm && has_only_nested_puts(txn) {
                gate.admit(txn_cost(txn))?;
            }
            if !may_be_before(7) {
                return Ok(data);
            }
            if let Err(denied) = authorise(&self.auth, &who, Access::Txn(txn, &self.leases)) {
                // As in apply, an alarm comes first.
                return gate.admit(txn_cost(txn)).and(Err(or_old(denied)));
            }
        }
        if may_be_before(6) {
            // etcd 3.5 panics when it applies this.
            let alarm = request.alarm.filter(|alarm| alarm.action == AlarmAction::Activate as i32);
            if alarm.is_some_and(|alarm| AlarmType::try_from(alarm.alarm).is_err()) {
                return Err(Refusal::UnknownAlarmAction);
            }
            // etcd 3.4 stores an alarm of this type, which later releases ignore.
            if alarm.is_some_and(|alarm| alarm.alarm == AlarmType::None as i32)
                && self.dialect().applies_as_before(5)
            {
                return Err(Refusal::UnknownAlarmAction);
            }
            // Also without an alarm: one may be raised before this request is applied.
            if request.txn.is_none() {
                self.authorize_what_alarms_allow(&who, &request).map_err(or_old)?;
            }
            // etcd 3.4 panics when it applies this.
            if request.auth_role_grant_permission.as_ref().is_some_and(|grant| grant.perm.is_none()) {
                return Err(auth::Refusal::NoPermission.into());
            }
            if auth_request::grants_empty_range(&request) {
                return Err(auth::Refusal::InvalidManagement.into());
            }
        }
        // A range that is permitted now stays so: any change to the auth store rejects all writes of this identity.
        let may_fail = |range: &RangeRequest| range.revision != 0 || is_lagging;
        let Some(guards) = request.txn.and_then(|txn| range_guard::guards(&txn, may_fail)) else {
            return Ok(data);
        };
        // Concatenated protobuf messages are merged.
        let guards = InternalRaftRequest { txn: Some(guards), ..InternalRaftRequest::default() };
        Ok([&data[..], &guards.encode_to_vec()].concat().into())
    }

    /// The entry to propose for a membership change.
    pub fn encode_change(&self, change: &Change, id: RequestId) -> ConfChange {
        let mut encoded = change.to_conf_change(Some(id));
        if let Change::Update { id, peer_urls } = change
            && self.cluster.version() < Some(Version::new(3, 7, 0))
            && self.cluster.member(*id).is_some_and(|member| member.is_learner)
        {
            // Releases without `Rule::UPDATE_KEEPS_LEARNER` take this flag from the entry; the others ignore it.
            let learner =
                Member { id: *id, peer_urls: peer_urls.clone(), is_learner: true, ..Member::default() };
            encoded.context = Some(learner.to_json().into());
        }
        encoded
    }

    /// Checks the requests that etcd up to 3.5.35 applies without a permission check while an alarm is enforced.
    pub(super) fn authorize_what_alarms_allow(
        &self,
        who: &Identity,
        request: &InternalRaftRequest,
    ) -> Result<(), Refusal> {
        if let Some(delete) = &request.delete_range {
            authorise(&self.auth, who, Access::Delete(delete))
        } else if let Some(txn) = request.txn.as_ref().filter(|txn| txn_cost(txn) == 0) {
            authorise(&self.auth, who, Access::Txn(txn, &self.leases))
        } else if let Some(revoke) = &request.lease_revoke {
            authorise(&self.auth, who, Access::Lease(revoke.id, &self.leases))
        } else if auth_request::changes(request) {
            Ok(self.auth.permit_administration(who)?)
        } else {
            Ok(())
        }
    }
}
