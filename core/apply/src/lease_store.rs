//! Leases as replicated state: granted, attached, revoked. Time is not part of it.

use crate::lease::LeaseKeys;
use bytes::Bytes;
use prost::Message;
use proto::leasepb::Lease;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::LeaseId;

/// All leases and the keys attached to them.
///
/// Invariant: `keys[k] == l` if and only if `attached` has `k` for `l`, or `l` is gone and its keys are being deleted.
#[derive(Debug, Default)]
pub struct Leases {
    leases: BTreeMap<i64, Lease>,
    attached: Arc<LeaseKeys>,
    keys: BTreeMap<Bytes, i64>,
    /// See [`Leases::digest`].
    digest: u64,
}

impl Clone for Leases {
    fn clone(&self) -> Self {
        let attached = Arc::new(LeaseKeys::clone(&self.attached));
        Self { leases: self.leases.clone(), attached, keys: self.keys.clone(), digest: self.digest }
    }
}

impl Leases {
    /// No leases, but their `attached` keys, which is all that [`crate::authorise`] needs.
    pub fn with_keys(attached: Arc<LeaseKeys>) -> Self {
        Self { leases: BTreeMap::new(), attached, keys: BTreeMap::new(), digest: 0 }
    }

    /// Takes a record of bucket `lease`; `None` if it is malformed.
    pub fn restore(&mut self, value: &[u8]) -> Option<()> {
        self.insert(Lease::decode(value).ok()?);
        Some(())
    }

    pub(crate) fn insert(&mut self, lease: Lease) {
        if self.leases.insert(lease.id, lease).is_none() {
            self.digest = self.digest.wrapping_add(hash_of(lease.id));
        }
    }

    /// Removes a lease, and returns its keys.
    pub(crate) fn remove(&mut self, lease: LeaseId) -> Option<BTreeSet<Bytes>> {
        self.leases.remove(&lease.0)?;
        self.digest = self.digest.wrapping_sub(hash_of(lease.0));
        Some(self.attached.replace(lease, BTreeSet::new()))
    }

    /// Sets the remaining TTL of a lease, in seconds, and returns the lease; `None` if it does not exist.
    pub(crate) fn checkpoint(&mut self, id: i64, remaining_ttl: i64) -> Option<Lease> {
        let lease = self.leases.get_mut(&id)?;
        lease.remaining_ttl = remaining_ttl;
        Some(*lease)
    }

    /// Attaches `key` to `lease` (0: to none) and detaches it from what it had. An unknown lease detaches only.
    /// Keeps a copy of `key`, which may be a piece of a whole Raft entry.
    pub fn attach(&mut self, key: &[u8], lease: i64) {
        let is_known = lease != 0 && self.contains(lease);
        // A key that keeps its lease is never detached: a keep-alive on another thread would not be checked against it.
        if is_known && self.keys.get(key) == Some(&lease) {
            return;
        }
        self.detach(key);
        if is_known {
            let key = Bytes::copy_from_slice(key);
            self.attached.insert(LeaseId(lease), key.clone());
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
            self.attached.replace(LeaseId(group[0].0), group.iter().map(|(_, key)| (*key).clone()).collect());
        }
    }

    /// Detaches `key` from its lease, if it has one.
    pub fn detach(&mut self, key: &[u8]) {
        if let Some(lease) = self.keys.remove(key) {
            self.attached.remove(LeaseId(lease), key);
        }
    }

    /// Detaches `key` from a lease that is gone.
    pub(crate) fn forget(&mut self, key: &[u8]) {
        self.keys.remove(key);
    }

    /// A hash of the IDs of all leases, which members compare. A TTL depends on each member's flags.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// Whether the lease exists.
    pub fn contains(&self, lease: i64) -> bool {
        self.leases.contains_key(&lease)
    }

    /// All leases, in the order of their IDs.
    pub fn iter(&self) -> impl Iterator<Item = &Lease> {
        self.leases.values()
    }

    /// The keys of the leases, which other threads may read too.
    pub fn attached(&self) -> &Arc<LeaseKeys> {
        &self.attached
    }
}

fn hash_of(id: i64) -> u64 {
    stdx::mix::mix(0, id.cast_unsigned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attached_key_does_not_keep_the_entry_that_it_came_in() {
        let entry = Bytes::from(b"a whole log entry".repeat(1000));
        let key = entry.slice(2..7);
        let mut leases = Leases::default();
        leases.insert(Lease { id: 1, ..Lease::default() });
        leases.attach(&key, 1);
        let (kept, lease) = leases.keys.first_key_value().expect("it is attached");
        assert_eq!((kept, *lease), (&key, 1));
        assert!(!entry.as_ptr_range().contains(&kept.as_ptr()));
    }

    #[test]
    fn the_keys_of_a_lease_follow_each_change_and_no_clone() {
        let mut leases = Leases::default();
        let keys = |leases: &Leases| {
            [1, 2].map(|id| leases.contains(id).then(|| leases.attached.read(LeaseId(id), BTreeSet::len)))
        };
        leases.insert(Lease { id: 1, ..Lease::default() });
        assert_eq!(keys(&leases), [Some(0), None]);
        leases.attach_all(vec![("a".into(), 1), ("b".into(), 1)]);
        assert_eq!(keys(&leases), [Some(2), None]);
        let clone = leases.clone();
        leases.insert(Lease { id: 2, ..Lease::default() });
        assert_eq!(keys(&leases), [Some(2), Some(0)]);
        leases.attach(b"a", 2);
        leases.attach(b"b", 1);
        assert_eq!(keys(&leases), [Some(1), Some(1)]);
        leases.detach(b"a");
        assert_eq!(keys(&leases), [Some(1), Some(0)]);
        leases.remove(LeaseId(1));
        assert_eq!((keys(&leases), keys(&clone)), ([None, Some(0)], [Some(2), None]));
    }
}
