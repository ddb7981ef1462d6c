//! A corrupt backend that has applied entries which its WAL lacks. A repair would discard the only copy of them, and a member with
//! peers would go on voting without entries that it has acknowledged.

use crate::recovery::boot::LogContent;
use crate::recovery::database::checksums;
use crate::recovery::paths::Paths;
use crate::recovery::repair::members_of;
use bolt::Diagnosis;
use vfs::{Disk, OpenMode};

pub(crate) const REMEDY: &str = "check --wal-dir. If no peer has the data, run `etcdutl salvage`, which lists the affected keys \
    and can keep the data, or move the data directory away, keep it, and restore a backup with `etcdutl snapshot restore`";

/// The finding, if what can be read of the corrupt backend shows that `log` is too short.
pub(crate) fn find(disk: &dyn Disk, paths: &Paths, log: &LogContent) -> Option<String> {
    let (applied, last) = (index_beyond(disk, paths, log)?, log.last_index());
    Some(format!(
        "the backend is corrupt; its consistent index reads {applied}, but the WAL ends at index {last}"
    ))
}

/// The backend's consistent index, if that is after the end of `log`.
fn index_beyond(disk: &dyn Disk, paths: &Paths, log: &LogContent) -> Option<u64> {
    let (file, checksums) = (disk.open(&paths.db, OpenMode::Read).ok()?, checksums::path(paths));
    let record = (backend::Bucket::Meta.name().as_bytes(), backend::META_CONSISTENT_INDEX);
    let read = |diagnosis: &Diagnosis| {
        let value = diagnosis.value(disk, &*file, &checksums, record).ok()??;
        Some(u64::from_be_bytes(value.try_into().ok()?)).filter(|index| *index > log.last_index())
    };
    // A diagnosis reads the whole file, so it only confirms: the corruption may have changed the index itself.
    // Where it cannot undo that, the index still counts, because trusting a short WAL loses acknowledged writes.
    read(&Diagnosis::default())?;
    let diagnosis = bolt::diagnose(disk, &*file, &checksums, &mut |_| {}, &mut |_, _| {}).unwrap_or_default();
    // A sole member undoes such a change in place, and then continues from its backend.
    let keeps_backend = diagnosis.is_harmless() && members_of(log).into_iter().eq([log.own().0]);
    read(&diagnosis).filter(|_| !keeps_backend)
}
