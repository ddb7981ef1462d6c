//! `etcdutl snapshot get`: the keys in a snapshot or in a stopped member's database, read as a member reads them.

use crate::offline::offline_check::{Progress, Verdict, digest};
use crate::recovery::boot::inspect::unsupported_version;
use crate::recovery::boot::log_content::{LogContent, read_log};
use crate::recovery::database::checksums::checksums_path;
use crate::recovery::database::restore::Scan;
use crate::recovery::paths::Paths;
use crate::recovery::recorded;
use apply::Payload;
use backend::{Bucket, Data, FileState};
use mvcc::{RangeRead, Store, View};
use prost::Message as _;
use proto::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};
use proto::raftpb::Entry;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use types::LogIndex;
use vfs::Disk;

/// Why keys cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum StoredKeysError {
    /// The file does not end with the SHA-256 of its content.
    #[error("{0}")]
    Digest(String),
    /// The file is unreadable, corrupt, or no database of etcd.
    #[error(transparent)]
    Database(#[from] bolt::Error),
    /// The revision is not in the file, or a record does not decode.
    #[error(transparent)]
    Read(#[from] mvcc::Error),
}

/// A verified database with its key index. It holds a shared lock, and changes no file.
pub struct StoredKeys {
    view: View,
    header: ResponseHeader,
    consistent_index: u64,
    warnings: Vec<String>,
}

impl StoredKeys {
    /// Opens a saved snapshot, or a copy of a database. If `checks_digest`, verifies a snapshot's SHA-256.
    ///
    /// # Errors
    /// [`StoredKeysError`], as for all methods.
    pub fn of_snapshot(
        disk: &dyn Disk,
        path: &Path,
        checks_digest: bool,
        progress: Progress<'_>,
    ) -> Result<Self, StoredKeysError> {
        if !checks_digest {
            return Self::open(disk, path, progress);
        }
        let check = digest(disk, path, progress).map_err(bolt::Error::from)?;
        if check.verdict == Verdict::Corrupt {
            return Err(StoredKeysError::Digest(check.detail));
        }
        let mut keys = Self::open(disk, path, progress)?;
        if check.verdict != Verdict::Verified {
            keys.warnings.push(
                "the file has no SHA-256 at its end; if it is a copy of a member's database, it lacks any writes that \
                 were only in the WAL"
                    .to_owned(),
            );
        }
        Ok(keys)
    }

    /// Opens the database of a stopped member, and compares it with the WAL, which is in `wal_dir` if that is given.
    pub fn of_member(
        disk: &dyn Disk,
        data_dir: &Path,
        wal_dir: Option<&Path>,
        progress: Progress<'_>,
    ) -> Result<Self, StoredKeysError> {
        let paths = Paths::new(data_dir, wal_dir);
        let mut keys = Self::open(disk, &paths.db, progress)?;
        progress("reading the WAL", 0, 1);
        match read_log(disk, &paths) {
            Ok(log) => {
                keys.header.cluster_id = log.metadata.cluster_id;
                keys.header.member_id = log.metadata.node_id;
                keys.header.raft_term = log.hard_state.term;
                let received = paths.snap.join(wal::snap::database_name(LogIndex(log.snapshot.index)));
                let received = (disk.exists(&received) == Ok(true)).then_some(received);
                keys.warnings.extend(lag(keys.consistent_index, &log, received));
            }
            Err(error) => keys.warnings.push(format!(
                "cannot tell whether the database lacks recent writes, because the WAL in {} is unreadable ({error}); \
                 check --wal-dir",
                paths.wal.display()
            )),
        }
        Ok(keys)
    }

    /// The reasons why the keys may not be the latest, or not right.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// The oldest and the newest revision that can be read.
    pub fn revisions(&self) -> std::ops::RangeInclusive<i64> {
        self.view.compact_revision().max(1)..=self.view.revision()
    }

    /// The response of a member with this database. For a snapshot, the cluster and member IDs are zero.
    pub fn range(&self, request: RangeRequest) -> Result<RangeResponse, StoredKeysError> {
        let mut body = Vec::new();
        RangeRead::new(self.view.clone(), request)?.run()?.encode_body(&mut body);
        let response = RangeResponse::decode(bytes::Bytes::from(body))
            .map_err(|error| mvcc::Error::BadRecord(error.to_string()))?;
        Ok(RangeResponse { header: Some(self.header), ..response })
    }

    fn open(disk: &dyn Disk, path: &Path, progress: Progress<'_>) -> Result<Self, StoredKeysError> {
        let mut scan = Scan::default();
        let file = bolt::verify(
            disk,
            path,
            checksums_path(path).as_deref(),
            None,
            // A fault in a user or a lease does not change the keys.
            &mut |bucket, key, value| {
                if matches!(Bucket::from_name(bucket), Some(Bucket::Key | Bucket::Meta)) {
                    scan.visit(bucket, key, value);
                }
            },
            &mut |done, total| progress("reading the database", done, total),
        )?;
        crate::recovery::database::verify_database::check_buckets(&file.root, &[Bucket::Key, Bucket::Meta])?;
        let compacted = compact_revision(&file.root, &scan)?;
        if let Some(what) = scan.bad.take() {
            return Err(file.root.report_bad_record(Bucket::Key.name().as_bytes(), &[], what).into());
        }

        let mut warnings = Vec::new();
        if let Some(page) = file.invalid_meta {
            warnings.push(format!("meta page {page} is torn or corrupt, so the last commit may be missing"));
        }
        if let Some(reason) = unsupported_version(&scan, None) {
            warnings.push(format!("this release may misread the file: {reason}"));
        }
        let revision = scan.latest_revision();
        let header = ResponseHeader { revision, raft_term: scan.term().unwrap_or(0), ..Default::default() };
        let data = Data::new(FileState { in_use_bytes: file.root.size_bytes(), root: file.root }, Vec::new());
        let view = Store::new(scan.finish(), revision, compacted).view(Arc::new(data));
        Ok(Self { view, header, consistent_index: scan.consistent().0, warnings })
    }
}

/// The revision of the last compaction, finished or not; -1 if there was none.
fn compact_revision(root: &bolt::Root, scan: &Scan) -> bolt::Result<i64> {
    let mut revision = -1;
    for name in [backend::META_SCHEDULED_COMPACT, backend::META_FINISHED_COMPACT] {
        if scan.meta.contains_key(name) {
            let meta = Bucket::Meta.name().as_bytes();
            let malformed = || root.report_bad_record(meta, name, "the compacted revision is malformed");
            revision = revision.max(scan.compaction(name).ok_or_else(malformed)?);
        }
    }
    Ok(revision)
}

/// The warning for a database at index `consistent` that may lack writes. `received` is a snapshot that the leader has sent.
fn lag(consistent: u64, log: &LogContent, received: Option<PathBuf>) -> Option<String> {
    const REMEDY: &str = "to include them, start the member and stop it gracefully, or read another member";
    if let Some(path) = received.filter(|_| consistent < log.snapshot.index) {
        return Some(format!(
            "the database lags its WAL: the member has not installed the newer database {}; {REMEDY}",
            path.display()
        ));
    }
    if consistent < log.snapshot.index {
        return Some(format!(
            "the database lags its WAL: it is at index {consistent}, and the WAL's snapshot at {}; read another member",
            log.snapshot.index
        ));
    }
    if consistent > log.last_index() {
        return Some(format!(
            "the database is at index {consistent}, ahead of the WAL's last index {}, so later writes may be missing; \
             check --wal-dir",
            log.last_index()
        ));
    }
    let writes = writes_after(consistent, log);
    (writes > 0).then(|| {
        format!(
            "the database lags its WAL: the output omits up to {writes} write{} after index {consistent}; {REMEDY}",
            if writes == 1 { "" } else { "s" }
        )
    })
}

/// How many writes the WAL in `data_dir` has that its database lacks; 0 if either is missing or unreadable.
pub fn writes_only_in_wal(disk: &dyn Disk, data_dir: &Path) -> usize {
    let paths = Paths::new(data_dir, None);
    let count =
        || Some(writes_after(recorded::consistent_index(disk, &paths)?, &read_log(disk, &paths).ok()?));
    count().unwrap_or(0)
}

/// The commit index on disk may lag behind acknowledged writes, so all entries count.
fn writes_after(consistent: u64, log: &LogContent) -> usize {
    log.entries.iter().filter(|entry| entry.index > consistent && may_change_keys(entry)).count()
}

/// Go etcd does not commit its consistent index for every entry, so other entries remain after a graceful shutdown too.
fn may_change_keys(entry: &Entry) -> bool {
    match apply::decode_payload(entry) {
        Ok(Payload::Request(request)) => {
            request.put.is_some()
                || request.delete_range.is_some()
                || request.txn.is_some()
                || request.lease_revoke.is_some()
        }
        Ok(Payload::V2(_) | Payload::Empty | Payload::ConfChange(_)) => false,
        Err(_) => true,
    }
}
