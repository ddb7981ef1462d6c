//! A corrupt or missing backend that has applied entries which its WAL lacks. A repair would discard the only copy of them, and a member with
//! peers would go on voting without entries that it has acknowledged.

use crate::recovery::boot::LogContent;
use crate::recovery::database::checksums;
use crate::recovery::paths::Paths;
use crate::recovery::repair::members_of;
use bolt::Diagnosis;
use vfs::{Disk, OpenMode};

const SALVAGE_OR_RESTORE: &str = "check --wal-dir. If no peer has the data, run `etcdutl salvage`, which lists the affected keys \
    and can keep the data, or move the data directory away, keep it, and restore a backup with `etcdutl snapshot restore`";
const RESTORE: &str = "check --wal-dir. If no peer has the data, move the data directory away, keep it, and restore a backup \
    with `etcdutl snapshot restore`";

pub(crate) struct Finding {
    pub evidence: String,
    pub remedy: &'static str,
}

/// The finding, if what is left of the corrupt or missing backend shows that `log` is too short.
pub(crate) fn find(disk: &dyn Disk, paths: &Paths, log: &LogContent) -> Option<Finding> {
    let (last, checksums) = (log.last_index(), checksums::path(paths));
    let file = disk.open(&paths.db, OpenMode::Read).ok();
    let index_beyond = |diagnosis: &Diagnosis| {
        let record = (backend::Bucket::Meta.name().as_bytes(), backend::META_CONSISTENT_INDEX);
        let value = diagnosis.value(disk, file.as_deref()?, &checksums, record).ok()??;
        Some(u64::from_be_bytes(value.try_into().ok()?)).filter(|index| *index > last)
    };
    // The checksum file lags after a crash, and Go etcd does not write it. So the backend's own index counts too.
    let watermark = bolt::watermark(disk, &checksums);
    if watermark <= last && index_beyond(&Diagnosis::default()).is_none() {
        return None;
    }
    // A diagnosis reads the whole file, so it only confirms: the corruption may have changed the index itself.
    // Where it cannot undo that, the index still counts, because trusting a short WAL loses acknowledged writes.
    let diagnose = |file| bolt::diagnose(disk, file, &checksums, &mut |_| {}, &mut |_, _| {}).ok();
    let diagnosis = file.as_deref().and_then(diagnose);
    // A salvage begins with the same diagnosis.
    let remedy = if diagnosis.is_some() { SALVAGE_OR_RESTORE } else { RESTORE };
    let diagnosis = diagnosis.unwrap_or_default();
    // A sole member undoes a harmless change in place, and then continues from its backend.
    if diagnosis.is_harmless() && members_of(log).into_iter().eq([log.own().0]) {
        return None;
    }
    let evidence = if watermark > last {
        format!(
            "the backend is corrupt or missing; its checksum file shows that it had applied index {watermark}"
        )
    } else {
        format!("the backend is corrupt; its consistent index reads {}", index_beyond(&diagnosis)?)
    };
    Some(Finding { evidence: format!("{evidence}, but the WAL ends at index {last}"), remedy })
}
