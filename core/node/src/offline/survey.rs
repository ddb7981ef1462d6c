//! What a data directory says for a [preflight](crate::offline::preflight); nothing is changed.

use crate::error::BootError;
use crate::offline::preflight::{ClientAccess, ClusterFacts, Finding, Grade, MemberFacts, Survey, Topology};
use crate::offline::unfinished;
use crate::recovery::boot::inspect::{BootLimits, check};
use crate::recovery::boot::log_content::{LogContent, read_log};
use crate::recovery::boot::v2_recovery::V2Replay;
use crate::recovery::boot::{check_backend_file, load_cluster, open_to_read, v2_keys};
use crate::recovery::database::checksums;
use crate::recovery::database::restore::Scan;
use crate::recovery::paths::Paths;
use crate::recovery::wal_loss::loss_record::LossRecord;
use crate::recovery::wal_loss::skew::Skew;
use crate::recovery::wal_loss::{foreign_wal, lost_wal};
use apply::{Payload, decode_payload};
use backend::Bucket;
use bolt::Root;
use membership::Cluster;
use std::path::Path;
use types::{ClusterId, LogIndex, MemberId};
use vfs::Disk;

/// Free space below which no member should start: two segments of the WAL, and what the database grows by.
const FREE_BYTES_MIN: u64 = 150 << 20;

/// Reads what needs no lock, so the member may be running: the IDs in its WAL, free space, and v2 keys.
///
/// # Errors
/// [`BootError`] if the WAL is missing or cannot be read.
pub fn survey_wal(
    disk: &dyn Disk,
    data_dir: &Path,
    wal_dir: Option<&Path>,
) -> Result<((ClusterId, MemberId), Vec<Finding>), BootError> {
    let paths = Paths::new(data_dir, wal_dir);
    let log = read_existing_log(disk, &paths)?;
    let mut findings = vec![space(disk, &paths, 0)?, old_data(disk, &paths, &log)?];
    findings.extend(fence(disk, &paths).into_iter().chain(recovery(disk, &paths, &log)));
    Ok(((ClusterId(log.metadata.cluster_id), log.own()), findings))
}

pub(crate) fn read_existing_log(disk: &dyn Disk, paths: &Paths) -> Result<LogContent, BootError> {
    unfinished::check(disk, &paths.data)?;
    if !wal::exists(disk, &paths.wal)? {
        return Err(paths.refused(format!("there is no WAL in {}", paths.wal.display())));
    }
    check_backend_file(disk, paths)?;
    read_log(disk, paths)
}

/// [`survey`], with the members' peer URLs.
///
/// # Errors
/// As [`survey`].
pub fn survey_with_topology(
    disk: &dyn Disk,
    data_dir: &Path,
    wal_dir: Option<&Path>,
) -> Result<(ClusterFacts, Topology, Vec<Finding>), BootError> {
    survey(disk, data_dir, wal_dir).map(|survey| (survey.facts, survey.topology, survey.findings))
}

/// Looks at a data directory; `wal_dir` is that of `--wal-dir`, if the WAL is elsewhere. With the facts about the cluster
/// come the findings that only a directory can give.
///
/// # Errors
/// [`BootError`] if it cannot be read: no directory of a member, a member that runs, damage.
pub fn survey(disk: &dyn Disk, data_dir: &Path, wal_dir: Option<&Path>) -> Result<Survey, BootError> {
    let paths = Paths::new(data_dir, wal_dir);
    let mut log = read_existing_log(disk, &paths)?;
    let (root, scan) = read_backend(disk, &paths, &log)?;
    let v2_data = old_data(disk, &paths, &log)?;
    // Without a checksum file, this is a directory of Go etcd.
    let has_meta_digest = disk.exists(&checksums::path(&paths))?;
    let skew = Skew { disk, paths: &paths, scan: &scan, is_forced: false, now: 0 };
    let resolved =
        foreign_wal::check(disk, &paths, &scan, has_meta_digest, &log).and_then(|()| skew.resolve(&mut log));
    let cluster = match &resolved {
        Ok(resolved) => resolved.cluster.clone(),
        Err(_) => load_cluster(&paths, &scan)?,
    };
    let member = |member: &membership::Member| {
        let name = if member.name.is_empty() { member.id.to_string() } else { member.name.clone() };
        MemberFacts { is_learner: member.is_learner, ..MemberFacts::new(name, Err(String::new())) }
    };
    let name_of = |id: u64| {
        let known = cluster.member(MemberId(id)).filter(|member| !member.name.is_empty());
        known.map_or_else(|| MemberId(id).to_string(), |member| member.name.clone())
    };
    let facts = ClusterFacts {
        members: cluster.members().map(member).collect(),
        version: cluster.version(),
        downgrade: cluster.downgrade().target,
        alarms: scan.alarms.iter().map(|alarm| (alarm.name().to_owned(), name_of(alarm.member))).collect(),
    };
    // The checks of a start that keeps the way back open.
    let check = |max_learners| {
        check(
            &BootLimits { hold: facts.held(), max_learners, rejects_removed: true },
            &paths,
            &root,
            &scan,
            &cluster,
            &log,
        )
    };
    // The directory does not record `--max-learners`, by which the WAL's additions of learners are accepted.
    let checked = resolved.and_then(|_| check(1).or_else(|_| check(usize::MAX)));
    let mut findings = vec![
        match checked {
            Ok(()) => Finding::new(Grade::Fine, "oxetcd can read the database and the WAL"),
            Err(error) => Finding::new(Grade::Obstacle, error.to_string()),
        },
        space(disk, &paths, root.size_bytes())?,
        v2_data,
    ];
    findings.extend(fence(disk, &paths).into_iter().chain(recovery(disk, &paths, &log)));
    let members = cluster.members().map(|member| (member.id, member.peer_urls.clone())).collect();
    let topology = Topology { cluster: ClusterId(log.metadata.cluster_id), members };
    let client_urls = cluster.members().flat_map(|member| &member.client_urls);
    Ok(Survey {
        facts,
        topology,
        clients: ClientAccess::new(may_have_auth(&scan, &log), client_urls),
        findings,
    })
}

/// Whether auth is enabled in the backend, or an entry that only the WAL has may enable it.
fn may_have_auth(scan: &Scan, log: &LogContent) -> bool {
    let enables =
        |entry| matches!(decode_payload(entry), Ok(Payload::Request(it)) if it.auth_enable.is_some());
    let applied = scan.consistent().0;
    scan.has_auth() || log.entries.iter().filter(|entry| entry.index > applied).any(enables)
}

/// Go etcd would vote with a Raft log that lacks what the member has acknowledged.
fn recovery(disk: &dyn Disk, paths: &Paths, log: &LogContent) -> Option<Finding> {
    LossRecord::read(disk, paths, log).ok()??;
    let text = "the member is recovering its lost Raft log; let oxetcd finish that, as Go etcd would vote without it";
    Some(Finding::new(Grade::Obstacle, text))
}

/// Go etcd runs on a fenced directory, and oxetcd would not.
fn fence(disk: &dyn Disk, paths: &Paths) -> Option<Finding> {
    let error = lost_wal::check(disk, paths).err()?;
    Some(Finding::new(Grade::Obstacle, format!("the data directory has a fence: {error}")))
}

/// The backend, or that of a snapshot from the leader which waits to take its place.
fn read_backend(disk: &dyn Disk, paths: &Paths, log: &LogContent) -> Result<(Root, Scan), BootError> {
    let (root, scan) = read_file(disk, paths, &paths.db)?;
    let received = paths.snap.join(wal::snap::database_name(LogIndex(log.snapshot.index)));
    if scan.consistent().0 >= log.snapshot.index || !disk.exists(&received)? {
        return Ok((root, scan));
    }
    read_file(disk, paths, &received)
}

pub(crate) fn read_file(disk: &dyn Disk, paths: &Paths, path: &Path) -> Result<(Root, Scan), BootError> {
    let root = open_to_read(disk, paths, path)?.verified(disk, crate::checksums_path(path).as_deref())?;
    let mut scan = Scan::default();
    for bucket in Bucket::ALL {
        let name = bucket.name().as_bytes();
        let Some(pairs) = root.bucket(name) else { continue };
        let mut cursor = pairs.cursor(b"");
        while let Some((key, value)) = cursor.next()? {
            scan.visit(name, key, value);
        }
    }
    match scan.bad.take() {
        Some(reason) => Err(paths.inconsistent(reason)),
        None => Ok((root, scan)),
    }
}

fn space(disk: &dyn Disk, paths: &Paths, database_bytes: u64) -> Result<Finding, BootError> {
    let free = disk.free_bytes(&paths.snap)?.min(disk.free_bytes(&paths.wal)?);
    let (free_mib, database_mib) = (free >> 20, database_bytes >> 20);
    Ok(if free < FREE_BYTES_MIN {
        Finding::new(Grade::Obstacle, format!("only {free_mib} MiB are free on the disk; make room first"))
    } else if free < database_bytes {
        let text = format!(
            "{free_mib} MiB are free on the disk; a snapshot from the leader would need {database_mib} MiB"
        );
        Finding::new(Grade::Remark, text)
    } else {
        Finding::new(Grade::Fine, format!("{free_mib} MiB are free on the disk"))
    })
}

fn old_data(disk: &dyn Disk, paths: &Paths, log: &LogContent) -> Result<Finding, BootError> {
    let records = &Cluster::default();
    if let Err(error) = (V2Replay { disk, paths, log, records, consistent: LogIndex(0), now: 0 }).for_boot() {
        return Ok(Finding::new(Grade::Obstacle, error.to_string()));
    }
    let found = if v2_keys::are_in_snapshot(disk, paths)? {
        "the snapshot has v2 keys"
    } else if v2_keys::are_in_wal(log) {
        "the WAL has writes to the v2 store"
    } else {
        return Ok(Finding::new(Grade::Fine, "no v2 keys"));
    };
    let text = format!(
        "{found}, which oxetcd keeps and serves with --enable-v2; `etcdctl snapshot save` omits them, so also run \
         `etcdutl backup`"
    );
    Ok(Finding::new(Grade::Remark, text))
}
