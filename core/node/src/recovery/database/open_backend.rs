//! Opens the backend for writing: from the index file if that fits, otherwise by reading every page (contract C22).

use crate::config::BootConfig;
use crate::error::BootError;
use crate::event::Event;
use crate::recovery::database::restore::Scan;
use crate::recovery::database::{checksums, index_file};
use crate::recovery::paths::Paths;
use std::sync::Arc;
use vfs::{Cx, Disk};

/// Like [`open_backend`], but uses the index file if possible. The event reports whether an existing index file was used.
pub(crate) async fn open_indexed(
    cx: &Cx,
    disk: &Arc<dyn Disk>,
    config: &BootConfig,
    paths: &Paths,
) -> Result<(bolt::Db, Scan, Option<Event>), BootError> {
    let index = index_file::path(paths);
    let has_index = disk.exists(&index).unwrap_or(false);
    if has_index {
        let mut scan = new_scan(cx, config);
        let checksums = checksums::path(paths);
        let options = bolt::Options::default().with_index(&checksums, &index);
        let db = bolt::Db::open(cx, disk, &paths.db, options, &mut scan).await.ok();
        if let Some(db) = db.filter(|_| scan.bad.is_none()) {
            let event = db.index_use().map(Event::IndexFileUsed);
            return Ok((db, scan, event));
        }
    }
    let (db, scan) = open_backend(cx, disk, config, paths).await?;
    Ok((db, scan, has_index.then_some(Event::IndexFileUnused)))
}

pub(crate) async fn open_backend(
    cx: &Cx,
    disk: &Arc<dyn Disk>,
    config: &BootConfig,
    paths: &Paths,
) -> Result<(bolt::Db, Scan), BootError> {
    let mut scan = new_scan(cx, config);
    let (checksums, options) = (checksums::path(paths), bolt::Options::default());
    let opened = bolt::Db::open(cx, disk, &paths.db, options.with_checksums(&checksums), &mut scan).await;
    let db = opened.map_err(|error| match error {
        bolt::Error::Disk(error) if error.kind == vfs::ErrorKind::Locked => {
            BootError::InUse(paths.data.clone())
        }
        error => BootError::Backend(error),
    })?;
    match scan.bad.take() {
        Some(reason) => Err(paths.bad_backend(reason)),
        None => Ok((db, scan)),
    }
}

fn new_scan(cx: &Cx, config: &BootConfig) -> Scan {
    // Below its default the write buffer is a sixteenth of the memory budget, which is half of the memory.
    let buffer_bytes =
        Some(config.limits.bytes_hard).filter(|bytes| *bytes < backend::Limits::default().bytes_hard);
    Scan::with_workers(cx.workers(), buffer_bytes.map(|bytes| 32 * bytes))
}
