//! `etcdutl salvage --from-wal`: replaces an unusable database with the state of the WAL, although that may lack writes.

use crate::error::BootError;
use crate::offline::offline_check::Progress;
use crate::recovery::boot::log_content::{LogContent, read_log};
use crate::recovery::database::verify_database::verify_and_scan;
use crate::recovery::database::{checksums, index_file};
use crate::recovery::paths::{Paths, make_dirs};
use crate::recovery::repair::{members_of, rebuild};
use crate::recovery::wal_loss::lost_wal::{self, Fence, Finding};
use crate::recovery::wal_loss::{foreign_wal, short_wal};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use types::{LogIndex, Term};
use vfs::{Aside, Cx, Disk, ErrorKind};
use wal::Wal;

/// The member's settings that change what its entries do.
#[derive(Clone, Copy, Debug)]
pub struct MemberSettings {
    /// Its `--max-learners`.
    pub max_learners: usize,
    /// The shortest lease that it grants, in seconds.
    pub min_lease_ttl: i64,
}

/// A WAL that can replace the database of its member.
pub struct FromWal {
    /// Why the database is unusable.
    pub cause: String,
    /// Why the WAL may lack writes; `None` if it is known to reach the database.
    pub doubt: Option<String>,
    /// The last entry in the WAL.
    pub last_index: LogIndex,
    /// Whether the WAL names other members. The member must not vote among them, so it then starts only as a new cluster.
    pub has_peers: bool,
    paths: Paths,
    log: LogContent,
}

impl FromWal {
    /// Examines the directory of a stopped member, and changes nothing. `None` if its database is usable.
    ///
    /// # Errors
    /// The WAL is unusable, or does not begin with the cluster's first entry.
    pub fn examine(
        disk: &dyn Disk,
        data_dir: &Path,
        wal_dir: Option<&Path>,
        progress: Progress<'_>,
    ) -> Result<Option<Self>, BootError> {
        let paths = Paths::new(data_dir, wal_dir);
        if !wal::exists(disk, &paths.wal)? {
            return Err(paths.refused(format!("there is no WAL in {}; check --wal-dir", paths.wal.display())));
        }
        let log = read_log(disk, &paths)?;
        let cause =
            match verify_and_scan(disk, &paths.db, &mut |done, total| progress("verifying", done, total)) {
                Ok((_, scan)) if scan.consistent().0 >= log.snapshot.index => return Ok(None),
                Ok(_) => format!("{} is older than the WAL's snapshot", paths.db.display()),
                Err(bolt::Error::Disk(error))
                    if error.operation == "open" && error.kind != ErrorKind::NotFound =>
                {
                    return Err(error.into());
                }
                Err(error) => error.to_string(),
            };
        foreign_wal::check_without_backend(disk, &paths, &log)?;
        if rebuild::history(disk, &paths, &log.snapshot)?.is_none() {
            return Err(paths.refused(
                "its WAL does not hold the whole history, because segments were purged, or the member was restored or has \
                 received a snapshot; move the data directory away, keep it, and restore a backup with etcdutl snapshot restore",
            ));
        }
        let (doubt, last_index) = (short_wal::doubt(disk, &paths, &log), LogIndex(log.last_index()));
        let has_peers = !members_of(&log).into_iter().eq([log.own().0]);
        Ok(Some(Self { cause, doubt, last_index, has_peers, paths, log }))
    }

    /// Durably replaces the database, and returns the files that were set aside.
    ///
    /// # Errors
    /// The disk fails or is full, or the member runs. The salvage can be repeated then.
    pub async fn run(
        self,
        cx: &Cx,
        disk: &Arc<dyn Disk>,
        MemberSettings { max_learners, min_lease_ttl }: MemberSettings,
    ) -> Result<Vec<PathBuf>, BootError> {
        let Self { paths, log, has_peers, .. } = self;
        // The member reserves the rest of the segment when it starts.
        let no_reserve = wal::Options { segment_size_bytes: 0 };
        let (_locked, replay) =
            Wal::reopen(cx, disk, &paths.member, &paths.wal, &log.snapshot, no_reserve).await?;
        paths.sync_dirs(cx, &make_dirs(&**disk, &paths.snap)?).await?;
        let options = apply::Options {
            own: log.own(),
            quota: apply::Quota::from_flag(-1),
            min_lease_ttl,
            max_learners,
            log_end: (LogIndex(log.snapshot.index), Term(log.snapshot.term)),
        };
        if has_peers {
            let finding = Finding { is_salvaged: true, ..Finding::default() };
            lost_wal::fence_for(cx, &**disk, &paths.data, &Fence::default(), &finding).await?;
        }
        let rebuilt =
            rebuild::run(cx, disk, &paths, &log, (crate::offline::replay::config(), options), true).await?;
        index_file::forget(&**disk, &paths);
        // Boot would delete the `.snap` files that the WAL does not reach.
        let later = paths.snapshots(&**disk)?.into_iter().filter(|name| name.index.0 > log.snapshot.index);
        let mut old: Vec<_> = later.map(|name| paths.snap.join(name.to_string())).collect();
        old.extend([checksums::path(&paths), paths.db.clone()]);
        let (mut aside, mut kept) =
            (Aside::new(&paths.member), Vec::from_iter(replay.torn.and_then(|it| it.copy)));
        for path in old {
            if disk.exists(&path)? {
                kept.push(aside.keep(cx, &**disk, &path).await?);
            }
        }
        cx.rename(&rebuilt, &paths.db).await?;
        cx.sync_dir(&paths.snap).await?;
        Ok(kept)
    }
}
