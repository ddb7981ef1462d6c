//! The index file and the checksum file of a received database. Its verification writes them, so that the boot on it need not
//! read it again (contract C22).
//!
//! Boot uses them only if they match the database's meta digest. They therefore need no fsync, files of another transfer are harmless, and any
//! failure here only costs that boot a full read.

use crate::member::durability::index_file::summarize;
use bolt::{IndexBuilder, IndexPolicy, IndexWriter};
use std::path::Path;
use std::sync::Arc;
use vfs::{Disk, OpenMode};

/// In `snap/`, where Go etcd removes files with this prefix when it starts.
const INDEX: &str = "db.tmp.index";
const CHECKSUMS: &str = "db.tmp.checksums";

/// Begins the index file of `database`, if `policy` wants one and the disk has room for the largest that it could need.
pub(crate) fn begin(disk: &dyn Disk, database: &Path, policy: IndexPolicy) -> Option<IndexBuilder> {
    let snap_dir = database.parent()?;
    discard(disk, snap_dir);
    let size_bytes = disk.open(database, OpenMode::Read).and_then(|file| file.len()).ok()?;
    let needed_bytes = policy.free_bytes_min.saturating_add(size_bytes / policy.saving_min.max(1) as u64);
    if size_bytes < policy.database_bytes_min || disk.free_bytes(snap_dir).ok()? < needed_bytes {
        return None;
    }
    let file = disk.open(&snap_dir.join(INDEX), OpenMode::Truncate { mode: 0o600 }).ok()?;
    Some(IndexBuilder::new(file, backend::Bucket::Key.name().as_bytes(), summarize, policy))
}

/// Completes both files for a database that was verified and has its meta digest, and otherwise removes them.
pub(crate) fn finish(
    disk: &Arc<dyn Disk>,
    snap_dir: &Path,
    index: IndexBuilder,
    database: Option<&bolt::Verified>,
) {
    let is_complete = index.finish().is_ok()
        && database.is_some_and(|it| it.write_checksums(disk, &snap_dir.join(CHECKSUMS)).is_ok());
    if !is_complete {
        discard(&**disk, snap_dir);
    }
}

/// Gives them the names `checksums` and `index`, once their database has durably replaced the backend.
pub(crate) fn install(disk: &dyn Disk, snap_dir: &Path, checksums: &Path, index: &Path) {
    let staged = snap_dir.join(CHECKSUMS);
    if disk.exists(&staged) == Ok(true) && disk.rename(&staged, checksums).is_ok() {
        let _ = disk.rename(&snap_dir.join(INDEX), index);
    }
}

/// Removes them. Returns whether that has freed space.
pub(crate) fn discard(disk: &dyn Disk, snap_dir: &Path) -> bool {
    let (index, checksums) = (snap_dir.join(INDEX), snap_dir.join(CHECKSUMS));
    let exists = |path: &Path| disk.exists(path) == Ok(true);
    (exists(&index) && IndexWriter::discard(disk, &index))
        | (exists(&checksums) && disk.remove_file(&checksums).is_ok())
}
