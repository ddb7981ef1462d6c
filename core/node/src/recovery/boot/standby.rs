//! The data directory of a standby. It starts empty, and each base is installed like a snapshot from a leader.

use crate::config::BootConfig;
use crate::error::BootError;
use crate::io::View;
use crate::member::durability::log::record_of;
use crate::member::integrity::history::snapshot::checkpoint_of;
use crate::recovery::boot::log_content::read_log;
use crate::recovery::database::foreign_database::{membership_changes, open};
use crate::recovery::paths::Paths;
use crate::standby::{Position, Record, Standby};
use backend::{Bucket, META_CONSISTENT_INDEX, META_TERM};
use bytes::Bytes;
use proto::raftpb::{HardState, Snapshot, SnapshotMetadata};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use types::{LogIndex, MemberId};
use vfs::{Cx, Disk};
use wal::snap;

/// How far the index of a base is ahead of both Raft logs. The standby's log grows while the base is prepared. A simple token of the
/// primary contains a Raft index, which must not look like a login that is not applied yet.
const INDEX_GAP: u64 = 1 << 20;

/// A database that is ready to replace the state of a standby.
#[derive(Debug)]
pub struct Base {
    path: PathBuf,
    snapshot: Snapshot,
}

/// The standby's state that is needed to prepare a base. It is copied, because a view would pin pages while the base is read.
#[derive(Clone, Debug)]
pub struct Own {
    members: Vec<membership::Member>,
    commit: LogIndex,
    term: u64,
}

impl Own {
    /// Copies it from the standby's `view`.
    pub fn of(view: &View) -> Self {
        Self {
            members: view.state.cluster.members().cloned().collect(),
            commit: view.commit,
            term: view.term.0,
        }
    }
}

/// Converts the primary's database at `path`, which must be at position `at`, into a base for this standby.
///
/// # Errors
/// [`crate::ReplayError`].
pub async fn prepare_base(
    cx: &Cx,
    disk: Arc<dyn Disk>,
    path: &Path,
    at: Position,
    Own { members, commit, term }: Own,
) -> Result<Base, crate::ReplayError> {
    let invalid = |reason: String| crate::ReplayError::Invalid(reason);
    let failed = |error| match error {
        bolt::Error::Disk(error) => crate::ReplayError::Disk(error.to_string()),
        other => invalid(other.to_string()),
    };
    let (mut db, mut scan) = open(cx, &disk, path).await.map_err(failed)?;
    crate::recovery::database::verify_database::check_buckets(&db.root(), &Bucket::ALL)
        .map_err(|it| invalid(it.to_string()))?;
    scan.bad.take().map_or(Ok(()), |reason| Err(invalid(reason)))?;
    scan.take_auth().ok_or_else(|| invalid("a user or a role is malformed".into()))?;
    if (scan.consistent().0, scan.latest_revision()) != (at.index, at.revision) {
        return Err(invalid("it holds another state than its name says".into()));
    }
    let (mut batch, cluster) = membership_changes(&scan, &members).map_err(|it| invalid(it.to_string()))?;
    if let Some(version) = cluster.version().filter(|it| it.level() > types::ETCD_VERSION.level()) {
        return Err(invalid(format!("its cluster version is {version}; upgrade the standby")));
    }
    let index = commit.0.max(at.index).checked_add(INDEX_GAP).filter(|index| *index < 1 << 62);
    let index = index.ok_or_else(|| invalid("its consistent index is impossible".into()))?;
    let meta = Bucket::Meta.name().as_bytes();
    let number = |value: u64| Bytes::copy_from_slice(&value.to_be_bytes());
    batch.put(meta, Bytes::from_static(META_CONSISTENT_INDEX), number(index));
    batch.put(meta, Bytes::from_static(META_TERM), number(term));
    let conf_state = cluster.conf_state();
    batch.put(
        meta,
        Bytes::from_static(backend::META_CONF_STATE),
        membership::conf_state_to_json(&conf_state).into(),
    );
    let [own] = &members[..] else { return Err(invalid("the standby was promoted meanwhile".into())) };
    let mut record = Record::new(own.id, LogIndex(index), Some(at));
    record.inherit(scan.meta.get(Record::KEY).map(AsRef::as_ref));
    batch.put(meta, Bytes::from_static(Record::KEY), record.to_bytes());
    db.commit(cx, batch).await.map_err(failed)?;
    let metadata = SnapshotMetadata { conf_state, index, term };
    let snapshot = Snapshot { data: Some(membership::v2_snapshot(&cluster).into()), metadata };
    Ok(Base { path: path.to_owned(), snapshot })
}

impl Base {
    /// Records the base as a snapshot. After a crash, boot completes the install if the WAL has the record, and otherwise keeps the old
    /// state.
    pub(crate) async fn install(
        self,
        cx: &Cx,
        disk: &Arc<dyn Disk>,
        config: &BootConfig,
    ) -> Result<(), BootError> {
        let paths = Paths::new(&config.data_dir, config.wal_dir.as_deref());
        let (mut log, SnapshotMetadata { index, term, .. }) =
            (read_log(&**disk, &paths)?, &self.snapshot.metadata);
        if *index <= log.last_index() || *term < log.hard_state.term {
            return Err(paths
                .inconsistent("its Raft log has overtaken a new base; start the standby again".to_owned()));
        }
        let mut wal = log.reopen_wal(cx, disk, config, &paths).await?;
        cx.rename(&self.path, &paths.snap.join(snap::database_name(LogIndex(*index)))).await?;
        cx.sync_dir(&paths.snap).await?;
        snap::save(cx, &**disk, &paths.snap, &self.snapshot).await?;
        // The follower has checked the base against the standby's position.
        let sent = checkpoint_of(&self.snapshot, None, config.now_ms);
        super::history::accept_snapshot(cx, &**disk, &paths, &log, sent).await?;
        let state = HardState { commit: *index, ..log.hard_state };
        Ok(wal.save_snapshot(cx, Some(&state), &record_of(&self.snapshot)).await?)
    }
}

/// The settings of a new standby, whose IDs must differ from those of the primary and of every earlier standby.
pub(crate) fn founding(config: &BootConfig, standby: &Standby) -> Result<BootConfig, BootError> {
    if config.initial_cluster.len() != 1 || config.joining.is_some() {
        return Err(BootError::Config(
            "a standby is a cluster of one member: name only itself in --initial-cluster, and add members after its \
             promotion, without --standby-url"
                .into(),
        ));
    }
    Ok(BootConfig { token: format!("{}-standby-{:x}", config.token, standby.nonce), ..config.clone() })
}

/// Returns the batch that marks a new database as a standby's.
pub(crate) fn first_record(own: MemberId) -> bolt::Batch {
    let (mut batch, record) = (bolt::Batch::new(), Record::new(own, LogIndex(0), None));
    batch.put(Bucket::Meta.name().as_bytes(), Bytes::from_static(Record::KEY), record.to_bytes());
    batch
}

/// Rejects a directory whose `record` does not match `--standby-url`: the member would wrongly accept or reject writes.
pub(crate) fn check(
    paths: &Paths,
    record: Option<&Record>,
    flags: Option<&Standby>,
) -> Result<(), BootError> {
    let reason = match (record.map(|record| record.promotion), flags) {
        (Some(None), None) => {
            "it is that of a standby; start it with --standby-url, and run etcdctl standby promote to make it a cluster"
        }
        (None, Some(_)) => {
            "it is that of an ordinary member, and --standby-url is set. To serve its data, remove the flag. To start a new \
             standby, move the directory away and keep it"
        }
        (Some(Some(promotion)), Some(flags)) if promotion.source != flags.source => {
            "it was promoted from a standby of another --standby-url. To serve its data, remove the flag. To start a new \
             standby, move the directory away and keep it"
        }
        _ => return Ok(()),
    };
    Err(paths.refused(reason.to_owned()))
}
