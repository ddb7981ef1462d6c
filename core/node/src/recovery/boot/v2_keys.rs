//! Finds keys of the v2 store in a data directory. They are in the newest `.snap` file and the WAL after it, never in the
//! backend.

use crate::error::BootError;
use crate::recovery::boot::Booted;
use crate::recovery::boot::log_content::{LogContent, read_log};
use crate::recovery::paths::Paths;
use membership::V2Membership;
use std::path::Path;
use vfs::Disk;
use wal::snap::SnapshotName;

/// Whether the newest readable snapshot has v2 keys.
pub(crate) fn are_in_snapshot(disk: &dyn Disk, paths: &Paths) -> vfs::Result<bool> {
    let mut names: Vec<_> =
        disk.list(&paths.snap)?.iter().filter_map(|name| SnapshotName::parse(name)).collect();
    names.sort_unstable();
    let snapshot =
        names.iter().rev().find_map(|name| wal::snap::load(disk, &paths.snap.join(name.to_string())).ok());
    let store = snapshot.and_then(|snapshot| V2Membership::parse(snapshot.data.as_deref()?).ok());
    Ok(store.is_some_and(|store| store.has_keys))
}

/// Whether v2 keys were written since that snapshot.
pub(crate) fn are_in_wal(log: &LogContent) -> bool {
    log.entries.iter().any(apply::writes_v2_key)
}

impl Booted {
    /// Whether v2 keys may be lost: no `.snap` file is usable, or a leader without a v2 store has sent a snapshot.
    pub(crate) fn drops_v2_keys(&self) -> bool {
        self.member.apply_stage().drops_v2_keys
    }
}

/// Where a data directory has v2 keys.
#[derive(Clone, Copy, Debug)]
pub struct V2Keys {
    /// In the newest snapshot.
    pub in_snapshot: bool,
    /// In the WAL after it.
    pub in_wal: bool,
}

impl V2Keys {
    /// Searches the data directory of a stopped member, without changing it.
    ///
    /// # Errors
    /// The WAL or the snapshot directory cannot be read.
    pub fn find(disk: &dyn Disk, data_dir: &Path, wal_dir: Option<&Path>) -> Result<Self, BootError> {
        let paths = Paths::new(data_dir, wal_dir);
        Ok(Self { in_wal: are_in_wal(&read_log(disk, &paths)?), in_snapshot: are_in_snapshot(disk, &paths)? })
    }
}
