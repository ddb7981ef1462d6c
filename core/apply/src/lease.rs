//! Leases as replicated state: granted, attached, revoked. Time is not part of it.

use crate::access::Access;
use crate::answer::{Answer, Refusal, put_int};
use crate::applier::{Applier, Effect};
use crate::counts::RequestKind;
use crate::deletion::LeaseDeletion;
use crate::quota::LEASE_GRANT_COST;
use crate::rules::Rule;
use crate::steps::Work;
use auth::{Identity, Kind};
use backend::Bucket;
use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::{LeaseCheckpointRequest, LeaseGrantRequest, LeaseRevokeRequest};
use proto::leasepb::Lease;
use std::collections::{BTreeMap, BTreeSet};
use types::{LeaseId, RequestId};

/// All leases and the keys attached to them.
///
/// Invariant: `keys[k] == l` if and only if `leases[l]` contains `k`, or `l` is gone and its keys are being deleted.
#[derive(Clone, Debug, Default)]
pub struct Leases {
    leases: BTreeMap<i64, (Lease, BTreeSet<Bytes>)>,
    keys: BTreeMap<Bytes, i64>,
}

impl Leases {
    /// Takes a record of bucket `lease`; `None` if it is malformed.
    pub fn restore(&mut self, value: &[u8]) -> Option<()> {
        let lease = Lease::decode(value).ok()?;
        self.leases.insert(lease.id, (lease, BTreeSet::new()));
        Some(())
    }

    /// Attaches `key` to `lease` (0: to none) and detaches it from what it had. An unknown lease detaches only.
    /// Keeps a copy of `key`, which may be a piece of a whole Raft entry.
    pub fn attach(&mut self, key: &[u8], lease: i64) {
        if lease == 0 && self.keys.is_empty() {
            return;
        }
        self.detach(key);
        if let Some((_, keys)) = self.leases.get_mut(&lease).filter(|_| lease != 0) {
            let key = Bytes::copy_from_slice(key);
            keys.insert(key.clone());
            self.keys.insert(key, lease);
        }
    }

    /// As [`Leases::attach`] for all keys of a store, ascending, in less memory. The keys are kept, not copied.
    ///
    /// # Panics
    /// If a key is attached already.
    pub fn attach_all(&mut self, mut keys: Vec<(Bytes, i64)>) {
        assert!(self.keys.is_empty(), "the keys of a store are attached once");
        keys.retain(|(_, lease)| *lease != 0 && self.leases.contains_key(lease));
        // A tree that is collected has full nodes; ascending inserts leave them half empty.
        self.keys = keys.into_iter().collect();
        let mut by_lease: Vec<(i64, &Bytes)> = self.keys.iter().map(|(key, lease)| (*lease, key)).collect();
        by_lease.sort_unstable();
        for group in by_lease.chunk_by(|a, b| a.0 == b.0) {
            let (_, keys) = self.leases.get_mut(&group[0].0).expect("unknown leases were dropped");
            *keys = group.iter().map(|(_, key)| (*key).clone()).collect();
        }
    }

    /// Detaches `key` from its lease, if it has one.
    pub fn detach(&mut self, key: &[u8]) {
        if let Some((_, keys)) = self.keys.remove(key).and_then(|lease| self.leases.get_mut(&lease)) {
            keys.remove(key);
        }
    }

    /// Detaches `key` from a lease that is gone.
    pub(crate) fn forget(&mut self, key: &[u8]) {
        self.keys.remove(key);
    }

    /// Whether the lease exists.
    pub fn contains(&self, lease: i64) -> bool {
        self.leases.contains_key(&lease)
    }

    /// All leases, in the order of their IDs.
    pub fn iter(&self) -> impl Iterator<Item = &Lease> {
        self.leases.values().map(|(lease, _)| lease)
    }

    /// The keys attached to a lease, ascending; `None` if there is no such lease.
    pub fn keys(&self, lease: i64) -> Option<&BTreeSet<Bytes>> {
        self.leases.get(&lease).map(|(_, keys)| keys)
    }
}

impl Applier {
    pub(crate) fn lease_grant(&mut self, request: &LeaseGrantRequest) -> Result<Answer, Refusal> {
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
        self.leases.leases.insert(lease.id, (lease, BTreeSet::new()));
        self.effects.push(Effect::LeaseGranted(lease));
        self.receipt.iter_mut().for_each(|receipt| receipt.lease = Some(LeaseId(lease.id)));
        let mut body = Vec::new();
        put_int(2, request.id, &mut body);
        put_int(3, ttl, &mut body);
        self.answer_if_fits(fits, body)
    }

    /// Checks and starts a lease revocation; [`Applier::go_on`] deletes the keys and returns the response.
    pub(crate) fn lease_revoke(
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
        let (_, keys) = self.leases.leases.remove(&lease.0).ok_or(Refusal::LeaseNotFound)?;
        self.buffer.delete(Bucket::Lease, be64(lease.0));
        self.receipt.iter_mut().for_each(|receipt| receipt.lease = Some(lease));
        let deletion = LeaseDeletion { lease, keys: keys.into(), last: None };
        self.begin(id, RequestKind::LeaseRevoke, 0, Work::RevokeLease(deletion));
        Ok(())
    }

    /// The check of a revocation, without the exemption for root.
    pub(crate) fn permit_lease_keys(&self, who: &Identity, lease: i64) -> Result<(), Refusal> {
        self.leases.keys(lease).map_or(Ok(()), |keys| Ok(self.auth.permit_keys(who, Kind::Write, keys)?))
    }

    pub(crate) fn lease_checkpoint(&mut self, request: &LeaseCheckpointRequest) -> Answer {
        // Persisted if and only if the cluster is at 3.6 or above: a rule all members share (contract C23).
        let persists = self.cluster.version().is_some_and(|version| version >= types::Version::new(3, 6, 0));
        for checkpoint in &request.checkpoints {
            let Some((lease, _)) = self.leases.leases.get_mut(&checkpoint.id) else { continue };
            lease.remaining_ttl = checkpoint.remaining_ttl;
            let lease = *lease;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attached_key_does_not_keep_the_entry_that_it_came_in() {
        let entry = Bytes::from(b"a whole log entry".repeat(1000));
        let key = entry.slice(2..7);
        let mut leases = Leases::default();
        leases.leases.insert(1, (Lease { id: 1, ..Lease::default() }, BTreeSet::new()));
        leases.attach(&key, 1);
        let (kept, lease) = leases.keys.first_key_value().expect("it is attached");
        assert_eq!((kept, *lease), (&key, 1));
        assert!(!entry.as_ptr_range().contains(&kept.as_ptr()));
    }
}
