//! Reads the IDs and the member list of a data directory without booting it.

use crate::config::BootConfig;
use crate::recovery::boot::log_content::read_log;
use crate::recovery::boot::open_to_read;
use crate::recovery::database::restore::Scan;
use crate::recovery::database::unreadable;
use crate::recovery::paths::Paths;
use crate::recovery::wal_loss::lost_wal::Fence;
use backend::Bucket;
use membership::Member;
use std::path::{Path, PathBuf};
use types::{ClusterId, MemberId};
use vfs::Disk;

/// The members that the backend in `data_dir` records, or else its fence. Empty if they cannot be read, which a boot reports.
pub fn members(disk: &dyn Disk, data_dir: &Path) -> Vec<Member> {
    let paths = Paths::new(data_dir, None);
    let of_backend = || {
        unreadable::check(disk, &paths).ok()?;
        let scan = scan_buckets(&open_to_read(disk, &paths, &paths.db).ok()?, &[Bucket::Members]);
        Some(scan.load_cluster().ok()?.members().cloned().collect())
    };
    of_backend().or_else(|| Some(Fence::read(disk, data_dir).ok()??.members)).unwrap_or_default()
}

/// Returns the cluster and member IDs from the WAL. It reads the whole WAL.
pub fn identity(disk: &dyn Disk, data_dir: &Path, wal_dir: Option<&Path>) -> Option<(ClusterId, MemberId)> {
    let info = read_log(disk, &Paths::new(data_dir, wal_dir)).ok()?.info();
    Some((info.cluster, info.member))
}

/// The member ID at the head of the newest WAL segment.
pub fn member_id(disk: &dyn Disk, data_dir: &Path, wal_dir: Option<&Path>) -> Option<MemberId> {
    wal::newest_metadata(disk, &Paths::new(data_dir, wal_dir).wal).map(|metadata| MemberId(metadata.node_id))
}

/// The file by which a driver notes that a peer has reported the member's removal.
pub fn removal_note(data_dir: &Path) -> PathBuf {
    vfs::PrivateFile::Removed.path(data_dir)
}

/// The ID of the member at the peer URLs `urls`, among the recorded `members`. `None` if the backend or the WAL may be another
/// member's, or a copy.
pub(crate) fn own_id(
    disk: &dyn Disk,
    config: &BootConfig,
    urls: &[String],
    members: &[Member],
) -> Option<MemberId> {
    let (data_dir, wal_dir) = (&config.data_dir, config.wal_dir.as_deref());
    if let Some(own) = members.iter().find(|member| member.peer_urls.iter().any(|url| urls.contains(url))) {
        return member_id(disk, data_dir, wal_dir).is_none_or(|id| id == own.id).then_some(own.id);
    }
    // The flags may be stale. Only a directory with a readable WAL has passed the check for a copy.
    let (_, id) = identity(disk, data_dir, wal_dir)?;
    members.iter().any(|member| member.id == id && member.name == config.name).then_some(id)
}

/// Whether the backend can be read, and has applied an entry.
pub(crate) fn has_applied_entries(disk: &dyn Disk, paths: &Paths) -> bool {
    consistent_index(disk, paths).is_some_and(|index| index > 0)
}

/// The last entry that the backend has applied, if it can be read.
pub(crate) fn consistent_index(disk: &dyn Disk, paths: &Paths) -> Option<u64> {
    unreadable::check(disk, paths).ok()?;
    Some(scan_buckets(&open_to_read(disk, paths, &paths.db).ok()?, &[Bucket::Meta]).consistent().0)
}

/// Scans these small `buckets`, each up to its first read error.
pub(crate) fn scan_buckets(root: &bolt::Root, buckets: &[Bucket]) -> Scan {
    let mut scan = Scan::default();
    for name in buckets.iter().map(|bucket| bucket.name().as_bytes()) {
        let Some(bucket) = root.bucket(name) else { continue };
        let mut cursor = bucket.cursor(b"");
        while let Ok(Some((key, value))) = cursor.next() {
            scan.visit(name, key, value);
        }
    }
    scan
}
