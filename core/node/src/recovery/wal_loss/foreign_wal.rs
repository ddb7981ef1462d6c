//! Detects a backend that is started with a WAL of another history, or without its own: a wrong `--wal-dir` after a restore.
//!
//! A restore derives the member and cluster IDs from its flags, so they can equal those of the old WAL, and it resets the
//! consistent index, so replaying that WAL would undo it. Nothing is lost in these directories. The errors therefore lead
//! neither to a repair nor to a rejoin.

use crate::error::BootError;
use crate::member::internal::alarms::FIRST_TERM;
use crate::recovery::boot::log_content::{LogContent, read_log, read_log_at};
use crate::recovery::database::checksums;
use crate::recovery::database::restore::Scan;
use crate::recovery::paths::Paths;
use apply::Payload;
use proto::raftpb::Entry;
use proto::walpb;
use vfs::Disk;
use wal::snap::SnapshotName;

const REMEDY: &str = "start with the --wal-dir that the restore was given, or with none if it had none; or move both \
    directories away and restore again with this --wal-dir. Keep them: an old WAL may have writes that the backup lacks";

const GO_REMEDY: &str = "if Go etcd ran on these directories and was killed at its first write, the WAL is the right one: \
                         start Go etcd once more and stop it gracefully. Otherwise ";

/// Rejects a WAL that does not belong to the backend of `scan`. `has_meta_digest` means that oxetcd wrote the backend last.
pub(crate) fn check(
    disk: &dyn Disk,
    paths: &Paths,
    scan: &Scan,
    has_meta_digest: bool,
    log: &LogContent,
) -> Result<(), BootError> {
    let is_foreign = if is_just_restored(disk, paths, scan)? {
        // The restore of etcd 3.4 leaves the old members in the backend. Only its `.snap` file has the new ones.
        let is_stranger = is_at_bootstrap(scan)
            && scan.load_cluster().is_ok_and(|cluster| cluster.member(log.own()).is_none())
            && !is_in_restored_snapshot(disk, paths, scan, log.own());
        let is_certain = is_stranger || has_run(log) && log.snapshot.term != FIRST_TERM;
        let is_probable = !is_certain && has_run_elsewhere(disk, paths, has_meta_digest, log)?;
        if is_probable && !has_meta_digest {
            return Err(old_wal(paths, GO_REMEDY));
        }
        is_certain || is_probable
    } else {
        paths.snapshots(disk)?.into_iter().any(is_first_term)
            && (has_other_term(scan, log) || writes_snap_files(scan) && shares_no_snapshot(disk, paths, log)?)
    };
    if is_foreign { Err(old_wal(paths, "")) } else { check_default_dir(disk, paths, scan, log) }
}

/// [`check`] for a directory whose backend is unusable, before it is replaced with the state of `log`.
pub(crate) fn check_without_backend(
    disk: &dyn Disk,
    paths: &Paths,
    log: &LogContent,
) -> Result<(), BootError> {
    let is_restored = paths.snapshots(disk)?.into_iter().max().is_some_and(is_first_term);
    if is_restored && has_run(log) && log.snapshot.term != FIRST_TERM {
        Err(old_wal(paths, ""))
    } else {
        Ok(())
    }
}

/// Rejects a directory without a WAL, if that is explained by `--wal-dir` or by a restore.
pub(crate) fn check_without_wal(disk: &dyn Disk, paths: &Paths, scan: &Scan) -> Result<(), BootError> {
    let (given, default) = (paths.wal.display(), paths.default_wal());
    if is_just_restored(disk, paths, scan)? {
        return Err(paths.refused(format!(
            "it was restored from a backup, but has no WAL in {given}: the restore had another --wal-dir, or was \
             interrupted; {REMEDY}"
        )));
    }
    if wal::exists(disk, &default)? {
        let default = default.display();
        return Err(paths.refused(format!("it has no WAL in {given}, but one in {default}; check --wal-dir")));
    }
    Ok(())
}

fn old_wal(paths: &Paths, other_cause: &str) -> BootError {
    paths.refused(format!(
        "it was restored from a backup, but the WAL in {} is not from that restore, and replaying it would undo the \
         restore; {other_cause}{REMEDY}",
        paths.wal.display()
    ))
}

/// Whether the backend is restored, and has applied nothing since. No entry before the first election stores a key or a
/// cluster version.
fn is_just_restored(disk: &dyn Disk, paths: &Paths, scan: &Scan) -> vfs::Result<bool> {
    let has_data = scan.last_revision > 0 || scan.cluster.contains_key(backend::CLUSTER_VERSION);
    let is_at = |name: SnapshotName| is_first_term(name) && name.index == scan.consistent();
    Ok(has_data && (is_at_bootstrap(scan) || paths.snapshots(disk)?.into_iter().any(is_at)))
}

fn is_in_restored_snapshot(disk: &dyn Disk, paths: &Paths, scan: &Scan, id: types::MemberId) -> bool {
    let name = SnapshotName { term: types::Term(FIRST_TERM), index: scan.consistent() };
    wal::snap::load(disk, &paths.snap.join(name.to_string()))
        .is_ok_and(|it| it.metadata.conf_state.voters.contains(&id.0))
}

/// Whether the backend has applied the bootstrap entries, one per member, and no other. The term alone does not tell: it
/// goes stale while the cluster version is below 3.5.
fn is_at_bootstrap(scan: &Scan) -> bool {
    scan.term() == Some(FIRST_TERM)
        && scan.load_cluster().is_ok_and(|cluster| scan.consistent().0 <= cluster.members().len() as u64)
}

/// Whether the backend and `log` disagree on the term of the committed entry at the consistent index. Only etcd 3.6 and later keep the
/// backend's term current.
fn has_other_term(scan: &Scan, log: &LogContent) -> bool {
    scan.meta.contains_key(backend::META_STORAGE_VERSION)
        && scan.consistent().0 <= log.hard_state.commit
        && scan.term().zip(log.term(scan.consistent())).is_some_and(|(applied, logged)| applied != logged.0)
}

/// Whether the release that wrote the backend has a `.snap` file for each snapshot. Go etcd after 3.7 has none.
fn writes_snap_files(scan: &Scan) -> bool {
    let version = scan.version(&scan.meta, backend::META_STORAGE_VERSION).and_then(Result::ok);
    version.is_none_or(|version| version.level() <= types::Version::new(3, 7, 0))
}

/// Whether `log` records none of the `.snap` files. A restored WAL records one from its beginning.
fn shares_no_snapshot(disk: &dyn Disk, paths: &Paths, log: &LogContent) -> Result<bool, BootError> {
    let files = paths.snapshots(disk)?;
    let has_file = |record: &walpb::Snapshot| {
        files.iter().any(|name| (name.term.0, name.index.0) == (record.term, record.index))
    };
    Ok(has_run(log)
        && !has_file(&log.snapshot)
        && !wal::valid_snapshots(disk, &paths.wal)?.iter().any(has_file))
}

/// Whether the cluster of `log` has had a leader.
fn has_run(log: &LogContent) -> bool {
    log.entries.last().map_or(log.snapshot.term, |entry| entry.term) > FIRST_TERM
}

/// Whether `log` is that of an earlier restore. The alternative is a crash before the first commit of this backend.
fn has_run_elsewhere(
    disk: &dyn Disk,
    paths: &Paths,
    has_meta_digest: bool,
    log: &LogContent,
) -> vfs::Result<bool> {
    if has_meta_digest {
        // Before its first entry, oxetcd writes the checksum file, and Go etcd removes the meta digest.
        return Ok(has_run(log) && !disk.exists(&checksums::path(paths))?);
    }
    // Go etcd leaves no trace of a start, but commits within 100 ms, before most clients have connected.
    Ok(paths.wal != paths.default_wal() && log.entries.iter().any(is_client_write))
}

pub(crate) fn is_client_write(entry: &Entry) -> bool {
    entry.term > FIRST_TERM
        && match apply::decode_payload(entry) {
            Ok(Payload::Request(request)) => {
                request.cluster_member_attr_set.is_none() && request.cluster_version_set.is_none()
            }
            Ok(Payload::ConfChange(_)) => true,
            _ => apply::writes_v2_key(entry),
        }
}

/// Rejects `log` if `member/wal` has another WAL that reaches the backend, and is no earlier copy of `log`.
fn check_default_dir(disk: &dyn Disk, paths: &Paths, scan: &Scan, log: &LogContent) -> Result<(), BootError> {
    let default = Paths::new(&paths.data, None);
    if default.wal == paths.wal || !wal::exists(disk, &default.wal).unwrap_or(false) {
        return Ok(());
    }
    let Ok(other) = read_log(disk, &default) else { return Ok(()) };
    if !(other.snapshot.index..=other.last_index()).contains(&scan.consistent().0) {
        return Ok(());
    }
    // A newer snapshot of `log` hides the entries that could differ.
    let reread = read_log_at(disk, paths, other.snapshot.clone());
    if is_earlier_copy(&other, log) && reread.is_ok_and(|log| is_earlier_copy(&other, &log)) {
        return Ok(());
    }
    Err(paths.refused(format!(
        "it has a WAL in {} that fits its backend, and a different one in {}; start without --wal-dir, or move the WAL \
         that is not wanted away",
        default.wal.display(),
        paths.wal.display()
    )))
}

fn is_earlier_copy(copy: &LogContent, log: &LogContent) -> bool {
    let committed = copy.hard_state.commit.min(log.hard_state.commit);
    let differs =
        |entry: &Entry| entry.index <= committed && log.entry(entry.index).is_some_and(|own| own != entry);
    copy.metadata == log.metadata
        && copy.hard_state.commit <= log.last_index()
        && !copy.entries.iter().any(differs)
}

fn is_first_term(name: SnapshotName) -> bool {
    name.term.0 == FIRST_TERM
}
