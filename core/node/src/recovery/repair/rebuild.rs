//! Rebuilds the backend from a WAL that still holds every entry since the bootstrap.

use crate::config::BootConfig;
use crate::error::BootError;
use crate::member::applying::apply_stage::ApplyStage;
use crate::recovery::boot::create::create_buckets;
use crate::recovery::boot::log_content::LogContent;
use crate::recovery::database::remains::Remains;
use crate::recovery::database::restore::Scan;
use crate::recovery::paths::Paths;
use apply::Applier;
use backend::{Bucket, Writer, WriterStep};
use proto::raftpb::{ConfState, Entry, EntryType};
use proto::walpb;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stdx::Instant;
use types::{LogIndex, Term};
use vfs::{Cx, Disk, Effect};

/// Why a rebuild could lose data of the old backend, of which `remains` are left.
pub(super) fn obstacle(
    disk: &dyn Disk,
    paths: &Paths,
    log: &LogContent,
    remains: Option<&mut Remains<'_>>,
) -> Result<Option<&'static str>, BootError> {
    let Some(entries) = history(disk, paths, &log.snapshot)? else {
        return Ok(Some("its WAL does not hold the whole history"));
    };
    let Some(remains) = remains else { return Ok(None) };
    remains.diagnose();
    let (written, mut is_foreign) = (apply::Written::by(entries.iter().chain(&log.entries)), false);
    let visit = &mut |record: &[u8]| is_foreign |= written.lacks(record);
    let is_read =
        remains.diagnosis.visit_values(&*remains.file, Bucket::Key.name().as_bytes(), visit).is_ok();
    Ok(if is_foreign {
        Some("the database has key-values that are not in the WAL, as if it was copied in")
    } else {
        (!is_read || remains.applied().is_none())
            .then_some("too little of the database is readable to compare it with the WAL")
    })
}

/// The entries up to `snapshot`, if applying them to an empty backend gives its state.
pub(crate) fn history(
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

/// Durably writes the backend as of the WAL's newest snapshot, and returns its path. It is named like a received one, so that a boot
/// after a crash installs it. `is_forced` if the member leaves its peers.
pub(crate) async fn run(
    cx: &Cx,
    disk: &Arc<dyn Disk>,
    paths: &Paths,
    log: &LogContent,
    flags: (BootConfig, apply::Options),
    is_forced: bool,
) -> Result<PathBuf, BootError> {
    let [temporary, path] = ["db.tmp".into(), wal::snap::database_name(LogIndex(log.snapshot.index))]
        .map(|name| paths.snap.join(name));
    let written = async {
        write(cx, disk, paths, log, flags, is_forced, &temporary).await?;
        cx.rename(&temporary, &path).await?;
        Ok(cx.sync_dir(&paths.snap).await?)
    };
    // The first error is the one to report.
    written.await.inspect_err(|_| drop(disk.remove_file(&temporary))).map(|()| path)
}

async fn write(
    cx: &Cx,
    disk: &Arc<dyn Disk>,
    paths: &Paths,
    log: &LogContent,
    (config, options): (BootConfig, apply::Options),
    is_forced: bool,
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
    let config = BootConfig { snapshot_count: u64::MAX, ..config };
    let mut stage = ApplyStage::new(Applier::new(options, restored), config, log.own(), LogIndex(0));
    let mut writer = Writer::new(disk.clone(), db);
    stage.take(entries);
    while stage.has_entries() || stage.has_maintenance() {
        // The release marker of an entry may follow the snapshot.
        if !stage.prepare_next(&[])
            && !stage.prepare_next(&wal::read_only(&**disk, &paths.wal, &log.snapshot)?.entries)
        {
            stage.applier_mut().end_marker_search();
        }
        stage.run(Instant::ZERO).map_err(|error| failed(error.to_string()))?;
        while stage.step_compaction(Instant::ZERO) {}
        stage.cut_rest();
        stage.take_tasks(LogIndex(log.snapshot.index)).into_iter().for_each(|task| writer.submit(task));
        drain(cx, &mut writer, &mut stage).await.map_err(|error| match error {
            backend::Error::Bolt(error @ bolt::Error::Disk(_)) => error.into(),
            error => failed(error.to_string()),
        })?;
    }
    let has_peers = !is_forced && stage.applier().cluster().members().len() > 1;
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
        return Err(failed(
            "it gives other members than its snapshot has; use the --max-learners that they were added under"
                .into(),
        ));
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
