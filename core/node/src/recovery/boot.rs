//! Boots a member: initializes a new data directory, or validates and opens an existing one.

mod assemble;
pub(crate) mod create;
pub(crate) mod force_new_cluster;
pub(crate) mod history;
pub(crate) mod inspect;
pub(crate) mod log_content;
pub(crate) mod membership_repair;
mod reopen;
mod restart;
pub(crate) mod standby;
pub(crate) mod v2_keys;
pub(crate) mod v2_recovery;

use crate::config::{BootConfig, Links};
use crate::error::BootError;
use crate::member::Node;
use crate::member::carry_over::CarryOver;
use crate::member::durability::received_index;
use crate::member::durability::reclaiming_disk::{Expendable, ReclaimingDisk};
use crate::offline::unfinished;
use crate::recovery::boot::force_new_cluster::{forget_forcing, is_go_backup};
use crate::recovery::boot::inspect::BootLimits;
use crate::recovery::database::open_backend::open_indexed;
use crate::recovery::database::restore::Scan;
use crate::recovery::database::{checksums, index_file, unreadable};
use crate::recovery::paths::Paths;
use crate::recovery::wal_loss::foreign_wal;
use crate::recovery::wal_loss::lost_wal::{self};
use backend::{Bucket, Writer};
use create::{create, create_buckets};
use log_content::read_log_on;
use membership::Cluster;
use restart::{finish_install, restart};
use std::path::Path;
use std::sync::Arc;
use types::{ClusterId, LogIndex, MemberId, Version};
use vfs::{Cx, Disk};

/// What boot found in the data directory.
#[derive(Clone, Debug)]
pub struct BootInfo {
    /// This member.
    pub member: MemberId,
    /// Its cluster.
    pub cluster: ClusterId,
    /// Whether the directory existed.
    pub is_restart: bool,
    /// Store revision.
    pub revision: i64,
    /// Consistent index of the backend.
    pub consistent_index: LogIndex,
    /// Last committed index known.
    pub commit: LogIndex,
    /// Cluster version in the directory.
    pub cluster_version: Option<Version>,
    /// What was cut off the end of the WAL, if a crash had torn it, or which entries it lacked.
    pub repaired: Option<String>,
    /// The members whose backend records boot has corrected, because an older etcd had left them wrong.
    pub corrected_members: Vec<String>,
    /// Another program has written the backend last, or it was copied in. So it may not follow from the Raft log.
    pub is_backend_foreign: bool,
}

/// A member ready to run.
pub struct Booted {
    /// The member.
    pub member: Node,
    /// The backend writer, which the caller must drive alongside the member.
    pub writer: Writer,
    /// For the server log.
    pub info: BootInfo,
}

/// The kind of member to create if the data directory is empty.
#[derive(Clone, Copy)]
enum Newcomer<'a> {
    /// A founder, or a member that was added.
    Plain,
    /// The sole member of a standby cluster.
    Standby(&'a crate::standby::Standby),
    /// A member that has lost its Raft log, of a cluster with these members.
    Returning(&'a [membership::Member]),
}

impl<'a> Newcomer<'a> {
    fn of(config: &'a BootConfig) -> Self {
        config.returns_to.as_deref().map_or(Self::Plain, Self::Returning)
    }
}

/// Starts a member on `disk`. An empty directory becomes that of a founder, unless [`BootConfig::joining`],
/// [`BootConfig::returns_to`] or [`Links::standby`] says otherwise.
///
/// # Errors
/// [`BootError`]; with [`BootError::Refused`] and [`BootError::InUse`] nothing was changed.
pub async fn boot(
    cx: &Cx,
    disk: Arc<dyn Disk>,
    config: &BootConfig,
    links: &Links,
) -> Result<Booted, BootError> {
    let mut demands = BootLimits::of(config);
    // The start table decides whether a removed member joins again.
    demands.rejects_removed |= config.auto_rejoin;
    unfinished::check(&*disk, &config.data_dir)?;
    let newcomer = links.standby.as_deref().map_or(Newcomer::of(config), Newcomer::Standby);
    let booted = open(cx, disk.clone(), config, links, &demands, newcomer).await?;
    if !config.forces_new_cluster {
        forget_forcing(&*disk, &config.data_dir)?;
    }
    Ok(booted)
}

/// Boots the member again within the same process, after a snapshot install or a repair. It inherits `carry_over`.
///
/// `--force-new-cluster` and boot's check of `--hold-cluster-version` apply only to the first boot of a process. Since then, other members
/// may have joined the forced cluster or raised the cluster version.
///
/// # Errors
/// [`BootError`].
pub async fn renew(
    cx: &Cx,
    disk: Arc<dyn Disk>,
    config: BootConfig,
    links: &Links,
    carry_over: CarryOver,
) -> Result<Booted, BootError> {
    let mut booted = open_again(cx, disk, config, links, carry_over.is_first).await?;
    booted.member.inherit(carry_over);
    Ok(booted)
}

/// [`renew`] for a caller that still needs its [`CarryOver`] if the boot fails.
pub(crate) async fn open_again(
    cx: &Cx,
    disk: Arc<dyn Disk>,
    config: BootConfig,
    links: &Links,
    is_first: bool,
) -> Result<Booted, BootError> {
    let demands = BootLimits { hold: config.hold.filter(|_| is_first), ..BootLimits::of(&config) };
    let config = BootConfig { forces_new_cluster: config.forces_new_cluster && is_first, ..config };
    open(cx, disk, &config, links, &demands, Newcomer::of(&config)).await
}

async fn open(
    cx: &Cx,
    disk: Arc<dyn Disk>,
    config: &BootConfig,
    links: &Links,
    demands: &BootLimits,
    newcomer: Newcomer<'_>,
) -> Result<Booted, BootError> {
    let paths = Paths::new(&config.data_dir, config.wal_dir.as_deref());
    if wal::exists(&*disk, &paths.wal)? {
        let (expendable, disk) = reclaiming(disk, config, &paths);
        if !config.forces_new_cluster {
            lost_wal::check(&*disk, &paths)?;
        }
        check_backend_file(&*disk, &paths)?;
        unreadable::check(&*disk, &paths)?;
        // The lock on the backend keeps other processes from writing to it or to the WAL.
        let old = open_to_read(&*disk, &paths, &paths.db)?;
        let mut log = read_log_on(cx.workers(), &*disk, &paths)?;
        let recovered = finish_install(cx, &disk, config, &paths, &mut log, old).await?;
        log.is_backend_received = !recovered.is_empty();
        if log.is_backend_received {
            index_file::forget(&*disk, &paths);
            received_index::install(&*disk, &paths.snap, &checksums::path(&paths), &index_file::path(&paths));
        }
        let (mut db, mut scan, indexed) = open_indexed(cx, &disk, config, &paths).await?;
        // A received backend replaces one that has passed this check.
        if !log.is_backend_received {
            let has_meta_digest = db.checksum_rebuild() != Some(bolt::Rebuild::ForeignCommit);
            foreign_wal::check(&*disk, &paths, &scan, has_meta_digest, &log)?;
        }
        if is_go_backup(&load_cluster(&paths, &scan)?)
            && db.root().bucket(Bucket::Auth.name().as_bytes()).is_none()
        {
            create_buckets(cx, &mut db, &mut scan).await?;
        }
        let mut booted = restart(cx, expendable, config, links, demands, &paths, (db, scan, log)).await?;
        for event in recovered.into_iter().chain(indexed) {
            booted.member.record(event);
        }
        Ok(booted)
    } else if let Newcomer::Standby(standby) = newcomer {
        create(cx, disk, &standby::founding(config, standby)?, links, demands, &paths, newcomer).await
    } else {
        create(cx, disk, config, links, demands, &paths, newcomer).await
    }
}

/// The disk through which a member opens its backend and its WAL.
fn reclaiming(disk: Arc<dyn Disk>, config: &BootConfig, paths: &Paths) -> (Arc<Expendable>, Arc<dyn Disk>) {
    let expendable = Expendable::new(disk, paths.snap.clone(), paths.wal.clone(), config.retention.wals);
    (expendable.clone(), Arc::new(ReclaimingDisk(expendable)))
}

/// Fails if the backend file is missing or empty. Opening it for writing would silently create a new one.
pub(crate) fn check_backend_file(disk: &dyn Disk, paths: &Paths) -> Result<(), BootError> {
    let shown = paths.db.display();
    if !disk.exists(&paths.db)? {
        return Err(paths.bad_backend(format!("database file ({shown}) of the backend is missing")));
    }
    if disk.open(&paths.db, vfs::OpenMode::Read)?.len()? == 0 {
        return Err(paths.bad_backend(format!("database file ({shown}) of the backend is empty")));
    }
    Ok(())
}

/// Opens a database read-only, under a shared lock.
pub(crate) fn open_to_read(disk: &dyn Disk, paths: &Paths, path: &Path) -> Result<bolt::Root, BootError> {
    bolt::Root::open_read_only(disk, path).map_err(|error| match error {
        bolt::Error::Disk(error) if error.kind == vfs::ErrorKind::Locked => {
            BootError::InUse(paths.data.clone())
        }
        error => BootError::Backend(error),
    })
}

pub(crate) fn load_cluster(paths: &Paths, scan: &Scan) -> Result<Cluster, BootError> {
    scan.load_cluster().map_err(|error| paths.bad_backend(error))
}
