//! The keys in a snapshot or in a stopped member's database, with errors for the operator.

use crate::database;
use cli::{Failure, Flag, Flags, Progress, warning};
use node::{StoredKeys, StoredKeysError};
use os::RealDisk;
use proto::etcdserverpb::{RangeRequest, RangeResponse};
use std::path::{Path, PathBuf};

pub(crate) const SKIP_HASH_CHECK: Flag =
    Flag::switch("skip-hash-check", "read a snapshot even if its SHA-256 does not match");

const MEMBER_DB: &str = "member/snap/db";
const EXPECTED: &str = "expected a file from etcdctl snapshot save, a data directory, or its member/snap/db";

/// Opens and verifies `path`, and prints its warnings. `flags` has `--timeout` and `--skip-hash-check`.
pub(crate) fn open(path: &Path, wal_dir: Option<&Path>, flags: &Flags) -> Result<StoredKeys, Failure> {
    let file = if path.is_dir() { path.join(MEMBER_DB) } else { path.to_owned() };
    let shown = file.display();
    let kind = file
        .metadata()
        .map_err(|error| Failure::error(format!("stat {shown}: {}; {EXPECTED}", os::words(&error))))?;
    if !kind.is_file() {
        return Err(Failure::error(format!("{shown} is not a regular file; save the snapshot to one first")));
    }
    crate::warn_if_sealed(&file);
    let data_dir = data_dir_of(&file);
    if wal_dir.is_some() && data_dir.is_none() {
        return Err(Failure::arguments("--wal-dir applies only to a data directory or its member/snap/db"));
    }
    let locked =
        Progress::during("waiting for the lock", || database::lock_shared(&file, flags.duration("timeout")));
    let _lock = locked.map_err(|Failure { message, .. }| {
        Failure::error(format!("{message}; use etcdctl get, or stop the member"))
    })?;

    let (disk, mut progress) = (RealDisk::new(), Progress::new(""));
    let mut show = |phase, done, total| progress.show_phase(phase, done, total);
    let opened = match &data_dir {
        Some(data_dir) => StoredKeys::of_member(&disk, data_dir, wal_dir, &mut show),
        None => StoredKeys::of_snapshot(&disk, &file, !flags.bool("skip-hash-check"), &mut show),
    };
    drop(progress);
    let keys = opened.map_err(|error| explain(&file, error))?;
    keys.warnings().iter().for_each(warning);
    Ok(keys)
}

/// Performs `request` on the `keys` that were opened from `path`.
pub(crate) fn range(keys: &StoredKeys, path: &Path, request: RangeRequest) -> Result<RangeResponse, Failure> {
    keys.range(request).map_err(|error| {
        let (oldest, newest) = keys.revisions().into_inner();
        // The first words are a member's.
        let rejected = |what| {
            Failure::error(format!(
                "mvcc: required revision {what}; the file has revisions {oldest} to {newest}"
            ))
        };
        match error {
            StoredKeysError::Read(mvcc::Error::Compacted) => rejected("has been compacted"),
            StoredKeysError::Read(mvcc::Error::FutureRevision) => rejected("is a future revision"),
            error => explain(path, error),
        }
    })
}

/// The data directory whose database is `file`, also if that is named by a link or relative to `member/snap`.
pub(crate) fn data_dir_of(file: &Path) -> Option<PathBuf> {
    let above = |path: &Path| {
        let data_dir = path.ancestors().nth(Path::new(MEMBER_DB).components().count());
        data_dir.filter(|_| path.ends_with(MEMBER_DB)).map(Path::to_owned)
    };
    above(file).or_else(|| above(&file.canonicalize().ok()?))
}

pub(crate) fn explain(path: &Path, error: StoredKeysError) -> Failure {
    const OTHER_COPY: &str = "read another snapshot, or another member's database";
    let shown = path.display();
    Failure::error(match error {
        StoredKeysError::Digest(what) => format!("{shown}: {what}; {OTHER_COPY}, or try --skip-hash-check"),
        StoredKeysError::Database(bolt::Error::Disk(error)) => error.to_string(),
        StoredKeysError::Database(
            error @ (bolt::Error::NotBolt { .. } | bolt::Error::Unsupported { .. }),
        ) => {
            format!("not an etcd database: {error}; {EXPECTED}")
        }
        error => format!("truncated or corrupt: {error}; {OTHER_COPY}"),
    })
}
