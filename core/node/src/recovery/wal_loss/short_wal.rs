//! Whether the WAL is known to have all entries that a corrupt or missing backend had applied.
//!
//! A repair from a shorter WAL would lose them, and a member with peers would vote without entries that it has acknowledged. So
//! without proof the WAL counts as lost.

use crate::recovery::boot::log_content::LogContent;
use crate::recovery::database::checksums;
use crate::recovery::database::remains::Remains;
use crate::recovery::paths::Paths;
use crate::recovery::repair::members_of;
use types::LogIndex;
use vfs::Disk;

/// Why `log` may be too short; `None` if it is not.
pub(crate) fn doubt(disk: &dyn Disk, paths: &Paths, log: &LogContent) -> Option<String> {
    let last = log.last_index();
    let short = |evidence: String| Some(format!("{evidence}, but the WAL ends at index {last}"));
    // The watermark lags after a crash and after Go etcd, so a lower one proves nothing.
    let watermark = bolt::watermark(disk, &checksums::path(paths)).index;
    if watermark > last {
        return short(format!("its checksum file shows that it had applied index {watermark}"));
    }
    let mut remains = Remains::open(disk, paths);
    let is_absent = remains.is_none();
    // A diagnosis reads the whole file, so it only gets a second opinion: the corruption may have changed the index itself.
    remains.iter_mut().filter(|it| it.applied().is_none_or(|index| index > last)).for_each(Remains::diagnose);
    match remains.and_then(|it| it.applied()) {
        Some(index) if index > last => return short(format!("its consistent index reads {index}")),
        Some(_) => return None,
        // The backend was older than this snapshot, and was about to be replaced by it.
        None if disk.exists(&paths.snap.join(wal::snap::database_name(LogIndex(log.snapshot.index))))
            == Ok(true) =>
        {
            return None;
        }
        None => {}
    }
    let ending = wal::ending(disk, &paths.wal).unwrap_or_default();
    let has_later_snapshot = paths.snapshots(disk).map_or(true, |all| all.iter().any(|it| it.index.0 > last));
    // Two files that were written separately end at the same entry.
    let is_confirmed = watermark == last && last > 0;
    // Go etcd starts from such a WAL, and no other file can show more: oxetcd would have left a checksum file.
    let is_all_there_is = is_absent
        && log.snapshot.index == 0
        && members_of(log).into_iter().eq([log.own().0])
        && (watermark > 0 || !ending.is_marked);
    let is_proven = ending.is_clean && !has_later_snapshot && (is_confirmed || is_all_there_is);
    (!is_proven).then(|| {
        format!("nothing shows that the WAL, which ends at index {last}, has all that it had applied")
    })
}
