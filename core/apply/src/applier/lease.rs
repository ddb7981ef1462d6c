//! Lease grants, revocations and checkpoints.

use super::Applier;
use crate::access::Access;
use crate::answer::{Answer, Refusal, put_int};
use crate::auth::{Identity, Kind};
use crate::counts::RequestKind;
use crate::deletion::LeaseDeletion;
use crate::effect::Effect;
use crate::in_progress::Work;
use crate::quota::LEASE_GRANT_COST;
use crate::rules::Rule;
use backend::Bucket;
use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::{LeaseCheckpointRequest, LeaseGrantRequest, LeaseRevokeRequest};
use proto::leasepb::Lease;
use types::{LeaseId, RequestId};

impl Applier {
    pub(super) fn lease_grant(&mut self, request: &LeaseGrantRequest) -> Result<Answer, Refusal> {
        self.alarm_gate().admit(LEASE_GRANT_COST)?;
        // The proposer chooses an ID if the client gave none, so 0 is invalid here.
        if request.id == 0 {
            return Err(Refusal::LeaseNotFound);
        }
        if request.ttl > LEASE_TTL_MAX {
            return Err(Refusal::LeaseTtlTooLarge);
        }
        if self.leases.contains(request.id) {
            return Err(Refusal::LeaseExists);
        }
        let fits = self.fits(LEASE_GRANT_COST);
        let ttl = request.ttl.max(self.options.min_lease_ttl);
        let lease = Lease { id: request.id, ttl, remaining_ttl: 0 };
        self.write_lease(&lease);
        self.leases.insert(lease);
        self.effects.push(Effect::LeaseGranted(lease));
        if let Some(receipt) = &mut self.receipt {
            receipt.lease = Some(LeaseId(lease.id));
        }
        let mut body = Vec::new();
        put_int(2, request.id, &mut body);
        put_int(3, ttl, &mut body);
        self.answer_if_fits(fits, body)
    }

    /// Checks and starts a lease revocation; [`Applier::go_on`] deletes the keys and returns the response.
    pub(super) fn lease_revoke(
        &mut self,
        id: RequestId,
        identity: &Identity,
        request: &LeaseRevokeRequest,
    ) -> Result<(), Refusal> {
        let lease = LeaseId(request.id);
        let mut checked = self.check_write(identity, Access::Lease(lease.0, &self.leases), 0);
        if !self.follows(Rule::EXEMPTS_ROOT_FROM_LEASE_CHECK) && self.alarm_gate().checks_auth {
            checked = checked.and_then(|()| self.permit_lease_keys(identity, lease.0));
        }
        if let Err(refusal) = checked {
            self.effects.push(Effect::LeaseKept(lease));
            return Err(refusal);
        }
        let keys = self.leases.remove(lease).ok_or(Refusal::LeaseNotFound)?;
        self.buffer.delete(Bucket::Lease, be64(lease.0));
        if let Some(receipt) = &mut self.receipt {
            receipt.lease = Some(lease);
        }
        let deletion = LeaseDeletion { lease, keys: keys.into(), last: None };
        self.begin(id, RequestKind::LeaseRevoke, 0, Work::RevokeLease(deletion));
        Ok(())
    }

    /// The check of a revocation, without the exemption for root.
    pub(super) fn permit_lease_keys(&self, who: &Identity, lease: i64) -> Result<(), Refusal> {
        Ok(self
            .leases
            .attached()
            .read(LeaseId(lease), |keys| self.auth.permit_keys(who, Kind::Write, keys))?)
    }

    pub(super) fn lease_checkpoint(&mut self, request: &LeaseCheckpointRequest) -> Answer {
        // Persisted if and only if the cluster is at 3.6 or above: a rule all members share (contract C23).
        let persists = self.cluster.version().is_some_and(|version| version >= types::Version::new(3, 6, 0));
        for checkpoint in &request.checkpoints {
            let Some(lease) = self.leases.checkpoint(checkpoint.id, checkpoint.remaining_ttl) else {
                continue;
            };
            if persists {
                self.write_lease(&lease);
            }
            self.effects.push(Effect::LeaseCheckpointed(lease));
        }
        self.answer(Vec::new())
    }

    fn write_lease(&mut self, lease: &Lease) {
        self.buffer.put(Bucket::Lease, be64(lease.id), lease.encode_to_vec());
    }
}

fn be64(id: i64) -> Bytes {
    Bytes::copy_from_slice(&id.to_be_bytes())
}

/// The maximum lease TTL in seconds, as in etcd.
const LEASE_TTL_MAX: i64 = 9_000_000_000;
