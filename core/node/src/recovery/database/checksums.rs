//! The checksum file of a member's backend (contract C18).

use crate::event::Event;
use crate::recovery::paths::Paths;
use std::path::{Path, PathBuf};
use vfs::Cx;

/// In `member/`: Go etcd warns about unknown files in `snap/`, `wal/` and the data directory itself.
const FILE_NAME: &str = vfs::PrivateFile::Checksums.name();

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
