//! Adapts the database of another cluster, for a restore or a standby.

use crate::recovery::database::restore::Scan;
use backend::Bucket;
use membership::Cluster;
use std::path::Path;
use std::sync::Arc;
use vfs::{Cx, Disk};

/// The revision of a store without records.
const FIRST_REVISION: i64 = 1;

/// Opens the copy and reads all of it.
pub(crate) async fn open(cx: &Cx, disk: &Arc<dyn Disk>, path: &Path) -> bolt::Result<(bolt::Db, Scan)> {
    let mut scan = Scan::default();
    // Its commits have a meta digest, so that the first boot verifies it. That boot also writes the checksum file.
    let absent = path.with_extension("checksums");
    let mut db =
        bolt::Db::open(cx, disk, path, bolt::Options::default().with_checksums(&absent), &mut scan).await?;
    db.detach_checksum_file();
    Ok((db, scan))
}

/// Returns a batch that replaces all current and removed members with `founders`, and the resulting cluster.
pub(crate) fn membership_changes(
    scan: &Scan,
    founders: &[membership::Member],
) -> Result<(bolt::Batch, Cluster), membership::Error> {
    let mut batch = bolt::Batch::new();
    // Databases of old releases lack some buckets.
    Bucket::ALL.iter().for_each(|bucket| batch.ensure_bucket(bucket.name().as_bytes()));
    let members = Bucket::Members.name().as_bytes();
    scan.members.keys().for_each(|key| batch.delete(members, key.clone()));
    let removed = Bucket::MembersRemoved.name().as_bytes();
    scan.removed.iter().for_each(|key| batch.delete(removed, key.clone()));

    let new: Vec<(String, String)> =
        founders.iter().map(|member| (member.id.to_string(), member.to_json())).collect();
    let pairs = new.iter().map(|(key, value)| (key.as_bytes(), value.as_bytes()));
    let versions = scan.cluster.iter().map(|(key, value)| (key.as_ref(), value.as_ref()));
    let cluster = Cluster::load(pairs, [], versions)?;
    new.into_iter().for_each(|(key, value)| batch.put(members, key.into(), value.into()));
    Ok((batch, cluster))
}

impl Scan {
    /// The revision that a member started on the database would be at.
    pub(crate) fn latest_revision(&self) -> i64 {
        let keys = [backend::META_FINISHED_COMPACT, backend::META_SCHEDULED_COMPACT];
        keys.into_iter()
            .filter_map(|key| self.compaction(key))
            .fold(self.last_revision.max(FIRST_REVISION), i64::max)
    }
}
