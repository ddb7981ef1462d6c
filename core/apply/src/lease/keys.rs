//! The keys that are attached to each lease.

use bytes::Bytes;
use parking_lot::RwLock;
use std::collections::{BTreeMap, BTreeSet};
use types::LeaseId;

/// The keys of each lease that has any. Apply changes them, and network threads read them to authorize keep-alives and lease
/// lists without the Raft thread (contract C19).
#[derive(Debug, Default)]
pub struct LeaseKeys(RwLock<BTreeMap<LeaseId, BTreeSet<Bytes>>>);

impl LeaseKeys {
    /// Calls `read` with the keys of `lease`, which are none if there is no such lease. Apply may wait for `read` to return.
    pub fn read<T>(&self, lease: LeaseId, read: impl FnOnce(&BTreeSet<Bytes>) -> T) -> T {
        read(self.0.read().get(&lease).unwrap_or(&BTreeSet::new()))
    }

    /// Attaches `key` to `lease`.
    pub fn insert(&self, lease: LeaseId, key: Bytes) {
        self.0.write().entry(lease).or_default().insert(key);
    }

    /// Detaches `key` from `lease`.
    pub fn remove(&self, lease: LeaseId, key: &[u8]) {
        if let Some(keys) = self.0.write().get_mut(&lease) {
            keys.remove(key);
        }
    }

    /// Gives `lease` these keys, and returns its former ones.
    pub fn replace(&self, lease: LeaseId, keys: BTreeSet<Bytes>) -> BTreeSet<Bytes> {
        let mut all = self.0.write();
        if keys.is_empty() { all.remove(&lease) } else { all.insert(lease, keys) }.unwrap_or_default()
    }
}

impl Clone for LeaseKeys {
    fn clone(&self) -> Self {
        Self(RwLock::new(self.0.read().clone()))
    }
}
