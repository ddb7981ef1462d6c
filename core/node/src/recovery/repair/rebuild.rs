//! Rebuilds the backend from a WAL that still holds every entry since the bootstrap.

use crate::member::applying::apply_stage::ApplyStage;
use crate::member::io::Settings;
use crate::recovery::boot::{BootConfig, BootError, LogContent, create_buckets};
use crate::recovery::database::restore::Scan;
use crate::recovery::paths::Paths;
use apply::Applier;
use backend::{Writer, WriterStep};
use lease::Lessor;
use proto::raftpb::{ConfState, Entry, EntryType};
use proto::walpb;
use std::path::Path;
use std::sync::Arc;
use types::{LogIndex, Term};
use vfs::{Cx, Disk, Effect};

/// The entries up to `snapshot`, if applying them to an empty backend gives its state.
pub(super) fn history(
    disk: &dyn Disk,
    paths: &Paths,
    snapshot: &walpb::Snapshot,
) -> Result<Option<Vec<Entry>>, BootError> {
    let mut entries = match wal::read_only(disk, &paths.wal, &walpb::Snapshot::default()) {
        Ok(replay) => replay.entries,
        Err(wal::Error::Disk(error)) => return Err(error.into()),
        // Purged segments, or the gap that a received snapshot leaves.
        Err(_) => return Ok(None),
    };
    // A restore writes a snapshot in term 1, whose data is in no entry. Go's backup drops the configuration changes.
    let is_in_wal = |record: &walpb::Snapshot| {
        let entry = record.index.checked_sub(1).map(|position| entries.get(position as usize));
        entry.is_none_or(|entry| record.term > 1 && entry.is_some_and(|entry| entry.term == record.term))
    };
    let is_complete = wal::valid_snapshots(disk, &paths.wal)?.iter().all(is_in_wal)
        && entries.first().is_none_or(|first| first.r#type() == EntryType::EntryConfChange);
    entries.retain(|entry| entry.index <= snapshot.index);
    Ok(is_complete.then_some(entries))
}

/// Writes the backend as of the WAL's newest snapshot to `path`, durably. Boot replays the rest.
pub(super) async fn run(
    cx: &Cx,
    disk: &Arc<dyn Disk>,
    config: &BootConfig,
    paths: &Paths,
    log: &LogContent,
    path: &Path,
) -> Result<(), BootError> {
    let failed =
        |reason: String| paths.inconsistent(format!("cannot rebuild the backend from the WAL: {reason}"));
    let entries = history(&**disk, paths, &log.snapshot)?.ok_or_else(|| failed("it has changed".into()))?;
    let (mut db, mut scan) =
        (bolt::Db::create(cx, disk, path, bolt::Options::default()).await?, Scan::default());
    create_buckets(cx, &mut db, &mut scan).await?;
    let auth = scan.take_auth().expect("an empty auth store is valid");
    let restored = scan.into_state(auth, membership::Cluster::default(), Term(0), &db);
    let end = (LogIndex(log.snapshot.index), Term(log.snapshot.term));
    let applier = Applier::new(config.apply_options(log.own(), end), restored);
    let settings = Settings { snapshot_count: u64::MAX, ..config.settings(log.own()) };
    let mut stage =
        ApplyStage::new(applier, settings, LogIndex(0), Lessor::new(config.policy.checkpoints_leases));
    let mut writer = Writer::new(disk.clone(), db);
    stage.take(entries);
    while stage.has_entries() || stage.has_maintenance() {
        // The release marker of an entry may follow the snapshot.
        if !stage.prepare_next(&[])
            && !stage.prepare_next(&wal::read_only(&**disk, &paths.wal, &log.snapshot)?.entries)
        {
            stage.applier_mut().end_marker_search();
        }
        stage.run(0).map_err(|error| failed(error.to_string()))?;
        while stage.step_compaction(0) {}
        stage.cut_rest();
        stage.take_tasks(end.0).into_iter().for_each(|task| writer.submit(task));
        drain(cx, &mut writer, &mut stage).await.map_err(|error| match error {
            backend::Error::Bolt(error @ bolt::Error::Disk(_)) => error.into(),
            error => failed(error.to_string()),
        })?;
    }
    let has_peers = !config.forces_new_cluster && stage.applier().cluster().members().len() > 1;
    if let Some(index) = stage.applier().first_unmarked().filter(|_| has_peers) {
        return Err(failed(format!(
            "the effect of entry {index} depends on the etcd release that applied it; move the data directory away and keep \
             it, then replace this member if its peers have the data, or restore a backup"
        )));
    }
    let sorted = |mut state: ConfState| {
        state.voters.sort_unstable();
        state.learners.sort_unstable();
        (state.voters, state.learners)
    };
    if log
        .snapshot
        .conf_state
        .clone()
        .filter(|_| log.snapshot.index > 0)
        .is_some_and(|recorded| sorted(recorded) != sorted(stage.applier().cluster().conf_state()))
    {
        return Err(failed("it gives other members than its snapshot has; restart with the --max-learners that they were added under".into()));
    }
    Ok(())
}

async fn drain(cx: &Cx, writer: &mut Writer, stage: &mut ApplyStage) -> Result<(), backend::Error> {
    let mut result = Ok(());
    loop {
        result = match writer.step(result) {
            WriterStep::Perform(Effect::SyncData(file)) => cx.sync_data(&file).await,
            WriterStep::Perform(Effect::SyncDir(dir)) => cx.sync_dir(&dir).await,
            WriterStep::Perform(Effect::Rename { from, to }) => cx.rename(&from, &to).await,
            WriterStep::Perform(Effect::Lock(file, kind)) => cx.lock(&file, kind).await,
            WriterStep::Event(event) => {
                stage.backend_event(event);
                Ok(())
            }
            WriterStep::Pause => Ok(()),
            WriterStep::Idle => return Ok(()),
            WriterStep::Failed(error) => return Err(error),
        };
    }
}
