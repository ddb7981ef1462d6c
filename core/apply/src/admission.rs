//! Checks before a proposal, for cluster versions whose apply is more permissive than that of etcd 3.7.
//!
//! Apply must decide as the Go members do, their bugs included. What keeps this member's clients from running into those
//! bugs, or exploiting them, belongs here: a rejected proposal reaches no member.

use crate::access::{Access, authorise};
use crate::answer::Refusal;
use crate::applier::Applier;
use crate::nested::decode_raft_request;
use crate::quota::txn_cost;
use crate::range_guard;
use auth::Identity;
use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmType, InternalRaftRequest, RangeRequest};
use types::Version;

/// The first byte of a proposed put, which needs no check here.
const PUT_KEY: u8 = 4 << 3 | 2;

impl Applier {
    /// Checks the encoded request of a client; returns the data to propose for it.
    ///
    /// # Errors
    /// What the client is told. Nothing is to be proposed then.
    pub fn admit(&self, data: Bytes) -> Result<Bytes, Refusal> {
        // While the cluster version is undecided, the other members may be of any release.
        let may_be_before = |minor| self.cluster.version() < Some(Version::new(3, minor, 0));
        if !may_be_before(7) || data.first() == Some(&PUT_KEY) {
            return Ok(data);
        }
        let Ok(request) = decode_raft_request(data.clone()) else { return Ok(data) };
        let who = request.header.as_ref().map(Identity::from).unwrap_or_default();
        // A JWT can be newer than what this member has applied.
        let is_lagging = who.auth_revision > self.auth.revision();
        if may_be_before(6) {
            // etcd 3.5 panics when it applies this.
            let alarm = request.alarm.filter(|alarm| alarm.action == AlarmAction::Activate as i32);
            if alarm.is_some_and(|alarm| AlarmType::try_from(alarm.alarm).is_err()) {
                return Err(Refusal::UnknownAlarmAction);
            }
            // Also without an alarm: one may be raised before this request is applied.
            // A lagging member may lack the permission: this error makes the client log in and try again.
            self.authorize_what_alarms_allow(&who, &request)
                .map_err(|denied| if is_lagging { auth::Refusal::OldRevision.into() } else { denied })?;
        }
        // A range that is permitted now stays so: any change to the auth store rejects all writes of this identity.
        let may_fail = |range: &RangeRequest| {
            range.revision != 0 || is_lagging || authorise(&self.auth, &who, Access::Range(range)).is_err()
        };
        let Some(guards) = request.txn.and_then(|txn| range_guard::guards(&txn, may_fail)) else {
            return Ok(data);
        };
        // Concatenated protobuf messages are merged.
        let guards = InternalRaftRequest { txn: Some(guards), ..InternalRaftRequest::default() };
        Ok([&data[..], &guards.encode_to_vec()].concat().into())
    }

    /// Checks the requests that etcd up to 3.5.35 applies without a permission check while an alarm is enforced.
    pub(crate) fn authorize_what_alarms_allow(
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
        } else if crate::auth::changes(request) {
            Ok(self.auth.permit_administration(who)?)
        } else {
            Ok(())
        }
    }
}
