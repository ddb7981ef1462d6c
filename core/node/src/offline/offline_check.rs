//! `etcdutl verify`: checks a stopped data directory or a snapshot file, and changes nothing.

use crate::error::BootError;
use crate::recovery::boot::log_content::{LogContent, read_log};
use crate::recovery::boot::v2_recovery::V2Replay;
use crate::recovery::database::restore::Scan;
use crate::recovery::database::verify_database::verify_and_scan;
use crate::recovery::paths::Paths;
use crate::recovery::repair;
use crate::recovery::wal_loss::skew::Skew;
use crate::recovery::wal_loss::{foreign_wal, lost_wal, short_wal};
use aws_lc_rs::digest::{Context, SHA256, SHA256_OUTPUT_LEN};
use std::path::{Path, PathBuf};
use types::{LogIndex, Term, Version};
use vfs::{Disk, ErrorKind, OpenMode};
use wal::snap;
use wal::snap::SnapshotName;

const STEP_BYTES: u64 = 4 << 20;
const REBUILD: &str = "start the member with oxetcd, which rebuilds the database from a peer or its own WAL; if it cannot, \
    move the data directory away, keep it, and restore a backup with `etcdutl snapshot restore`";
const SALVAGE: &str = "start the member with oxetcd, which rebuilds the database from a peer or its own WAL; if it cannot, \
    `etcdutl salvage` lists the affected keys and can keep the data, or move the data directory away, keep it, and restore \
    a backup with `etcdutl snapshot restore`";
const OTHER_WAL: &str = "check --wal-dir";
const REPLACE: &str = concat!("check --wal-dir, or ", types::advice!(wal_unusable));
const SET_ASIDE: &str =
    "the newest snapshot does not need this segment; start the member with oxetcd, whose scrub sets it aside";
const REWRITE: &str = "start the member with oxetcd, whose scrub rewrites the file; if it has v2 keys and does not start, \
    move the data directory away and keep it, then replace the member or restore a backup";
const OTHER_BACKUP: &str = "use another backup, or take a new one from a healthy member";
const ACCESS: &str = "check the path and its permissions, and stop the member";

/// The outcome of a check, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// Checksums cover it, and match.
    Verified,
    /// Nothing is wrong, but corruption could have gone unnoticed.
    Partial,
    /// The check could not run.
    Failed,
    /// Corrupt, unreadable or missing.
    Corrupt,
}

/// A statement about one file or directory.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct Check {
    pub path: PathBuf,
    pub verdict: Verdict,
    pub detail: String,
    pub page: Option<u64>,
    pub offset: Option<u64>,
    pub remedy: Option<String>,
}

impl Check {
    fn new(path: &Path, verdict: Verdict, detail: impl Into<String>) -> Self {
        Self { path: path.to_owned(), verdict, detail: detail.into(), page: None, offset: None, remedy: None }
    }

    fn corrupt(path: &Path, detail: impl Into<String>, remedy: &'static str) -> Self {
        let detail: String = detail.into();
        // A boot error may end with the same remedy.
        let cause = detail.trim_end_matches(types::advice!(wal_unusable));
        let cause = cause.trim_end_matches(", or ").trim_end_matches([';', ':', ' ']);
        Self { remedy: Some(remedy.into()), ..Self::new(path, Verdict::Corrupt, cause) }
    }

    fn of_disk(error: vfs::Error, remedy: &'static str) -> Self {
        if crate::member::durability::wal_repair::is_unreadable(&error) || error.kind == ErrorKind::NotFound {
            return Self::corrupt(&error.path, error.detail, remedy);
        }
        Self { remedy: Some(ACCESS.into()), ..Self::new(&error.path, Verdict::Failed, error.detail) }
    }

    fn of_wal(dir: &Path, error: wal::Error, remedy: &'static str) -> Self {
        match error {
            wal::Error::Corrupt { path, offset, expected, found } => {
                let detail = format!("offset {offset}: expected {expected}, found {found}");
                Self { offset: Some(offset), ..Self::corrupt(&path, detail, remedy) }
            }
            wal::Error::Disk(error) => Self::of_disk(error, remedy),
            error => Self::corrupt(dir, error.to_string(), remedy),
        }
    }
}

/// Is told the current phase, and its bytes done and in total.
pub(crate) type Progress<'a> = &'a mut dyn FnMut(&'static str, u64, u64);

/// Checks a saved snapshot, or a copy of a database.
pub fn snapshot_file(disk: &dyn Disk, path: &Path, progress: Progress<'_>) -> Vec<Check> {
    let digest = digest(disk, path, progress).unwrap_or_else(|error| Check::of_disk(error, OTHER_BACKUP));
    let mut checks = vec![digest];
    database(disk, path, OTHER_BACKUP, &mut checks, progress);
    checks
}

/// Checks the database, every WAL segment, the newest `.snap` file, and that they belong together.
pub fn data_dir(disk: &dyn Disk, dir: &Path, wal_dir: Option<&Path>, progress: Progress<'_>) -> Vec<Check> {
    let (paths, mut checks) = (Paths::new(dir, wal_dir), Vec::new());
    let backend = database(disk, &paths.db, REBUILD, &mut checks, progress);
    if let [check @ Check { verdict: Verdict::Corrupt, page: Some(_), .. }] = &mut checks[..] {
        check.remedy = Some(SALVAGE.into());
    }
    let mut log = match read_log(disk, &paths) {
        Ok(log) => log,
        Err(error) => {
            let is_missing = wal::exists(disk, &paths.wal) == Ok(false);
            let misplaced = backend
                .filter(|_| is_missing)
                .and_then(|(scan, _)| foreign_wal::check_without_wal(disk, &paths, &scan).err());
            checks.push(match misplaced.unwrap_or(error) {
                BootError::Refused { reason, .. } => Check::corrupt(&paths.wal, reason, OTHER_WAL),
                BootError::Log(error) => Check::of_wal(&paths.wal, error, REPLACE),
                error => Check::corrupt(&paths.wal, error.to_string(), REPLACE),
            });
            checks.push(Check::new(
                &paths.snap,
                Verdict::Partial,
                ".snap files cannot be checked without the WAL",
            ));
            return checks;
        }
    };
    if let [check @ Check { verdict: Verdict::Corrupt, .. }] = &mut checks[..]
        && let Some(doubt) = short_wal::doubt(disk, &paths, &log)
    {
        check.remedy = Some(repair::remedy(disk, &paths, &log));
        checks.push(Check::corrupt(&paths.wal, format!("the database is unusable: {doubt}"), OTHER_WAL));
    }
    match segments(disk, &paths.wal, &log, progress) {
        Ok(more) => checks.extend(more),
        Err(error) => checks.push(Check::of_wal(&paths.wal, error, REPLACE)),
    }
    let received = paths.snap.join(snap::database_name(LogIndex(log.snapshot.index)));
    let mut pairing = Vec::new();
    let version =
        backend.as_ref().and_then(|(scan, _)| scan.version(&scan.cluster, backend::CLUSTER_VERSION)?.ok());
    match backend {
        // The next start completes the install of that snapshot.
        Some((scan, _)) if scan.consistent().0 < log.snapshot.index && disk.exists(&received) == Ok(true) => {
            database(disk, &received, REBUILD, &mut pairing, progress);
        }
        Some((scan, has_meta_digest)) => {
            pairing.extend(belong_together(disk, &paths, &scan, has_meta_digest, &mut log))
        }
        None => {}
    }
    let index = LogIndex(log.snapshot.index);
    if index > LogIndex(0) {
        let name = SnapshotName { term: Term(log.snapshot.term), index };
        checks.push(match snap::verify(disk, &paths.snap, name) {
            Ok(()) => Check::new(&paths.snap.join(name.to_string()), Verdict::Verified, "CRC matches"),
            Err(snap::Error::Disk(error)) if error.kind == ErrorKind::NotFound => {
                missing_snap_file(disk, &paths, &log, version, &error.path)
            }
            Err(snap::Error::Disk(error)) => Check::of_disk(error, REWRITE),
            Err(snap::Error::Corrupt { path, expected, found }) => {
                Check::corrupt(&path, format!("expected {expected}, found {found}"), REWRITE)
            }
        });
    }
    checks.extend(pairing);
    if let Err(fenced) = lost_wal::check(disk, &paths) {
        let detail = format!("the member is fenced: {}", fenced.reason());
        checks.push(Check::new(&paths.member, Verdict::Partial, detail));
    }
    checks
}

/// From cluster `version` 3.7 on only the v2 store needs a `.snap` file, and Go etcd after 3.7 writes none.
fn missing_snap_file(
    disk: &dyn Disk,
    paths: &Paths,
    log: &LogContent,
    version: Option<Version>,
    path: &Path,
) -> Check {
    if let Some(version) = version.filter(|version| version.level() < Version::new(3, 7, 0)) {
        return Check::corrupt(
            path,
            format!("missing, and Go etcd {} needs it to start", version.level()),
            REWRITE,
        );
    }
    let records = &membership::Cluster::default();
    let consequence =
        match (V2Replay { disk, paths, log, records, consistent: LogIndex(0), now: 0 }).for_boot() {
            Ok(Some(_)) => "the WAL can rebuild it",
            Ok(None) => "v3 data does not need it, but any v2 keys were only there",
            Err(BootError::Inconsistent { .. }) => {
                return Check::corrupt(path, "missing, and the member has v2 keys", REWRITE);
            }
            Err(error) => {
                return Check {
                    remedy: Some(ACCESS.into()),
                    ..Check::new(path, Verdict::Failed, error.to_string())
                };
            }
        };
    Check::new(path, Verdict::Partial, format!("absent, as Go etcd after 3.7 leaves it; {consequence}"))
}

/// Judges database and WAL as boot does. `log` gets the snapshot whose `.snap` file boot would read.
fn belong_together(
    disk: &dyn Disk,
    paths: &Paths,
    scan: &Scan,
    has_meta_digest: bool,
    log: &mut LogContent,
) -> Option<Check> {
    if let Err(error) = foreign_wal::check(disk, paths, scan, has_meta_digest, log) {
        return Some(Check::corrupt(&paths.wal, error.reason(), OTHER_WAL));
    }
    let resolved = Skew { disk, paths, scan, is_forced: false, now: 0 }.resolve(log);
    let (consistent, index) = (scan.consistent(), log.snapshot.index);
    match resolved {
        // No peer can replace the WAL of a sole member, and the error names its own remedy.
        Err(error @ BootError::Inconsistent { .. }) => {
            Some(Check::new(&paths.wal, Verdict::Corrupt, error.reason()))
        }
        Err(error) => Some(Check::corrupt(&paths.wal, error.reason(), REPLACE)),
        Ok(_) if consistent.0 < index => {
            let detail =
                format!("consistent index {consistent} is older than the WAL's snapshot index {index}");
            Some(Check::corrupt(&paths.db, detail, REBUILD))
        }
        Ok(_) => None,
    }
}

/// Returns the records of a sound database, and whether it has checksums.
fn database(
    disk: &dyn Disk,
    path: &Path,
    remedy: &'static str,
    checks: &mut Vec<Check>,
    progress: Progress<'_>,
) -> Option<(Scan, bool)> {
    let (found, scan) =
        match verify_and_scan(disk, path, &mut |done, total| progress("verifying the database", done, total))
        {
            Ok(found) => found,
            Err(error) => {
                checks.push(match error {
                    bolt::Error::Corrupt { page, what, .. } => Check {
                        page: Some(page.0),
                        ..Check::corrupt(path, format!("page {page}: {what}"), remedy)
                    },
                    bolt::Error::Disk(error) => Check::of_disk(error, remedy),
                    error => Check::corrupt(path, error.to_string(), remedy),
                });
                return None;
            }
        };
    let (verdict, coverage) = if found.has_checksums {
        (Verdict::Verified, "page checksums match")
    } else {
        (
            Verdict::Partial,
            "structure and records are valid, but there are no current page checksums (as after Go etcd), so a changed key or value would go unnoticed",
        )
    };
    checks.push(Check::new(
        path,
        verdict,
        format!("{} pages at revision {}: {coverage}", found.pages, found.revision),
    ));
    if let Some(page) = found.invalid_meta {
        let detail = format!("meta page {page} is torn or corrupt; the other one is in use");
        checks.push(Check { page: Some(page.0), ..Check::new(path, Verdict::Partial, detail) });
    }
    Some((scan, found.has_checksums))
}

/// Checks a WAL from which a member can boot: what is corrupt here, the boot does not need.
fn segments(
    disk: &dyn Disk,
    dir: &Path,
    log: &LogContent,
    progress: Progress<'_>,
) -> wal::Result<Vec<Check>> {
    let mut scrub = wal::Scrub::new(disk, dir, None)?;
    let (total, mut checks) = (scrub.bytes_left(), Vec::new());
    while !scrub.is_done() {
        checks.extend(scrub.step(disk, STEP_BYTES).err().map(|error| Check::of_wal(dir, error, SET_ASIDE)));
        progress("verifying the WAL", total - scrub.bytes_left(), total);
    }
    if checks.is_empty() {
        checks.push(Check::new(
            dir,
            Verdict::Verified,
            format!("CRCs match up to index {} of term {}", log.last_index(), log.last_id().0),
        ));
    }
    if let Some(torn) = wal::read_only(disk, dir, &log.snapshot)?.torn {
        let detail =
            format!("offset {}: a torn write, as a crash leaves; the next start drops it", torn.offset);
        checks.push(Check { offset: Some(torn.offset), ..Check::new(&torn.path, Verdict::Partial, detail) });
    }
    Ok(checks)
}

/// Checks the SHA-256 that `snapshot save` appends.
pub(crate) fn digest(disk: &dyn Disk, path: &Path, progress: Progress<'_>) -> vfs::Result<Check> {
    let file = disk.open(path, OpenMode::Read)?;
    let file_len = file.len()?;
    // A database is whole pages.
    let len = file_len / 512 * 512;
    match (file_len - len) as usize {
        0 => {
            return Ok(Check::new(
                path,
                Verdict::Partial,
                "no SHA-256 at the end; a restore needs --skip-hash-check",
            ));
        }
        SHA256_OUTPUT_LEN => {}
        _ => return Ok(Check::corrupt(path, "truncated, or not a snapshot", OTHER_BACKUP)),
    }
    let (mut hasher, mut buffer) = (Context::new(&SHA256), vec![0; STEP_BYTES as usize]);
    for offset in (0..len).step_by(buffer.len()) {
        let read = file.read_at(offset, &mut buffer[..STEP_BYTES.min(len - offset) as usize])?;
        hasher.update(&buffer[..read]);
        progress("verifying the SHA-256", offset, len);
    }
    let mut stored = [0; SHA256_OUTPUT_LEN];
    file.read_at(len, &mut stored)?;
    Ok(if hasher.finish().as_ref() == stored {
        Check::new(path, Verdict::Verified, "SHA-256 matches: unchanged since it was saved")
    } else {
        Check::corrupt(path, "SHA-256 mismatch", OTHER_BACKUP)
    })
}
