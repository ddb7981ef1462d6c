//! Joins what boot has opened into a member.

use super::log_content::LogContent;
use super::{BootInfo, Booted, history};
use crate::config::{BootConfig, Links};
use crate::error::BootError;
use crate::member::applying::apply_stage::ApplyStage;
use crate::member::applying::growth::Growth;
use crate::member::durability::log::LogStage;
use crate::member::durability::reclaiming_disk::Expendable;
use crate::member::durability::wal_budget::WalBudget;
use crate::member::internal::alarms::OrphanedAlarms;
use crate::member::{Node, Stages};
use crate::recovery::database::restore::Scan;
use crate::recovery::paths::Paths;
use crate::recovery::wal_loss::lost_wal::REMEDY;
use apply::Applier;
use backend::Writer;
use membership::Cluster;
use std::sync::Arc;
use types::{ClusterId, LogIndex};
use wal::Wal;

/// Everything that boot has opened.
pub(super) struct Opened {
    pub db: bolt::Db,
    pub scan: Scan,
    pub auth: apply::auth::Auth,
    pub cluster: Cluster,
    pub log: LogContent,
    pub raft: raft::Raft,
    pub wal: Wal,
    /// The v2 store; `None` if it is unreadable.
    pub v2: Option<v2api::v2store::Store>,
    pub corrected_members: Vec<String>,
}

pub(super) fn assemble(
    expendable: Arc<Expendable>,
    config: &BootConfig,
    links: &Links,
    paths: &Paths,
    opened: Opened,
) -> Result<Booted, BootError> {
    let Opened { db, scan, auth, cluster, log, raft, wal, v2, corrected_members } = opened;
    let own = log.own();
    let index = scan.consistent();
    let Some(term) = log.term(index) else {
        let reason =
            format!("backend consistent index {index} is not in the WAL; check --wal-dir, or {REMEDY}");
        return Err(paths.short_wal(reason));
    };
    let (cluster_version, interrupted) = (cluster.version(), scan.interrupted_compaction());
    let state = scan.into_state(auth, cluster, term, &db);
    let restored = apply::Restored { last_v2: log.last_v2, last_above: log.last_above, ..state };
    let revision = restored.store.revision();
    let last = raft.status().last;
    let options = config.apply_options(own, (last, raft.term_of(last).unwrap_or_default()));
    let last_snapshot = LogIndex(log.snapshot.index);
    let (mut applier, drops_v2_keys) = (Applier::new(options, restored), v2.is_none());
    applier.leave_unmarked_to_driver();
    applier.note_applied_before(&log.entries);
    applier.limit_v2_history(config.limits.bytes_hard);
    applier.restore_v2(v2.unwrap_or_default(), config.wall_ns());
    let mut stage = ApplyStage::new(applier, config.clone(), own, last_snapshot);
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
    let stages = Stages { raft, log: log_stage, apply: stage, orphaned_alarms, history };
    Ok(Booted { member: Node::new(config, links, own, stages), writer: Writer::new(disk, db), info })
}
