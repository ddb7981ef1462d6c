//! `etcdutl salvage`: makes a database that fails its checksums usable again, for a member that has no other source.
//!
//! The original is copied first. Every later step leaves a file that either fails verification as before, so that the salvage
//! can be repeated, or is salvaged.

mod from_wal;

pub use from_wal::{FromWal, MemberSettings};

use crate::error::BootError;
use crate::offline::offline_check::Progress;
use crate::recovery::database::checksums;
use crate::recovery::database::restore::Scan;
use crate::recovery::database::verify_database::{check_content, verify_database};
use crate::recovery::paths::Paths;
use backend::Bucket;
use bolt::{Change, Diagnosis, PageId};
use bytes::Bytes;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use types::Revision;
use vfs::{Aside, Cx, Disk, File, LockKind, OpenMode};

/// The most records that a [`Salvage`] lists.
const RECORDS_MAX: usize = 10_000;
const COPY_BYTES: usize = 1 << 20;

/// A record with bytes on a page that has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The page.
    pub page: PageId,
    /// `None` for an entry in the list of buckets, whose `key` names a bucket. A small bucket is stored there whole.
    pub bucket: Option<Bytes>,
    /// Up to 4 KiB of its key: the client's key if there is a `revision`.
    pub key: Bytes,
    /// The revision of a key-value.
    pub revision: Option<i64>,
}

/// A corrupt database that was examined. Until it is dropped, no member can start on it.
pub struct Salvage {
    /// Why it fails verification.
    pub error: bolt::Error,
    /// The pages that have changed.
    pub diagnosis: Diagnosis,
    /// What lies on those whose data may have changed.
    pub records: Vec<Record>,
    /// How many more records there are.
    pub records_omitted: u64,
    paths: Paths,
    file: Arc<dyn File>,
}

impl Salvage {
    /// Examines the database of a stopped member, and changes nothing. `None` if it passes verification.
    ///
    /// # Errors
    /// It cannot be read, or has no valid meta page.
    pub fn examine(
        disk: &dyn Disk,
        data_dir: &Path,
        progress: Progress<'_>,
    ) -> Result<Option<Self>, BootError> {
        let paths = Paths::new(data_dir, None);
        let file = disk.open(&paths.db, OpenMode::Read)?;
        file.try_lock(LockKind::FlockShared)?;
        let error =
            match verify_database(disk, &paths.db, &mut |done, total| progress("verifying", done, total)) {
                Ok(_) => return Ok(None),
                Err(error @ bolt::Error::Corrupt { .. }) => error,
                Err(error) => return Err(error.into()),
            };
        let (mut records, mut records_omitted) = (Vec::new(), 0);
        let mut visit = |affected: bolt::Affected<'_>| {
            if records.len() < RECORDS_MAX {
                records.push(Record::of(affected))
            } else {
                records_omitted += 1
            }
        };
        let progress = &mut |done, total| progress("locating the changes", done, total);
        let diagnosis = bolt::diagnose(disk, &*file, &checksums::path(&paths), &mut visit, progress)?;
        Ok(Some(Self { error, diagnosis, records, records_omitted, paths, file }))
    }

    /// Undoes the changes that are known, accepts the others, and returns where the original is kept. All is durable then.
    /// Unless [`Diagnosis::is_harmless`], the member may serve changed data afterwards.
    ///
    /// # Errors
    /// The disk fails or is full, or pages or records are malformed, so that no member could start on the file.
    pub async fn run(
        self,
        cx: &Cx,
        disk: &Arc<dyn Disk>,
        mut progress: impl FnMut(&'static str, u64, u64) + Send,
    ) -> Result<PathBuf, BootError> {
        let Self { diagnosis, paths, file, .. } = self;
        let unknown = diagnosis.mismatches.values().filter(|page| page.change == Change::Unknown).count();
        let has_undo = unknown < diagnosis.mismatches.len();
        drop(file);
        if !has_undo {
            check_usable(cx, disk, &paths, None).await?;
        }
        let file = disk.open(&paths.db, OpenMode::ReadWrite)?;
        cx.lock(&file, LockKind::FlockExclusive).await?;
        let kept = keep_original(cx, &**disk, &paths, &*file, &mut progress).await?;
        diagnosis.undo(&*file)?;
        cx.sync_data(&file).await?;
        drop(file);
        if has_undo {
            check_usable(cx, disk, &paths, Some(&kept)).await?;
        }
        if unknown > 0 || !diagnosis.is_complete {
            accept(cx, disk, &paths).await?;
        }
        verify_database(&**disk, &paths.db, &mut |done, total| {
            progress("verifying the result", done, total)
        })?;
        Ok(kept)
    }
}

impl Record {
    fn of(bolt::Affected { page, bucket, key, value, .. }: bolt::Affected<'_>) -> Self {
        let is_key_value = bucket.and_then(Bucket::from_name) == Some(Bucket::Key);
        let named = Revision::from_key(key).zip(client_key(value)).filter(|_| is_key_value);
        let (key, revision) = named.map_or((key, None), |((revision, _), key)| (key, Some(revision.main)));
        Self { page, bucket: bucket.map(Bytes::copy_from_slice), key: Bytes::copy_from_slice(key), revision }
    }
}

/// The first field of an encoded `KeyValue`, whose end may be cut off or corrupt.
fn client_key(record: &[u8]) -> Option<&[u8]> {
    let mut rest = record.strip_prefix(&[0x0a])?;
    let len = prost::decode_length_delimiter(&mut rest).ok()?;
    Some(&rest[..len.min(rest.len())])
}

/// Makes boot's checks of structure and records, without those of the checksums.
async fn check_usable(
    cx: &Cx,
    disk: &Arc<dyn Disk>,
    paths: &Paths,
    kept: Option<&Path>,
) -> Result<(), BootError> {
    let mut scan = Scan::default();
    let opened = bolt::Db::open(cx, disk, &paths.db, bolt::Options::default(), &mut scan).await;
    let reason = match opened.and_then(|db| check_content(&db.root(), &mut scan, &Bucket::ALL)) {
        Ok(()) => return Ok(()),
        Err(error @ bolt::Error::Disk(_)) => return Err(error.into()),
        Err(error) => error,
    };
    let state =
        kept.map_or("nothing was changed".to_owned(), |kept| format!("the original is {}", kept.display()));
    Err(paths.inconsistent(format!(
        "{reason}; a database with malformed pages or records cannot be salvaged, and {state}: use --from-wal, or move \
         the data directory away, keep it, and restore a backup with etcdutl snapshot restore"
    )))
}

/// Sets a copy of `file` aside.
async fn keep_original(
    cx: &Cx,
    disk: &dyn Disk,
    paths: &Paths,
    file: &dyn File,
    progress: &mut (impl FnMut(&'static str, u64, u64) + Send),
) -> vfs::Result<PathBuf> {
    // Boot removes a file of this name.
    let temporary = paths.snap.join("db.tmp");
    let kept = async {
        let copy = disk.open(&temporary, OpenMode::Truncate { mode: 0o600 })?;
        let (len, mut buffer) = (file.len()?, vec![0; COPY_BYTES]);
        for offset in (0..len).step_by(COPY_BYTES) {
            let read = file.read_at(offset, &mut buffer)?;
            copy.write_at(offset, &buffer[..read])?;
            progress("copying the original", offset + read as u64, len);
        }
        cx.sync_data(&copy).await?;
        Aside::new(&paths.member).keep_as(cx, disk, &temporary, &paths.db).await
    }
    .await;
    if kept.is_err() {
        // The first error is the one to report.
        let _ = disk.remove_file(&temporary);
    }
    kept
}

/// Writes the meta digest of the pages as they are, as a boot does whose checksum file says `accept`.
async fn accept(cx: &Cx, disk: &Arc<dyn Disk>, paths: &Paths) -> Result<(), BootError> {
    let path = checksums::path(paths);
    disk.open(&path, OpenMode::Create { mode: 0o600 })?.write_at(0, b"accept")?;
    let (options, loader) = (bolt::Options::default(), &mut bolt::Sequential(&mut |_, _, _| {}));
    let mut db = bolt::Db::open(cx, disk, &paths.db, options.with_checksums(&path), loader).await?;
    Ok(db.rebuild_checksums(cx).await??)
}
