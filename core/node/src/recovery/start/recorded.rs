//! Reads the IDs and the member list of a data directory without booting it.

use crate::recovery::boot::{open_to_read, read_log};
use crate::recovery::database::restore::Scan;
use crate::recovery::database::unreadable;
use crate::recovery::paths::Paths;
use crate::recovery::wal_loss::lost_wal::Fence;
use backend::Bucket;
use membership::Member;
use std::path::Path;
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
