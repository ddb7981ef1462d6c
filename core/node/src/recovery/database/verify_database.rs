//! Boot's checks of a database, for a file that is not being started: a stopped member's, a backup, a received snapshot.

use crate::member::durability::received_index;
use crate::recovery::database::checksums::checksums_path;
use crate::recovery::database::restore::{Part, Scan};
use backend::Bucket;
use bolt::{IndexBuilder, IndexPolicy, PageId, Root};
use membership::Cluster;
use std::path::Path;
use std::sync::Arc;
use types::LogIndex;
use vfs::{Disk, OpenMode};

/// A database that passed [`verify_database`].
#[derive(Clone, Debug)]
pub struct VerifiedDatabase {
    /// Live pages.
    pub pages: u64,
    /// Whether checksums covered it. Otherwise only its structure and records were checked.
    pub has_checksums: bool,
    /// Its consistent index.
    pub consistent_index: LogIndex,
    /// Its revision.
    pub revision: i64,
    /// See [`bolt::Verified::invalid_meta`].
    pub invalid_meta: Option<PageId>,
}

/// Checks the structure, checksums and records of the database `db`, and changes nothing. `progress` gets the bytes read and
/// their upper bound.
///
/// # Errors
/// As [`bolt::verify`]. A malformed record or a missing bucket is [`bolt::Error::Corrupt`].
pub fn verify_database(
    disk: &dyn Disk,
    db: &Path,
    progress: &mut dyn FnMut(u64, u64),
) -> bolt::Result<VerifiedDatabase> {
    verify_and_scan(disk, db, progress).map(|(verified, _)| verified)
}

/// [`verify_database`], with the records of all buckets but `key`.
pub(crate) fn verify_and_scan(
    disk: &dyn Disk,
    db: &Path,
    progress: &mut dyn FnMut(u64, u64),
) -> bolt::Result<(VerifiedDatabase, Scan)> {
    let (file, scan) = read(disk, db, &[Bucket::Key, Bucket::Meta], None, progress)?;
    let compacted =
        scan.compaction(backend::META_SCHEDULED_COMPACT).max(scan.compaction(backend::META_FINISHED_COMPACT));
    let verified = VerifiedDatabase {
        pages: file.pages,
        has_checksums: file.has_checksums,
        consistent_index: scan.consistent(),
        revision: scan.last_revision.max(compacted.unwrap_or(1)).max(1),
        invalid_meta: file.invalid_meta,
    };
    Ok((verified, scan))
}

/// Checks that a member can boot from the temporary file `path`, in its `snap` directory, as the snapshot at `index`. Then writes its meta digest,
/// so that checksums cover a Go peer's snapshot too. The caller fsyncs and renames it.
///
/// With a policy for the `index_file`, the same pass writes that, and the member boots on the snapshot without reading it again.
///
/// # Errors
/// As [`verify_database`]; [`bolt::Error::Unsupported`] for another index or a newer version.
pub fn verify_received(
    disk: &Arc<dyn Disk>,
    path: &Path,
    index: LogIndex,
    index_file: Option<IndexPolicy>,
) -> bolt::Result<()> {
    let mut builder = index_file.and_then(|policy| received_index::begin(&**disk, path, policy));
    let verified = verify_and_write_digest(&**disk, path, index, builder.as_mut());
    if let Some((builder, snap_dir)) = builder.zip(path.parent()) {
        received_index::finish(disk, snap_dir, builder, verified.as_ref().ok());
    }
    verified.map(drop)
}

fn verify_and_write_digest(
    disk: &dyn Disk,
    path: &Path,
    index: LogIndex,
    index_file: Option<&mut IndexBuilder>,
) -> bolt::Result<bolt::Verified> {
    let (file, scan) = read(disk, path, &Bucket::ALL, index_file, &mut |_, _| {})?;
    let unsupported = |what| Err(bolt::Error::Unsupported { path: path.to_owned(), what });
    if scan.consistent() != index {
        return unsupported(format!("consistent index {} in a snapshot at index {index}", scan.consistent()));
    }
    let storage = scan.version(&scan.meta, backend::META_STORAGE_VERSION).and_then(Result::ok);
    let newest = storage.max(cluster(&file.root, &scan)?.version());
    if let Some(version) = newest.filter(|version| version.level() > types::ETCD_VERSION.level()) {
        return unsupported(format!("a snapshot of etcd {version}"));
    }
    file.write_digest(&*disk.open(path, OpenMode::ReadWrite)?)?;
    Ok(file)
}

/// Reads and verifies the whole database. It builds no key index, because a running member has one in memory already.
fn read(
    disk: &dyn Disk,
    db: &Path,
    required: &[Bucket],
    index_file: Option<&mut IndexBuilder>,
    progress: &mut dyn FnMut(u64, u64),
) -> bolt::Result<(bolt::Verified, Scan)> {
    let (mut scan, mut recent, mut first_bad) = (Scan::default(), (Part::default(), 0), None);
    let mut visit = |bucket: &[u8], key: &[u8], value: &[u8]| {
        if bucket == Bucket::Key.name().as_bytes() {
            scan.check_record(&mut recent, key, value);
        } else {
            scan.visit(bucket, key, value);
        }
        if scan.bad.is_some() {
            first_bad.get_or_insert_with(|| (bucket.to_vec(), key.to_vec()));
        }
    };
    let file = bolt::verify(disk, db, checksums_path(db).as_deref(), index_file, &mut visit, progress)?;
    if let Some(((bucket, key), what)) = first_bad.zip(scan.bad.take()) {
        return Err(file.root.report_bad_record(&bucket, &key, what));
    }
    check_content(&file.root, &mut scan, required)?;
    Ok((file, scan))
}

/// Checks the records that `scan` has collected from `root`, and takes those of the auth store.
pub(crate) fn check_content(root: &Root, scan: &mut Scan, required: &[Bucket]) -> bolt::Result<()> {
    if let Some(what) = scan.bad.take() {
        return Err(corrupt(root, Bucket::Key, what));
    }
    cluster(root, scan)?;
    if scan.take_auth().is_none() {
        return Err(corrupt(root, Bucket::AuthUsers, "a user or a role is malformed"));
    }
    if let Some(Err(reason)) = scan.version(&scan.meta, backend::META_STORAGE_VERSION) {
        return Err(corrupt(root, Bucket::Meta, format!("storage version: {reason}")));
    }
    check_buckets(root, required)
}

pub(super) fn cluster(root: &Root, scan: &Scan) -> bolt::Result<Cluster> {
    let members = scan.members.iter().map(|(key, value)| (key.as_ref(), value.as_ref()));
    let cluster = scan.cluster.iter().map(|(key, value)| (key.as_ref(), value.as_ref()));
    Cluster::load(members, scan.removed.iter().map(AsRef::as_ref), cluster)
        .map_err(|error| corrupt(root, Bucket::Members, error.to_string()))
}

pub(crate) fn check_buckets(root: &Root, required: &[Bucket]) -> bolt::Result<()> {
    match required.iter().find(|bucket| root.bucket(bucket.name().as_bytes()).is_none()) {
        Some(missing) => Err(corrupt(root, *missing, format!("bucket {} is missing", missing.name()))),
        None => Ok(()),
    }
}

fn corrupt(root: &Root, bucket: Bucket, what: impl Into<String>) -> bolt::Error {
    root.report_bad_record(bucket.name().as_bytes(), &[], what)
}
