//! Finds keys of the v2 store in a data directory, so that the operator is told before they are lost. etcd up to 3.5 keeps
//! them in the newest `.snap` file and the WAL after it, never in the backend.

use crate::boot::{Booted, LogContent};
use crate::paths::Paths;
use membership::V2Membership;
use snap::SnapshotName;
use vfs::Disk;

/// Whether the newest snapshot has v2 keys.
pub(crate) fn are_in_snapshot(disk: &dyn Disk, paths: &Paths) -> vfs::Result<bool> {
    let newest = disk.list(&paths.snap)?.iter().filter_map(|name| SnapshotName::parse(name)).max();
    let snapshot = newest.and_then(|name| snap::load(disk, &paths.snap.join(name.to_string())).ok());
    let store = snapshot.and_then(|snapshot| V2Membership::parse(snapshot.data.as_deref()?).ok());
    Ok(store.is_some_and(|store| store.has_keys))
}

/// Whether v2 keys were written since that snapshot.
pub(crate) fn are_in_wal(log: &LogContent) -> bool {
    log.entries.iter().any(apply::writes_v2_key)
}

impl Booted {
    /// Whether the data directory has keys of the v2 store, which the member's next snapshot will not have.
    pub fn drops_v2_keys(&self) -> bool {
        self.member.apply_stage().drops_v2_keys
    }
}
