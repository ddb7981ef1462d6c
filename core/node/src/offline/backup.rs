//! `etcdutl backup`: copies a member's v2 store, and optionally its v3 data, into the data directory of a new cluster.
//!
//! The copy has new IDs and one member, so starting it cannot disturb the old cluster. As with `--force-new-cluster`, all
//! entries of the WAL count, since the commit index on disk may lag behind acknowledged writes.

use crate::error::BootError;
use crate::offline::from_snapshot::{Additions, RestoreConfig, RestoreError, fill};
use crate::offline::survey::{read_existing_log, read_file};
use crate::offline::unfinished::{self, Builder};
use crate::recovery::boot::force_new_cluster::DEFAULT_PEER_URL;
use crate::recovery::boot::load_cluster;
use crate::recovery::boot::v2_recovery::V2Replay;
use crate::recovery::database::restore::Scan;
use crate::recovery::paths::Paths;
use apply::Payload;
use proto::raftpb::Entry;
use std::path::PathBuf;
use std::sync::Arc;
use types::LogIndex;
use vfs::{Cx, Disk};

/// What is backed up, and where.
#[derive(Clone, Debug, Default)]
pub struct BackupConfig {
    /// The member's data directory.
    pub data_dir: PathBuf,
    /// Its WAL, if that is elsewhere.
    pub wal_dir: Option<PathBuf>,
    /// The data directory to create. It may exist with other files.
    pub backup_dir: PathBuf,
    /// Its WAL, if that is to be elsewhere.
    pub backup_wal_dir: Option<PathBuf>,
    /// Also copy the v3 data, for which the member must be stopped.
    pub with_v3: bool,
    /// Unix nanoseconds; the new IDs follow from it.
    pub now: i64,
}

/// Makes the backup, which is durable when this returns.
///
/// # Errors
/// [`RestoreError`]; nothing is left of the backup then.
pub async fn backup(cx: &Cx, disk: Arc<dyn Disk>, config: BackupConfig) -> Result<(), RestoreError> {
    let paths = Paths::new(&config.data_dir, config.wal_dir.as_deref());
    let restore = RestoreConfig {
        snapshot: paths.db.clone(),
        data_dir: config.backup_dir.clone(),
        wal_dir: config.backup_wal_dir.clone(),
        name: NAME.to_owned(),
        initial_cluster: vec![(NAME.to_owned(), vec![DEFAULT_PEER_URL.to_owned()])],
        token: format!("backup-{}", config.now),
        checks_digest: false,
        revisions_added: 0,
        segment_size_bytes: SEGMENT_BYTES,
    };
    unfinished::check(&*disk, &paths.data)?;
    let directory = restore.begin(cx, disk.clone(), Builder::Backup).await?;
    let copied = async {
        let (_lock, scan) = config.with_v3.then(|| read_file(&*disk, &paths, &paths.db)).transpose()?.unzip();
        let additions = read(&*disk, &paths, &scan.unwrap_or_default(), &config)?;
        fill(cx, &directory, &restore, additions, |_| {}).await
    };
    directory.conclude(cx, copied.await).await.map(drop)
}

/// Whether a backup of this member has v3 data only, because there is no `.snap` file to take v2 keys from.
///
/// # Errors
/// The WAL or the snapshot directory cannot be read.
pub fn lacks_v2_store(disk: &dyn Disk, config: &BackupConfig) -> Result<bool, BootError> {
    let paths = &Paths::new(&config.data_dir, config.wal_dir.as_deref());
    let (log, records) = (&read_existing_log(disk, paths)?, &membership::Cluster::default());
    has_no_v2_store(&V2Replay { disk, paths, log, records, consistent: LogIndex(0), now: config.now })
}

/// Go etcd after 3.7 writes no `.snap` files. A corrupt file, or any sign of v2 keys, remains an error.
fn has_no_v2_store(recovery: &V2Replay<'_>) -> Result<bool, BootError> {
    let index = recovery.log.snapshot.index;
    let has_file = recovery.paths.snapshots(recovery.disk)?.iter().any(|name| name.index.0 == index);
    Ok(!has_file && recovery.for_boot()?.is_none())
}

fn read(disk: &dyn Disk, paths: &Paths, scan: &Scan, config: &BackupConfig) -> Result<Additions, BootError> {
    let (log, consistent) = (read_existing_log(disk, paths)?, scan.consistent());
    if config.with_v3 && consistent.0 < log.snapshot.index {
        return Err(paths.refused("the member has not installed its last snapshot; start it once"));
    }
    let records = &load_cluster(paths, scan)?;
    let recovery = V2Replay { disk, paths, log: &log, records, consistent, now: config.now };
    let v2 = match recovery.store_at(u64::MAX) {
        Ok(store) => Some(store),
        Err(_) if config.with_v3 && has_no_v2_store(&recovery)? => None,
        Err(error) => return Err(error),
    };
    let is_needed = |entry: &Entry| config.with_v3 && entry.index > consistent.0 && is_for_backend(entry);
    let entries = log.entries.into_iter().filter(is_needed).collect();
    Ok(Additions {
        v2,
        entries,
        skips_database: !config.with_v3,
        clears_free_pages: true,
        ..Additions::default()
    })
}

/// Whether `entry` changes neither v2 keys nor the old members.
fn is_for_backend(entry: &Entry) -> bool {
    match apply::decode_payload(entry) {
        Ok(Payload::Request(request)) => request.cluster_member_attr_set.is_none(),
        Ok(Payload::V2(request)) => request.path == "/0/version",
        Ok(Payload::Empty | Payload::ConfChange(_)) => false,
        Err(_) => true,
    }
}

const NAME: &str = "default";
/// Preallocated for the WAL; small, as backups are kept.
const SEGMENT_BYTES: u64 = 1 << 20;
