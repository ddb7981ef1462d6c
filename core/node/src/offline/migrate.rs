//! The storage version of a stopped member changed: `etcdutl migrate`.
//!
//! It says which release wrote the database last; 3.5 and older have none. The releases from 3.5 to 3.7 differ in nothing
//! else there. Cluster version and log stay as they are: going down, the downgrade of the running cluster comes first.
//!
//! Source: `docs/internals/formats/backend.md 10`.

use backend::{Bucket, META_STORAGE_VERSION, META_TERM};
use bytes::Bytes;
use proto::raftpb::Entry;
use std::path::Path;
use types::Version;
use vfs::{Cx, Disk};

/// Why a directory is not migrated. Nothing was changed, unless the disk failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum MigrateError {
    /// The database does not tell who wrote it.
    #[error("cannot detect storage schema version: missing {0} information")]
    Undetected(&'static str),
    /// No way leads from or to this version.
    #[error("cannot create migration plan: version {:?} is not supported", .0.to_string())]
    Unsupported(Version),
    /// No way leads to another major version.
    #[error("cannot create migration plan: changing major storage version is not supported")]
    OtherMajor,
    /// The WAL holds what a member of the wanted version cannot read.
    #[error(
        "cannot downgrade storage, WAL contains newer entries, as the target version ({target}) is lower than the version ({needed}) detected from WAL logs"
    )]
    NewerEntries {
        /// The wanted version.
        target: Version,
        /// What the WAL needs.
        needed: Version,
    },
    /// The WAL is unreadable or damaged.
    #[error(transparent)]
    Log(#[from] wal::Error),
    /// The database is unreadable or damaged.
    #[error(transparent)]
    Backend(#[from] bolt::Error),
}

/// The lowest storage version that can be changed from or to; it is stored as none.
pub const STORAGE_VERSION_MIN: Version = Version::new(3, 5, 0);
/// The lowest storage version that is stored.
pub const STORAGE_VERSION_STORED: Version = Version::new(3, 6, 0);

/// Changes the storage version of `db` to `target` step by step and returns the versions on the way, the target last;
/// none if it is there already. The WAL in `wal_dir` must suit it.
///
/// # Errors
/// [`MigrateError`].
pub async fn migrate(
    cx: &Cx,
    disk: &dyn Disk,
    db: &mut bolt::Db,
    wal_dir: &Path,
    target: Version,
) -> Result<Vec<Version>, MigrateError> {
    let current = detect(&db.root())?;
    let steps = plan(current, target)?;
    if target < current {
        let needed = needed_by_log(disk, wal_dir)?;
        if target < needed {
            return Err(MigrateError::NewerEntries { target, needed });
        }
    }
    if steps.is_empty() {
        // An earlier migration may have been killed before its fsync.
        db.settle(cx).await?;
    } else {
        set_storage_version(cx, db, target).await?;
    }
    Ok(steps)
}

/// Sets the storage version of `db`, whatever the files hold.
///
/// # Errors
/// Those of the disk.
pub async fn set_storage_version(cx: &Cx, db: &mut bolt::Db, version: Version) -> bolt::Result<()> {
    let mut batch = bolt::Batch::new();
    let (meta, key) = (Bucket::Meta.name().as_bytes(), Bytes::from_static(META_STORAGE_VERSION));
    if version < STORAGE_VERSION_STORED {
        batch.delete(meta, key);
    } else {
        batch.put(meta, key, version.to_string().into());
    }
    db.commit(cx, batch).await.map(drop)
}

fn detect(root: &bolt::Root) -> Result<Version, MigrateError> {
    let meta = root.bucket(Bucket::Meta.name().as_bytes());
    let value = |key| match meta {
        Some(meta) => Ok::<_, bolt::Error>(meta.get(key)?.map(|value| value.to_vec())),
        None => Ok(None),
    };
    if let Some(stored) = value(META_STORAGE_VERSION)?
        && let Ok(version) = String::from_utf8_lossy(&stored).parse::<Version>()
    {
        return Ok(version.level());
    }
    if value(META_TERM)?.is_none() {
        return Err(MigrateError::Undetected("term"));
    }
    Ok(STORAGE_VERSION_MIN)
}

/// The versions from the one beside `current` to `target`.
fn plan(current: Version, target: Version) -> Result<Vec<Version>, MigrateError> {
    if current.major != target.major {
        return Err(MigrateError::OtherMajor);
    }
    let is_known = |version: &Version| (STORAGE_VERSION_MIN..=types::ETCD_VERSION.level()).contains(version);
    if let Some(unknown) = [current, target].into_iter().find(|version| !is_known(version)) {
        return Err(MigrateError::Unsupported(unknown));
    }
    let at = |minor| Version { minor, ..current };
    Ok(if current <= target {
        (current.minor + 1..=target.minor).map(at).collect()
    } else {
        (target.minor..current.minor).rev().map(at).collect()
    })
}

/// The lowest version whose members can read the WAL from its newest snapshot on.
fn needed_by_log(disk: &dyn Disk, wal_dir: &Path) -> Result<Version, MigrateError> {
    let snapshots = wal::valid_snapshots(disk, wal_dir)?;
    let newest = snapshots.into_iter().max_by_key(|snapshot| snapshot.index).unwrap_or_default();
    let entries = wal::read_only(disk, wal_dir, &newest)?.entries;
    Ok(entries.iter().filter_map(needed_by_entry).fold(STORAGE_VERSION_MIN, Version::max))
}

/// Every request up to 3.7 is known to 3.5, but for one that etcd's tests mark a log with.
fn needed_by_entry(entry: &Entry) -> Option<Version> {
    let Ok(apply::Payload::Request(request)) = apply::decode_payload(entry) else { return None };
    request.downgrade_version_test?.ver.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_goes_one_version_at_a_time() {
        let version = |minor| Version::new(3, minor, 0);
        assert_eq!(plan(version(5), version(7)).unwrap(), [version(6), version(7)]);
        assert_eq!(plan(version(7), version(5)).unwrap(), [version(6), version(5)]);
        assert_eq!(plan(version(6), version(6)).unwrap(), []);
        for (from, to) in [(7, 8), (8, 7), (4, 5)] {
            assert!(matches!(plan(version(from), version(to)), Err(MigrateError::Unsupported(_))));
        }
    }
}
