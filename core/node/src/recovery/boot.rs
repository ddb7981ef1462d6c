//! Boots a member: initializes a new data directory, or validates and opens an existing one.
//!
//! A new member creates its directories, then the backend with its buckets, then the WAL with the bootstrap entries. The WAL is created
//! last and atomically, because its presence marks the directory as initialized.

pub(crate) mod force_new_cluster;
pub(crate) mod history;
pub(crate) mod inspect;
pub(crate) mod membership_repair;
mod reopen;
pub(crate) mod standby;
pub(crate) mod v2_keys;
pub(crate) mod v2_recovery;

use crate::member::applying::apply_stage::ApplyStage;
use crate::member::applying::growth::Growth;
use crate::member::carry_over::CarryOver;
use crate::member::durability::log::{LogStage, Retention};
use crate::member::durability::received_index;
use crate::member::durability::reclaiming_disk::{Expendable, ReclaimingDisk};
use crate::member::durability::wal_budget::WalBudget;
use crate::member::event::Event;
use crate::member::internal::alarms::OrphanedAlarms;
use crate::member::io::{Policy, Settings, Timing};
use crate::member::{Member, UNAPPLIED_BYTES_MAX};
use crate::offline::unfinished;
use crate::recovery::boot::force_new_cluster::{
    check_is_deliberate, force_new_cluster, forget_forcing, is_go_backup, record_forcing,
};
use crate::recovery::boot::inspect::{BootLimits, check};
use crate::recovery::boot::v2_recovery::Recovery;
use crate::recovery::database::checksums;
use crate::recovery::database::index_file;
use crate::recovery::database::open_backend::{open_backend, open_indexed};
use crate::recovery::database::restore::Scan;
use crate::recovery::database::unreadable;
use crate::recovery::paths::{Paths, make_dirs};
use crate::recovery::start::{Directory, Unbootable};
use crate::recovery::wal_loss::foreign_wal;
use crate::recovery::wal_loss::loss_record::LossRecord;
use crate::recovery::wal_loss::lost_wal::{self, REMEDY};
use crate::recovery::wal_loss::skew::{Resolved, Skew};
use apply::{Applier, Options as ApplyOptions, Payload, Quota};
use backend::{Bucket, Writer};
use bytes::Bytes;
use lease::Lessor;
use membership::Cluster;
use proto::raftpb::{Entry, HardState};
use proto::walpb;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use types::{ClusterId, LogIndex, MemberId, RequestIds, Term, Version};
use vfs::{Cx, Disk};
use wal::{Replay, Wal};

/// What a member is started with.
#[derive(Clone, Debug)]
pub struct BootConfig {
    /// `--data-dir`.
    pub data_dir: PathBuf,
    /// `--wal-dir`, if not inside the data directory.
    pub wal_dir: Option<PathBuf>,
    /// `--name`.
    pub name: String,
    /// `--initial-cluster`: names with their peer URLs. Only used by a new member.
    pub initial_cluster: Vec<(String, Vec<String>)>,
    /// `--initial-cluster-token`. Only used by a new member.
    pub token: String,
    /// What a new member has learned from the others if the cluster exists already (`--initial-cluster-state existing`).
    pub joining: Option<Joining>,
    /// `--force-new-cluster`: the member keeps its data and removes all other members.
    pub forces_new_cluster: bool,
    /// `--advertise-client-urls`.
    pub client_urls: Vec<String>,
    /// `--hold-cluster-version`.
    pub hold: Option<Version>,
    /// `--quota-backend-bytes`.
    pub quota_bytes: i64,
    /// `--heartbeat-interval`, `--election-timeout` and `--pre-vote`.
    pub timing: Timing,
    /// `--snapshot-count`.
    pub snapshot_count: u64,
    /// How many entries before a snapshot stay in the Raft log, so that slow followers can catch up without a snapshot.
    pub catch_up_entries: u64,
    /// `--max-wals` and `--max-snapshots`.
    pub retention: Retention,
    /// When the write buffer is frozen and committed.
    pub limits: backend::Limits,
    /// `--compaction-batch-limit`.
    pub compaction_batch_limit: usize,
    /// How the backend is defragmented.
    pub defragmentation: backend::Defragmentation,
    /// The minimum lease TTL, in seconds.
    pub min_lease_ttl: i64,
    /// `--max-learners`.
    pub max_learners: usize,
    /// Settings of the member's automatic work, such as auto-compaction and lease checkpoints.
    pub policy: Policy,
    /// The size at which the WAL starts a new segment.
    pub segment_size_bytes: u64,
    /// The wall clock in milliseconds since 1970, for request IDs.
    pub now_ms: u64,
}

impl BootConfig {
    pub(crate) fn settings(&self, own: MemberId) -> Settings {
        Settings {
            own,
            name: self.name.clone(),
            client_urls: self.client_urls.clone(),
            hold: self.hold,
            timing: self.timing,
            snapshot_count: self.snapshot_count,
            catch_up_entries: self.catch_up_entries,
            limits: self.limits,
            compaction_batch_limit: self.compaction_batch_limit,
            defragmentation: self.defragmentation,
            policy: self.policy.clone(),
        }
    }

    pub(crate) fn apply_options(&self, own: MemberId, log_end: (LogIndex, Term)) -> ApplyOptions {
        ApplyOptions {
            own,
            quota: Quota::from_flag(self.quota_bytes),
            min_lease_ttl: self.min_lease_ttl,
            max_learners: self.max_learners,
            log_end,
        }
    }

    fn now_ns(&self) -> i64 {
        self.now_ms.cast_signed().saturating_mul(1_000_000)
    }
}

/// The IDs of a new member that joins an existing cluster. Its Raft log starts empty, and the leader fills it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Joining {
    /// The cluster's ID.
    pub cluster: ClusterId,
    /// The ID that the member got when it was added.
    pub member: MemberId,
}

/// Why a member does not start.
#[derive(Clone, Debug, thiserror::Error)]
pub enum BootError {
    /// A directory or file operation failed.
    #[error(transparent)]
    Disk(#[from] vfs::Error),
    /// Another process uses the directory.
    #[error("data directory {0} is in use by another process; stop that process or change --data-dir")]
    InUse(PathBuf),
    /// The WAL is unreadable or corrupt.
    #[error("WAL: {0}")]
    Log(#[from] wal::Error),
    /// A `.snap` file is corrupt, or an operation on one failed.
    #[error("snapshots: {0}")]
    Snapshots(#[from] snap::Error),
    /// The backend file is unreadable or corrupt.
    #[error("backend: {0}")]
    Backend(#[from] bolt::Error),
    /// The directory is sound, but this release cannot serve it; nothing was changed.
    #[error("cannot serve data directory {path}: {reason}")]
    Refused {
        /// The directory.
        path: PathBuf,
        /// Why it cannot be served.
        reason: String,
    },
    /// The parts of the directory contradict each other.
    #[error("data directory {path} is inconsistent: {reason}")]
    Inconsistent {
        /// The directory.
        path: PathBuf,
        /// The contradiction.
        reason: String,
    },
    /// The configuration is invalid.
    #[error("{0}")]
    Config(String),
}

impl BootError {
    /// The message without the name of the directory.
    pub(crate) fn reason(&self) -> String {
        match self {
            Self::Refused { reason, .. } | Self::Inconsistent { reason, .. } => reason.clone(),
            error => error.to_string(),
        }
    }
}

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
    pub member: Member,
    /// The backend writer, which the caller must drive alongside the member.
    pub writer: Writer,
    /// For the server log.
    pub info: BootInfo,
}

/// The WAL as read before it was opened for writing.
pub(crate) struct LogContent {
    pub metadata: walpb::Metadata,
    /// The snapshot record at which the WAL is opened; all zero without a snapshot.
    pub snapshot: walpb::Snapshot,
    pub hard_state: HardState,
    /// The consecutive entries that follow the snapshot.
    pub entries: Vec<Entry>,
    /// See [`Replay::last_covered`].
    pub last_covered: Option<Entry>,
    /// The last v2 request in `entries`.
    last_v2: Option<LogIndex>,
    /// The last applied entry that set a cluster version above the current one, as before a downgrade.
    last_above: Option<LogIndex>,
    /// This boot has installed the database of the snapshot.
    is_backend_received: bool,
    repaired: Option<String>,
    /// The WAL as it was found; boot may change the fields above.
    reading: reopen::Reading,
}

impl LogContent {
    pub fn own(&self) -> MemberId {
        MemberId(self.metadata.node_id)
    }

    pub fn last_index(&self) -> u64 {
        self.entries.last().map_or(self.snapshot.index, |entry| entry.index)
    }

    /// The term and index of the last entry, in the order in which Raft compares logs.
    pub fn last_id(&self) -> (u64, u64) {
        self.entries
            .last()
            .map_or((self.snapshot.term, self.snapshot.index), |entry| (entry.term, entry.index))
    }

    /// What the WAL alone says about the member.
    pub fn info(&self) -> BootInfo {
        BootInfo {
            member: self.own(),
            cluster: ClusterId(self.metadata.cluster_id),
            is_restart: true,
            revision: 0,
            consistent_index: LogIndex(0),
            commit: LogIndex(self.hard_state.commit),
            cluster_version: None,
            repaired: None,
            corrected_members: Vec::new(),
            is_backend_foreign: false,
        }
    }

    pub fn entry(&self, index: u64) -> Option<&Entry> {
        self.entries.get(usize::try_from(index.checked_sub(self.snapshot.index + 1)?).ok()?)
    }

    /// The term of entry `index`, if it is known.
    pub fn term(&self, index: LogIndex) -> Option<Term> {
        if index.0 == self.snapshot.index {
            return Some(Term(self.snapshot.term));
        }
        self.entry(index.0).map(|entry| Term(entry.term))
    }
}

/// Everything that boot has opened.
struct Opened {
    db: bolt::Db,
    scan: Scan,
    auth: auth::Auth,
    cluster: Cluster,
    log: LogContent,
    raft: raft::Raft,
    wal: Wal,
    /// The v2 store; `None` if it is unreadable.
    v2: Option<v2store::Store>,
    corrected_members: Vec<String>,
}

/// The kind of member to create if the data directory is empty.
#[derive(Clone, Copy)]
pub enum Newcomer<'a> {
    /// A founder, or a member that was added.
    Plain,
    /// The sole member of a standby cluster.
    Standby(&'a crate::standby::Standby),
    /// A member that has lost its Raft log, of a cluster with these members.
    Returning(&'a [membership::Member]),
}

/// Starts a member on `disk`. `newcomer` selects what to create if the directory is empty.
///
/// # Errors
/// [`Unbootable`]; with [`BootError::Refused`] and [`BootError::InUse`] nothing was changed.
pub async fn boot(
    cx: &Cx,
    disk: Arc<dyn Disk>,
    config: &BootConfig,
    newcomer: Newcomer<'_>,
    auto_rejoin: bool,
) -> Result<Booted, Unbootable> {
    let mut demands = BootLimits::of(config);
    // The start table decides whether a removed member joins again.
    demands.rejects_removed |= auto_rejoin;
    unfinished::check(&*disk, &config.data_dir)?;
    let booted = open(cx, disk.clone(), config, &demands, newcomer).await?;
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
    carry_over: CarryOver,
    newcomer: Newcomer<'_>,
) -> Result<Booted, BootError> {
    let mut booted = open_again(cx, disk, config, carry_over.is_first, newcomer).await?;
    booted.member.inherit(carry_over);
    Ok(booted)
}

/// [`renew`] for a caller that still needs its [`CarryOver`] if the boot fails.
pub(crate) async fn open_again(
    cx: &Cx,
    disk: Arc<dyn Disk>,
    config: BootConfig,
    is_first: bool,
    newcomer: Newcomer<'_>,
) -> Result<Booted, Unbootable> {
    let demands = BootLimits { hold: config.hold.filter(|_| is_first), ..BootLimits::of(&config) };
    let config = BootConfig { forces_new_cluster: config.forces_new_cluster && is_first, ..config };
    open(cx, disk, &config, &demands, newcomer).await
}

async fn open(
    cx: &Cx,
    disk: Arc<dyn Disk>,
    config: &BootConfig,
    demands: &BootLimits,
    newcomer: Newcomer<'_>,
) -> Result<Booted, Unbootable> {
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
            let is_sealed = db.checksum_rebuild() != Some(bolt::Rebuild::ForeignCommit);
            foreign_wal::check(&*disk, &paths, &scan, is_sealed, &log)?;
        }
        if is_go_backup(&load_cluster(&paths, &scan)?)
            && db.root().bucket(Bucket::Auth.name().as_bytes()).is_none()
        {
            create_buckets(cx, &mut db, &mut scan).await?;
        }
        let mut booted = restart(cx, expendable, config, demands, &paths, (db, scan, log)).await?;
        recovered.into_iter().chain(indexed).for_each(|event| booted.member.record(event));
        Ok(booted)
    } else if let Newcomer::Standby(standby) = newcomer {
        create(cx, disk, &standby::founding(config, standby)?, demands, &paths, newcomer).await
    } else {
        create(cx, disk, config, demands, &paths, newcomer).await
    }
}

/// The disk through which a member opens its backend and its WAL.
fn reclaiming(disk: Arc<dyn Disk>, config: &BootConfig, paths: &Paths) -> (Arc<Expendable>, Arc<dyn Disk>) {
    let expendable = Expendable::new(disk, paths.snap.clone(), paths.wal.clone(), config.retention.wals);
    (expendable.clone(), Arc::new(ReclaimingDisk(expendable)))
}

/// Initializes a data directory and boots from it. The backend is locked before its first read, so two processes cannot both initialize the
/// directory.
async fn create(
    cx: &Cx,
    disk: Arc<dyn Disk>,
    config: &BootConfig,
    demands: &BootLimits,
    paths: &Paths,
    newcomer: Newcomer<'_>,
) -> Result<Booted, Unbootable> {
    // Wrong flags must leave no directory behind. But they do not matter to a member that has data, and may have gone stale.
    if !disk.exists(&paths.db)? {
        Identity::of_new_member(config)?;
    }
    let (expendable, disk) = reclaiming(disk, config, paths);
    let mut made = make_dirs(&*disk, &paths.snap)?;
    let (mut db, mut scan) = open_backend(cx, &disk, config, paths).await?;
    // A crash before the WAL was created leaves a backend without data. A backend with data has lost its WAL.
    if scan.consistent() > LogIndex(0) || scan.last_revision > 0 {
        foreign_wal::check_without_wal(&*disk, paths, &scan)?;
        return Err(paths
            .refused(format!(
                "it has data but no WAL in {}; check --wal-dir, or {REMEDY}",
                paths.wal.display()
            ))
            .showing(paths.without_wal()));
    }
    let identity = Identity::of_new_member(config)?;
    create_buckets(cx, &mut db, &mut scan).await?;
    LossRecord::remove(cx, &*disk, paths).await?;
    match newcomer {
        Newcomer::Plain => {}
        Newcomer::Standby(_) => drop(db.commit(cx, standby::first_record(identity.member)).await?),
        Newcomer::Returning(members) => {
            LossRecord { own: identity.member, term: 0, members: members.to_vec() }
                .write(cx, &*disk, paths)
                .await?;
        }
    }
    lost_wal::unfence(cx, &*disk, &paths.data).await?;
    if config.forces_new_cluster {
        record_forcing(cx, &*disk, paths).await?;
    }
    // As in etcd, the flag does not act on a new member, whose peers would each become a cluster of one.
    let config = &BootConfig { forces_new_cluster: false, ..config.clone() };
    made.extend(make_dirs(&*disk, paths.above_wal())?);
    paths.sync_dirs(cx, &made).await?;
    let options = wal::Options { segment_size_bytes: config.segment_size_bytes };
    let metadata = walpb::Metadata { node_id: identity.member.0, cluster_id: identity.cluster.0 };
    let (hard_state, entries) = identity.bootstrap();
    drop(Wal::create(cx, &disk, &paths.wal, metadata, Some(&hard_state), &entries, options).await?);
    let log = read_log(&*disk, paths)?;
    let mut booted = restart(cx, expendable, config, demands, paths, (db, scan, log)).await?;
    booted.info.is_restart = false;
    Ok(booted)
}

/// Fails if the backend file is missing or empty. Opening it for writing would silently create a new one.
pub(crate) fn check_backend_file(disk: &dyn Disk, paths: &Paths) -> Result<(), Unbootable> {
    let shown = paths.db.display();
    if !disk.exists(&paths.db)? {
        return Err(paths.bad_backend(format!("database file ({shown}) of the backend is missing")));
    }
    if disk.open(&paths.db, vfs::OpenMode::Read)?.len()? == 0 {
        return Err(paths.bad_backend(format!("database file ({shown}) of the backend is empty")));
    }
    Ok(())
}

async fn restart(
    cx: &Cx,
    expendable: Arc<Expendable>,
    config: &BootConfig,
    demands: &BootLimits,
    paths: &Paths,
    opened: (bolt::Db, Scan, LogContent),
) -> Result<Booted, Unbootable> {
    let disk: Arc<dyn Disk> = Arc::new(ReclaimingDisk(expendable.clone()));
    // Nothing is written until all checks have passed.
    let (mut db, mut scan, mut log) = opened;
    let (consistent, now) = (scan.consistent(), config.now_ns());
    let Resolved { cluster, corrections, mut gap } =
        Skew { disk: &*disk, paths, scan: &scan, is_forced: config.forces_new_cluster, now }
            .resolve(&mut log)?;
    inspect::check_meta_pages(paths, &db, &scan, &log)?;
    check(demands, paths, &db.root(), &scan, &cluster, &log)?;
    let Some(auth) = scan.take_auth() else {
        return Err(paths.bad_backend("a user or a role is malformed"));
    };
    let v2 = match &mut gap {
        Some(gap) => gap.v2.take(),
        None => Recovery { disk: &*disk, paths, log: &log, records: &cluster, consistent, now }.for_boot()?,
    };
    let forced_entries = if config.forces_new_cluster {
        let forced_entries = force_new_cluster(&mut log, &cluster, scan.consistent().0, config.max_learners);
        let refused = |why| paths.refused(format!("{why}; use --force-new-cluster on another member"));
        Some(forced_entries.map_err(refused)?)
    } else {
        None
    };
    if forced_entries.as_ref().is_some_and(|(_, entries)| !entries.is_empty()) {
        check_is_deliberate(&*disk, paths)?;
    }
    let raft = restore_raft(config, paths, &scan, &cluster, &mut log)?;

    // The last commit may be only in the page cache, and a snapshot may be recorded at its index (contract C2).
    db.settle(cx).await?;
    let watermark = history::watermark_at(&*disk, paths, &log, consistent.0);
    let is_own = db.checksum_rebuild().is_none() && history::has_stamp(&*disk, paths, watermark);
    let is_foreign = !is_own && !log.is_backend_received;
    if is_foreign || config.forces_new_cluster {
        history::doubt_backend(cx, &*disk, paths, &log, (consistent.0, config.now_ms)).await?;
    }
    // An idle member may not commit for long, and a rebuild, a salvage or a received snapshot leaves no watermark.
    db.save_watermark(watermark);
    let rebuilt = checksums::rebuild(cx, &mut db, paths).await?;
    // A new member's first checksums are not worth a log line.
    let rebuilt = rebuilt.filter(|event| consistent.0 > 0 || matches!(event, Event::ChecksumsNotSaved(_)));
    let corrected_members = membership_repair::write(cx, &mut db, corrections).await?;
    snap::remove_temporaries(&*disk, &paths.snap)?;
    received_index::discard(&*disk, &paths.snap);
    crate::SnapshotReceiver::discard_if_in_the_way(&*disk, &paths.snap);
    snap::remove_above(&*disk, &paths.snap, LogIndex(log.snapshot.index))?;
    snap::remove_databases_below(&*disk, &paths.snap, LogIndex(scan.consistent().0 + 1))?;
    let mut wal = log.reopen_wal(cx, &disk, config, paths).await?;
    if let Some(gap) = &gap {
        gap.close(cx, &*disk, paths, &mut wal).await?;
    }
    if let Some((hard_state, entries)) = forced_entries.filter(|(_, entries)| !entries.is_empty()) {
        wal.save(cx, Some(&hard_state), &entries).await?;
    }
    if config.forces_new_cluster {
        record_forcing(cx, &*disk, paths).await?;
    }
    // Any fence that still exists is void, or overridden by `--force-new-cluster`.
    lost_wal::unfence(cx, &*disk, &paths.data).await?;
    let loss = LossRecord::read(&*disk, paths, &log)?.filter(|_| !config.forces_new_cluster);
    if loss.is_none() {
        LossRecord::remove(cx, &*disk, paths).await?;
    }
    // This also purges after a snapshot install. A failure leaves the WAL intact, and the next snapshot tries again.
    let _ = wal.purge(cx, config.retention.wals).await;
    log.repaired = gap.map(|gap| gap.to_string()).or(log.repaired);
    let mut booted = assemble(
        expendable,
        config,
        paths,
        Opened { db, scan, auth, cluster, log, raft, wal, v2, corrected_members },
    )?;
    booted.info.is_backend_foreign = is_foreign && consistent.0 > 0;
    rebuilt.into_iter().for_each(|event| booted.member.record(event));
    loss.into_iter().for_each(|loss| booted.member.recover_from(loss));
    Ok(booted)
}

/// Replaces the backend with the received database of the WAL's newest snapshot, if that file exists and the backend is older.
///
/// This completes every snapshot install, including one that a crash interrupted: the rename is atomic, and each boot checks again. Only
/// the consistent index of the old backend is read, because the leader retains the following entries for a limited time.
async fn finish_install(
    cx: &Cx,
    disk: &Arc<dyn Disk>,
    config: &BootConfig,
    paths: &Paths,
    log: &mut LogContent,
    old: bolt::Root,
) -> Result<Vec<Event>, BootError> {
    let received = paths.snap.join(snap::database_name(LogIndex(log.snapshot.index)));
    let mut events = Vec::new();
    if !disk.exists(&received)? {
        return Ok(events);
    }
    let mut scan = Scan::default();
    if let Some(meta) = old.bucket(Bucket::Meta.name().as_bytes())
        && let Some(index) = meta.get(backend::META_CONSISTENT_INDEX)?
    {
        scan.visit(Bucket::Meta.name().as_bytes(), backend::META_CONSISTENT_INDEX, &index);
    }
    if scan.consistent().0 < log.snapshot.index {
        // The snapshot record may be only in the page cache, and without it the backend would be ahead of the WAL.
        drop(log.reopen_wal(cx, disk, config, paths).await?);
        let (consistent, snapshot) = (scan.consistent(), LogIndex(log.snapshot.index));
        if consistent.0 > 0 && !history::is_continuation(&**disk, paths, log) {
            // After a crash before the next rename, the repair of the missing backend completes the install.
            let path = vfs::Aside::new(&paths.member).keep(cx, &**disk, &paths.db).await?;
            events.push(Event::DatabaseKept { path, consistent });
        }
        cx.rename(&received, &paths.db).await?;
        cx.sync_dir(&paths.snap).await?;
        events.push(Event::SnapshotBackendRecovered { consistent, snapshot });
    }
    Ok(events)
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

pub(crate) fn read_log(disk: &dyn Disk, paths: &Paths) -> Result<LogContent, BootError> {
    read_log_on(vfs::Workers::default(), disk, paths)
}

fn read_log_on(workers: vfs::Workers, disk: &dyn Disk, paths: &Paths) -> Result<LogContent, BootError> {
    read_log_at(disk, paths, wal::newest_snapshot(workers, disk, &paths.wal)?)
}

pub(crate) fn read_log_at(
    disk: &dyn Disk,
    paths: &Paths,
    snapshot: walpb::Snapshot,
) -> Result<LogContent, BootError> {
    let replay = wal::read_only(disk, &paths.wal, &snapshot)?;
    let reading = reopen::Reading::of(&snapshot, &replay);
    let Replay { node, mut hard_state, entries, last_covered, .. } = replay;
    // A sole voter of etcd up to 3.5 writes the first entry of its term before the state with that term, and may die
    // between the two. No peer was told of a vote that is not in the WAL.
    let last_term = entries.last().map_or(0, |entry| entry.term);
    if last_term > hard_state.term {
        hard_state = HardState { term: last_term, vote: 0, ..hard_state };
    }
    Ok(LogContent {
        metadata: node,
        snapshot,
        hard_state,
        entries,
        last_covered,
        last_v2: None,
        last_above: None,
        is_backend_received: false,
        repaired: None,
        reading,
    })
}

/// Creates all ten buckets, and the revision that an auth store starts with.
pub(crate) async fn create_buckets(cx: &Cx, db: &mut bolt::Db, scan: &mut Scan) -> Result<(), BootError> {
    let mut batch = bolt::Batch::default();
    for bucket in Bucket::ALL {
        batch.ensure_bucket(bucket.name().as_bytes());
    }
    let revision = Bytes::from_static(&FIRST_AUTH_REVISION);
    batch.put(Bucket::Auth.name().as_bytes(), Bytes::from_static(backend::AUTH_REVISION), revision);
    db.commit(cx, batch).await?;
    scan.visit(Bucket::Auth.name().as_bytes(), backend::AUTH_REVISION, &FIRST_AUTH_REVISION);
    Ok(())
}

/// The IDs of a new member, and the members that its bootstrap entries add.
pub(crate) struct Identity {
    pub member: MemberId,
    pub cluster: ClusterId,
    /// The members of the initial cluster, sorted by ID; empty if the member joins an existing cluster.
    pub founders: Vec<membership::Member>,
}

impl Identity {
    fn of_new_member(config: &BootConfig) -> Result<Self, BootError> {
        if let Some(Joining { cluster, member }) = config.joining {
            return Ok(Self { member, cluster, founders: Vec::new() });
        }
        Self::of_founder(&config.name, &config.initial_cluster, &config.token)
    }

    /// The identity of the member `name` of a cluster that begins with these members and their peer URLs.
    pub(crate) fn of_founder(
        name: &str,
        initial_cluster: &[(String, Vec<String>)],
        token: &str,
    ) -> Result<Self, BootError> {
        let mut founders: Vec<membership::Member> = initial_cluster
            .iter()
            .map(|(name, peer_urls)| membership::Member {
                id: membership::member_id(peer_urls, token, None),
                peer_urls: peer_urls.clone(),
                is_learner: false,
                name: name.clone(),
                client_urls: Vec::new(),
            })
            .collect();
        founders.sort_by_key(|member| member.id);
        let Some(own) = founders.iter().find(|member| member.name == name) else {
            let text = format!("couldn't find local name {name:?} in the initial cluster configuration");
            return Err(BootError::Config(text));
        };
        let ids: Vec<MemberId> = founders.iter().map(|member| member.id).collect();
        Ok(Self { member: own.id, cluster: membership::cluster_id(&ids), founders })
    }

    /// Returns the hard state and the configuration changes that add the founders.
    pub(crate) fn bootstrap(&self) -> (HardState, Vec<Entry>) {
        if self.founders.is_empty() {
            return Default::default();
        }
        let peer =
            |member: &membership::Member| raft::Peer { id: member.id, context: member.to_json().into() };
        raft::bootstrap(&self.founders.iter().map(peer).collect::<Vec<_>>())
    }
}

pub(crate) fn load_cluster(paths: &Paths, scan: &Scan) -> Result<Cluster, Unbootable> {
    scan.load_cluster().map_err(|error| paths.bad_backend(error))
}

/// Restores Raft from the WAL, with the backend's consistent index as the applied index.
fn restore_raft(
    config: &BootConfig,
    paths: &Paths,
    scan: &Scan,
    cluster: &Cluster,
    log: &mut LogContent,
) -> Result<raft::Raft, Unbootable> {
    let own = log.own();
    let applied = scan.consistent();
    find_unreadable(log, applied, cluster.version());
    log.hard_state.commit = log.hard_state.commit.max(applied.0);
    let restored = raft::Restored {
        hard_state: log.hard_state,
        conf_state: cluster.conf_state(),
        snapshot: (Term(log.snapshot.term), LogIndex(log.snapshot.index)),
        entries: log.entries.clone(),
        applied,
    };
    let raft_config = raft::Config {
        election_ticks: config.timing.election_ticks,
        has_pre_vote: config.timing.has_pre_vote,
        uncommitted_bytes_max: UNAPPLIED_BYTES_MAX,
        // A follower with a slow disk acknowledges late, and serves its clients from what is in flight. Go queues 4,096.
        inflight: raft::InflightLimits { messages: 4000, bytes: 64 << 20 },
        // Members that start together need different election timeouts, to avoid split votes.
        seed: own.0 ^ config.now_ms.rotate_left(32),
        ..raft::Config::new(own)
    };
    raft::Raft::new(raft_config, restored).map_err(|error| match error {
        raft::Error::BrokenLog(_) => {
            paths.inconsistent(format!("{error}; {REMEDY}")).showing(Directory::WalLost)
        }
        _ => paths.inconsistent(error.to_string()).into(),
    })
}

/// Finds the entries that releases of the cluster's `version` may not read; see [`Applier::last_unreadable`].
fn find_unreadable(log: &mut LogContent, applied: LogIndex, version: Option<Version>) {
    let is_above = |set: &str| set.parse::<Version>().is_ok_and(|set| Some(set) > version);
    for entry in &log.entries {
        match apply::decode_payload(entry) {
            Ok(Payload::V2(_)) => log.last_v2 = Some(LogIndex(entry.index)),
            Ok(Payload::Request(request))
                if entry.index <= applied.0
                    && request.cluster_version_set.as_ref().is_some_and(|set| is_above(&set.ver)) =>
            {
                log.last_above = Some(LogIndex(entry.index));
            }
            _ => {}
        }
    }
}

fn assemble(
    expendable: Arc<Expendable>,
    config: &BootConfig,
    paths: &Paths,
    opened: Opened,
) -> Result<Booted, Unbootable> {
    let Opened { db, scan, auth, cluster, log, raft, wal, v2, corrected_members } = opened;
    let own = log.own();
    let index = scan.consistent();
    let Some(term) = log.term(index) else {
        return Err(paths
            .inconsistent(format!(
                "backend consistent index {index} is not in the WAL; check --wal-dir, or {REMEDY}"
            ))
            .showing(Directory::WalLost));
    };
    let (cluster_version, interrupted) = (cluster.version(), scan.interrupted_compaction());
    let state = scan.into_state(auth, cluster, term, &db);
    let restored = apply::Restored { last_v2: log.last_v2, last_above: log.last_above, ..state };
    let revision = restored.store.revision();
    let last = raft.status().last;
    let options = config.apply_options(own, (last, raft.term_of(last).unwrap_or_default()));
    let settings = config.settings(own);
    let last_snapshot = LogIndex(log.snapshot.index);
    let (mut applier, drops_v2_keys) = (Applier::new(options, restored), v2.is_none());
    applier.leave_unmarked_to_driver();
    applier.note_applied_before(&log.entries);
    applier.restore_v2(v2.unwrap_or_default(), config.now_ns());
    let mut stage = ApplyStage::new(
        applier,
        settings.clone(),
        last_snapshot,
        Lessor::new(config.policy.checkpoints_leases),
    );
    stage.drops_v2_keys = drops_v2_keys;
    stage.wal_budget = WalBudget::new(config.segment_size_bytes, config.retention.wals);
    for entry in log.entries.iter().take_while(|entry| entry.index <= index.0) {
        stage.wal_budget.applied(entry);
    }
    let log_stage = LogStage::new(expendable, paths.snap.clone(), config.retention, wal, &log.snapshot);
    let disk = log_stage.disk.clone();
    stage.growth = Some(Growth::new(disk.clone(), paths.snap.clone(), config.segment_size_bytes));
    stage.catches_up_to(LogIndex(log.hard_state.commit));
    let orphaned_alarms = OrphanedAlarms::at_boot(log.snapshot.term, &log.entries, stage.applier().alarms());
    if let Some(compacted) = interrupted {
        // This repeats the compaction of the key index too, which is idempotent.
        stage.resume_compaction(compacted);
    }
    let history = history::restore(&disk, paths, &log, &mut stage, config.now_ms)?;
    let info = BootInfo {
        member: own,
        cluster: ClusterId(log.metadata.cluster_id),
        is_restart: true,
        revision,
        consistent_index: index,
        commit: LogIndex(log.hard_state.commit),
        cluster_version,
        repaired: log.repaired,
        corrected_members,
        is_backend_foreign: false,
    };
    let ids = RequestIds::new(own, config.now_ms);
    Ok(Booted {
        member: Member::new(settings, ids, raft, log_stage, stage, orphaned_alarms, history),
        writer: Writer::new(disk, db),
        info,
    })
}

/// The revision of a new auth store.
const FIRST_AUTH_REVISION: [u8; 8] = 1u64.to_be_bytes();
