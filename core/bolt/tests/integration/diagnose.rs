//! A diagnosis names the pages that changed, and calls a change harmless only if it can restore every byte.

use crate::common::{PATH, commit};
use bolt::{Batch, Change, Db, Diagnosis, Options, PageId, Sequential};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use stdx::prng::Prng;
use vfs::mem::MemDisk;
use vfs::{Disk, File, Job, OpenMode, drive};

const SUMS: &str = "/db.checksums";
const PAGE: usize = 512;

/// 40 keys, each with a value of its own byte, some with overflow pages.
fn checksummed(has_checksum_file: bool) -> (MemDisk, Arc<dyn File>, Vec<u8>) {
    let disk = MemDisk::new();
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let job = Job::new(async move |cx| {
        let options = Options { page_size: PAGE as u32, ..Options::default() };
        let loader = &mut Sequential(&mut |_, _, _| {});
        Db::open(&cx, &shared, Path::new(PATH), options.with_checksums(Path::new(SUMS)), loader).await
    });
    let mut batch = Batch::new();
    batch.ensure_bucket(b"key");
    for key in 101..=140 {
        batch.put(b"key", vec![key].into(), vec![key; if key % 20 == 0 { 1500 } else { 60 }].into());
    }
    let len = commit(&disk, drive(&disk, job).unwrap(), batch).0.root().size_bytes();
    if !has_checksum_file {
        disk.remove_file(Path::new(SUMS)).unwrap();
    }
    let (file, mut bytes) = (disk.open(Path::new(PATH), OpenMode::ReadWrite).unwrap(), vec![0; len as usize]);
    file.read_at(0, &mut bytes).unwrap();
    (disk, file, bytes)
}

fn diagnose(disk: &MemDisk, file: &dyn File) -> (Diagnosis, BTreeSet<Vec<u8>>) {
    let mut keys = BTreeSet::new();
    let visit = &mut |record: bolt::Affected<'_>| keys.extend([record.key.to_vec()]);
    (bolt::diagnose(disk, file, Path::new(SUMS), visit, &mut |_, _| {}).unwrap(), keys)
}

fn is_sound(disk: &MemDisk) -> bool {
    bolt::verify(disk, Path::new(PATH), Some(Path::new(SUMS)), None, &mut |_, _, _| {}, &mut |_, _| {})
        .is_ok()
}

#[test]
fn a_flipped_bit_is_located_and_undone() {
    for has_checksum_file in [true, false] {
        let (disk, file, original) = checksummed(has_checksum_file);
        let (mut now, mut seen) = (original.clone(), BTreeSet::new());
        for at in 0..original.len() {
            file.write_at(at as u64, &[original[at] ^ 1 << (at % 8)]).unwrap();
            if !is_sound(&disk) {
                let (diagnosis, keys) = diagnose(&disk, &*file);
                let is_value =
                    original[at..].starts_with(&[original[at]; 8]) && (101..=140).contains(&original[at]);
                // The meta digest alone does not identify a page whose change hides others.
                assert!(diagnosis.is_complete || !has_checksum_file && !is_value, "byte {at}");
                assert!(
                    !is_value || !diagnosis.is_harmless() && keys.contains(&[original[at]][..]),
                    "byte {at}"
                );
                if diagnosis.is_complete {
                    assert!(diagnosis.mismatches.keys().eq([&PageId((at / PAGE) as u64)]), "byte {at}");
                    let change = diagnosis.mismatches.values().next().unwrap().change;
                    assert!(change != Change::Padding || original[at] == 0, "byte {at}");
                    seen.insert(format!("{change:?}"));
                    diagnosis.undo(&*file).unwrap();
                    file.read_at(0, &mut now).unwrap();
                    assert!(now == original, "byte {at}");
                }
            }
            file.write_at(at as u64, &original[at..=at]).unwrap();
        }
        assert!(
            seen.iter().eq(&["Meta", "OneBit", "Padding"][usize::from(!has_checksum_file)..]),
            "{seen:?}"
        );
    }
}

#[test]
fn garbage_is_harmless_only_where_the_committed_bytes_come_back() {
    for has_checksum_file in [true, false] {
        let (disk, file, original) = checksummed(has_checksum_file);
        let (mut now, mut harmless, mut unknown) = (original.clone(), 0, 0);
        for seed in 0..2000 {
            let mut rng = Prng::new(seed);
            for _ in 0..=rng.below(2) {
                let garbage: Vec<u8> = (0..=rng.below(40)).map(|_| rng.below(256) as u8).collect();
                let at = 2 * PAGE as u64 + rng.below((original.len() - 2 * PAGE - 40) as u64);
                file.write_at(at, &garbage).unwrap();
            }
            let (diagnosis, _) = diagnose(&disk, &*file);
            unknown += diagnosis.mismatches.values().filter(|page| page.change == Change::Unknown).count();
            if diagnosis.is_harmless() {
                harmless += 1;
                diagnosis.undo(&*file).unwrap();
                file.read_at(0, &mut now).unwrap();
                let page = |bytes: &[u8], id: &PageId| bytes[id.0 as usize * PAGE..][..PAGE].to_vec();
                assert!(
                    diagnosis.mismatches.keys().all(|id| page(&now, id) == page(&original, id)),
                    "seed {seed}"
                );
                assert!(is_sound(&disk), "seed {seed}");
            }
            file.write_at(0, &original).unwrap();
        }
        assert!(harmless > 20 && unknown > 20, "{harmless} harmless, {unknown} unknown");
    }
}
