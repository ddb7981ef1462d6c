//! The checksum file of a member's backend (contract C18).

use crate::event::Event;
use crate::paths::Paths;
use std::path::{Path, PathBuf};
use vfs::{Cx, Disk, OpenMode};

/// In `member/`: Go etcd warns about unknown files in `snap/`, `wal/` and the data directory itself.
const FILE_NAME: &str = "db.checksums";

/// Where the checksum file of the database `db` belongs; `None` unless `db` is a member's `snap/db`.
pub fn checksums_path(db: &Path) -> Option<PathBuf> {
    db.parent().filter(|_| db.ends_with("snap/db")).map(|snap| snap.with_file_name(FILE_NAME))
}

pub(crate) fn path(paths: &Paths) -> PathBuf {
    paths.member.join(FILE_NAME)
}

/// Rebuilds the checksum file if opening `db` found that necessary. Boot calls it once it has accepted the directory.
pub(crate) async fn rebuild(cx: &Cx, db: &mut bolt::Db, paths: &Paths) -> bolt::Result<Option<Event>> {
    let Some(reason) = db.checksum_rebuild() else { return Ok(None) };
    Ok(Some(match db.rebuild_checksums(cx).await? {
        Ok(()) => Event::ChecksumsRebuilt { path: path(paths), reason },
        Err(error) => Event::ChecksumsNotSaved(error),
    }))
}

/// Durably discards the checksums of a database that is being replaced. The file stays, empty, because without it boot would
/// not verify the new database against its seal.
pub(crate) async fn discard(cx: &Cx, disk: &dyn Disk, paths: &Paths) -> vfs::Result<()> {
    let file = match disk.open(&path(paths), OpenMode::Create { mode: 0o600 }) {
        // Another user's file, which boot replaces.
        Err(error) if error.kind == vfs::ErrorKind::PermissionDenied => return Ok(()),
        opened => opened?,
    };
    file.set_len(0)?;
    cx.sync_data(&file).await?;
    cx.sync_dir(&paths.member).await
}
