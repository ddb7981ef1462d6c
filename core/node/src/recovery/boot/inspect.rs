//! The checks by which boot rejects a readable data directory that this release must not serve.

use crate::config::BootConfig;
use crate::error::BootError;
use crate::recovery::boot::load_cluster;
use crate::recovery::boot::log_content::LogContent;
use crate::recovery::database::restore::Scan;
use crate::recovery::paths::Paths;
use apply::Inspection;
use backend::Bucket;
use membership::Cluster;
use types::Version;

/// The flags that a data directory must be compatible with.
pub(crate) struct BootLimits {
    pub hold: Option<Version>,
    pub max_learners: usize,
    /// A removed member is rejected even if the last voter may need its vote.
    pub rejects_removed: bool,
}

impl BootLimits {
    pub fn of(config: &BootConfig) -> Self {
        Self {
            hold: config.hold,
            max_learners: config.max_learners,
            rejects_removed: config.forces_new_cluster,
        }
    }
}

/// Validates the buckets, the versions, the member's own membership, the snapshot index and the entries to replay.
pub(crate) fn check(
    demands: &BootLimits,
    paths: &Paths,
    root: &bolt::Root,
    scan: &Scan,
    cluster: &Cluster,
    log: &LogContent,
) -> Result<(), BootError> {
    if let Some(missing) =
        Bucket::ALL.into_iter().find(|bucket| root.bucket(bucket.name().as_bytes()).is_none())
    {
        return Err(paths.bad_backend(format!("the backend has no bucket {}", missing.name())));
    }
    if let Some(Err(reason)) = scan.version(&scan.meta, backend::META_STORAGE_VERSION) {
        return Err(paths.inconsistent(format!("storage version: {reason}")));
    }
    if let Some(reason) = unsupported_version(scan, cluster.version()) {
        return Err(paths.refused(format!("{reason}; downgrade it with the etcd release that wrote it")));
    }
    if let (Some(hold), Some(version)) = (demands.hold, cluster.version())
        && version > hold
    {
        let reason = format!(
            "its cluster version is {version} already and cannot be held at {hold}; raise or remove --hold-cluster-version"
        );
        return Err(paths.refused(reason));
    }
    // The last voter may not know that the removal is committed, and is then no quorum without this member.
    let voters: types::Voters = cluster.voters().map(|voter| voter.id).collect();
    let may_be_needed = voters.iter().any(|id| voters.is_sole(id)) && !demands.rejects_removed;
    if cluster.is_removed(log.own()) && !may_be_needed {
        let reason = format!(
            "member {} was permanently removed from its cluster; {}. To rejoin, {}, then add the member again. To keep its \
             data, restore a new cluster from its member/snap/db (etcdutl snapshot restore --skip-hash-check)",
            log.own(),
            types::advice!(compare),
            types::advice!(move_away)
        );
        return Err(BootError::Removed { path: paths.data.clone(), reason });
    }
    check_log(paths, scan, log)?;
    check_entries(demands, paths, scan, cluster, log)
}

/// Why this release cannot serve the storage version in `scan`, or the `cluster` version.
pub(crate) fn unsupported_version(scan: &Scan, cluster: Option<Version>) -> Option<String> {
    let storage = match scan.version(&scan.meta, backend::META_STORAGE_VERSION).transpose() {
        Ok(version) => version,
        Err(reason) => return Some(format!("its storage version {reason}")),
    };
    let level = types::ETCD_VERSION.level();
    [("storage", storage), ("cluster", cluster)].into_iter().find_map(|(what, version)| {
        let version = version.filter(|version| version.level() > level)?;
        Some(format!("its {what} version {version} is above {level}"))
    })
}

/// An invalid meta page may be a torn write, unless the WAL's snapshot shows that a later commit was durable (contract C2).
pub(crate) fn check_meta_pages(
    paths: &Paths,
    db: &bolt::Db,
    scan: &Scan,
    log: &LogContent,
) -> Result<(), BootError> {
    let (consistent, snapshot) = (scan.consistent().0, log.snapshot.index);
    match db.invalid_meta().filter(|_| consistent < snapshot) {
        Some(page) => Err(paths.bad_backend(format!(
            "meta page {} is corrupt, and the other one's consistent index {consistent} is older than the WAL's snapshot index {snapshot}", page.0
        ))),
        None => Ok(()),
    }
}

fn check_log(paths: &Paths, scan: &Scan, log: &LogContent) -> Result<(), BootError> {
    let consistent = scan.consistent().0;
    let snapshot = log.snapshot.index;
    if consistent < snapshot {
        // The first words are etcd's.
        let reason = format!(
            "failed to find database snapshot file (snap: snapshot file doesn't exist): backend consistent index \
             {consistent} is older than the WAL's snapshot index {snapshot}; check --wal-dir, or keep a copy of the data \
             directory and {}. Then replace the member, or restore a new cluster from its member/snap/db (etcdutl snapshot \
             restore --skip-hash-check)",
            types::advice!(compare)
        );
        // Unless the backend is another member's, it has lost writes or was recreated empty, and is repaired. A sole member rejects an
        // intact older copy instead, as in etcd: its operator may have meant to roll back to it.
        let cluster = load_cluster(paths, scan)?;
        let repairs = consistent == 0 || cluster.member(log.own()).is_some() && cluster.members().len() > 1;
        return Err(if repairs { paths.bad_backend(reason) } else { paths.inconsistent(reason) });
    }
    Ok(())
}

/// Checks that this release can apply every entry after the consistent index.
fn check_entries(
    demands: &BootLimits,
    paths: &Paths,
    scan: &Scan,
    cluster: &Cluster,
    log: &LogContent,
) -> Result<(), BootError> {
    let level = types::ETCD_VERSION.level();
    let mut inspection = Inspection {
        cluster: cluster.clone(),
        version_max: demands.hold.map_or((level, "the supported version"), |hold| (hold, "the held version")),
        max_learners: demands.max_learners,
    };
    let consistent = scan.consistent().0;
    for entry in log.entries.iter().filter(|entry| entry.index > consistent) {
        let inspected = apply::decode_payload(entry).and_then(|payload| inspection.take(&payload));
        if let Err(reason) = inspected {
            return Err(paths.refused(format!("WAL entry {} is {reason}", entry.index)));
        }
    }
    Ok(())
}
