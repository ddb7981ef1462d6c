//! Checks an initialized data directory, and only then brings its files into order.

use super::assemble::{Opened, assemble};
use super::log_content::{LogContent, find_unreadable};
use super::{Booted, history, inspect, membership_repair};
use crate::config::{BootConfig, Links};
use crate::error::BootError;
use crate::event::Event;
use crate::member::UNAPPLIED_BYTES_MAX;
use crate::member::durability::received_index;
use crate::member::durability::reclaiming_disk::{Expendable, ReclaimingDisk};
use crate::recovery::boot::force_new_cluster::{check_is_deliberate, force_new_cluster, record_forcing};
use crate::recovery::boot::inspect::{BootLimits, check};
use crate::recovery::boot::v2_recovery::V2Replay;
use crate::recovery::database::checksums;
use crate::recovery::database::restore::Scan;
use crate::recovery::paths::Paths;
use crate::recovery::wal_loss::loss_record::LossRecord;
use crate::recovery::wal_loss::lost_wal::{self, REMEDY};
use crate::recovery::wal_loss::skew::{Resolved, Skew};
use backend::Bucket;
use membership::Cluster;
use std::sync::Arc;
use types::{LogIndex, Term};
use vfs::{Cx, Disk};
use wal::snap;

pub(super) async fn restart(
    cx: &Cx,
    expendable: Arc<Expendable>,
    config: &BootConfig,
    links: &Links,
    demands: &BootLimits,
    paths: &Paths,
    opened: (bolt::Db, Scan, LogContent),
) -> Result<Booted, BootError> {
    let disk: Arc<dyn Disk> = Arc::new(ReclaimingDisk(expendable.clone()));
    // Nothing is written until all checks have passed.
    let (mut db, mut scan, mut log) = opened;
    let (consistent, now) = (scan.consistent(), config.wall_ns());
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
        None => V2Replay { disk: &*disk, paths, log: &log, records: &cluster, consistent, now }.for_boot()?,
    };
    let forced_entries = if config.forces_new_cluster {
        Some(force_new_cluster(paths, &mut log, &cluster, scan.consistent().0, config.max_learners)?)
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
        links,
        paths,
        Opened { db, scan, auth, cluster, log, raft, wal, v2, corrected_members },
    )?;
    booted.info.is_backend_foreign = is_foreign && consistent.0 > 0;
    if let Some(event) = rebuilt {
        booted.member.record(event);
    }
    if let Some(loss) = loss {
        booted.member.recover_from(loss);
    }
    Ok(booted)
}

/// Replaces the backend with the received database of the WAL's newest snapshot, if that file exists and the backend is older.
///
/// This completes every snapshot install, including one that a crash interrupted: the rename is atomic, and each boot checks again. Only
/// the consistent index of the old backend is read, because the leader retains the following entries for a limited time.
pub(super) async fn finish_install(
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

/// Restores Raft from the WAL, with the backend's consistent index as the applied index.
fn restore_raft(
    config: &BootConfig,
    paths: &Paths,
    scan: &Scan,
    cluster: &Cluster,
    log: &mut LogContent,
) -> Result<raft::Raft, BootError> {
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
        raft::Error::BrokenLog(_) => paths.short_wal(format!("{error}; {REMEDY}")),
        _ => paths.inconsistent(error.to_string()),
    })
}
