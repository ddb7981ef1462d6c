//! Page checksums: corruption of a live page is found, and nothing else is reported.

use crate::common::{PATH, Workload, commit, open_visited, read_all};
use bolt::{Batch, Db, Error, Options, PageId, Rebuild, Result, Root, Scrub, Sequential};
use std::path::Path;
use std::sync::Arc;
use stdx::prng::Prng;
use vfs::mem::{Damage, MemDisk};
use vfs::{Disk, ErrorKind, Job, OpenMode, drive};

const SUMS: &str = "/db.checksums";
const PAGE: usize = 512;

fn open(disk: &MemDisk) -> Result<Db> {
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let job = Job::new(|cx| async move {
        let options = Options { page_size: PAGE as u32, ..Options::default() };
        let loader = &mut Sequential(&mut |_, _, _| {});
        let mut db =
            Db::open(&cx, &shared, Path::new(PATH), options.with_checksums(Path::new(SUMS)), loader).await?;
        if db.checksum_rebuild().is_some() {
            db.rebuild_checksums(&cx).await??;
        }
        Ok(db)
    });
    drive(disk, job)
}

/// Overwrites 40 keys with `byte`, some with overflow pages.
fn batch(byte: u8) -> Batch {
    let mut batch = Batch::new();
    batch.ensure_bucket(b"key");
    for key in 1..=40 {
        batch.put(b"key", vec![key].into(), vec![byte; if key % 20 == 0 { 1500 } else { 60 }].into());
    }
    batch
}

fn filled(bytes: &[u8]) -> (MemDisk, Db) {
    let disk = MemDisk::new();
    let db = bytes.iter().fold(open(&disk).unwrap(), |db, byte| commit(&disk, db, batch(*byte)).0);
    (disk, db)
}

fn content(disk: &MemDisk) -> Vec<u8> {
    let mut bytes = vec![0; 100 * PAGE];
    disk.open(Path::new(PATH), OpenMode::Read).unwrap().read_at(0, &mut bytes).unwrap();
    bytes
}

fn write(disk: &MemDisk, at: usize, bytes: &[u8]) {
    disk.open(Path::new(PATH), OpenMode::ReadWrite).unwrap().write_at(at as u64, bytes).unwrap();
}

fn flip(disk: &MemDisk, path: &str, at: usize) {
    let (file, mut byte) = (disk.open(Path::new(path), OpenMode::ReadWrite).unwrap(), [0]);
    file.read_at(at as u64, &mut byte).unwrap();
    file.write_at(at as u64, &[byte[0] ^ 1 << (at % 8)]).unwrap();
}

/// Flips a bit in the overflow page of a value that consists of `byte`.
fn flip_value(disk: &MemDisk, byte: u8) -> PageId {
    let page = content(disk).chunks(PAGE).position(|page| page == [byte; PAGE]).unwrap();
    flip(disk, PATH, page * PAGE + 9);
    PageId(page as u64)
}

fn scrub(root: &Root) -> Result<()> {
    let mut scrub = Scrub::default();
    while !scrub.step(root, 7 * PAGE, &mut |file, at, buffer| file.read_at(at, buffer))?.is_pass_complete {}
    Ok(())
}

#[track_caller]
fn corrupt_page<T>(result: Result<T>) -> PageId {
    match result.map(drop) {
        Err(Error::Corrupt { page, .. }) => page,
        other => panic!("not corruption: {other:?}"),
    }
}

#[test]
fn a_flip_in_any_live_page_is_found_and_named_at_open() {
    let (disk, db) = filled(b"ab");
    let root = db.root();
    let (model, live) = (read_all(&root).unwrap(), root.check().unwrap().used_pages);
    for offset in (0..100).chain([300, PAGE - 1]) {
        let mut found = 0;
        for page in 0..root.high_water().0 {
            let disk = disk.kill();
            flip(&disk, PATH, page as usize * PAGE + offset);
            match open(&disk) {
                Ok(db) => assert_eq!(read_all(&db.root()).unwrap(), model),
                failed => {
                    assert_eq!(corrupt_page(failed), PageId(page), "offset {offset}");
                    found += 1;
                }
            }
        }
        assert_eq!(found, live - 1, "all but the older meta, at offset {offset}");
    }
}

#[test]
fn lost_and_misdirected_writes_are_found() {
    let (disk, db) = filled(b"abcd");
    let before = content(&disk);
    commit(&disk, db, batch(b'e')).1.unwrap();
    let after = content(&disk);
    let pages = before.chunks(PAGE).zip(after.chunks(PAGE)).enumerate().skip(2);
    let written: Vec<_> = pages.filter(|(_, (old, new))| old != new).collect();
    assert!(written.len() > 10);
    for (page, (old, _)) in written {
        for wrong in [old, &[b'x'; PAGE]] {
            let disk = disk.kill();
            write(&disk, page * PAGE, wrong);
            corrupt_page(open(&disk));
        }
    }
}

#[test]
fn another_file_or_writer_is_no_alarm_even_at_the_same_txid() {
    let (disk, db) = filled(b"ab");
    let (twin, twin_db) = filled(b"ac");
    let (foreign, _) = filled(b"a");
    let foreign = foreign.kill();
    let (foreign_db, _) = commit(&foreign, open_visited(&foreign, 512).unwrap().0, batch(b'c'));
    assert_eq!([twin_db.root().txid(), foreign_db.root().txid()], [db.root().txid(); 2]);
    let older = filled(b"c").0;
    for (other, reason) in
        [(twin, Rebuild::Outdated), (foreign, Rebuild::ForeignCommit), (older, Rebuild::Outdated)]
    {
        let disk = disk.kill();
        write(&disk, 0, &content(&other));
        assert_eq!(open(&disk).unwrap().checksum_rebuild(), Some(reason));
        let disk = disk.crash(Damage::LoseAll, &mut Prng::new(0));
        assert_eq!(open(&disk).unwrap().checksum_rebuild(), None);
        assert_eq!(flip_value(&disk, b'c'), corrupt_page(open(&disk)));
    }
}

#[test]
fn a_corrupt_or_missing_checksum_file_hides_nothing_but_the_override_does() {
    let (disk, _db) = filled(b"ab");
    for at in (0..8192).step_by(61) {
        let disk = disk.kill();
        flip(&disk, SUMS, at);
        assert_eq!(open(&disk.kill()).unwrap().checksum_rebuild(), Some(Rebuild::Outdated));
        flip_value(&disk, b'b');
        corrupt_page(open(&disk));
        disk.remove_file(Path::new(SUMS)).unwrap();
        corrupt_page(open(&disk));
        disk.open(Path::new(SUMS), OpenMode::Create { mode: 0o600 })
            .unwrap()
            .write_at(0, b"accept\n")
            .unwrap();
        assert_eq!(open(&disk).unwrap().checksum_rebuild(), Some(Rebuild::Accepted));
        assert_eq!(open(&disk).unwrap().checksum_rebuild(), None);
    }
}

#[test]
fn pages_are_covered_after_a_power_loss_at_any_point() {
    let (disk, db) = filled(b"a");
    disk.record_images();
    b"bcd".iter().fold(db, |db, byte| commit(&disk, db, batch(*byte)).0);
    for image in disk.take_images() {
        for damage in Damage::ALL {
            let disk = image.disk.crash(damage, &mut Prng::new(image.op));
            let root = open(&disk.kill()).unwrap().root();
            flip_value(&disk, root.bucket(b"key").unwrap().get(&[1]).unwrap().unwrap()[0]);
            corrupt_page(open(&disk));
        }
    }
}

#[test]
fn a_full_disk_under_the_checksum_file_fails_no_commit() {
    let (disk, db) = filled(b"a");
    disk.record_trace();
    commit(&disk, db, batch(b'b')).1.unwrap();
    let write = disk.trace().into_iter().find(|op| op.path == Path::new(SUMS)).unwrap();
    let (disk, db) = filled(b"a");
    disk.fail_at(write.number, ErrorKind::NoSpace);
    let (db, committed) = commit(&disk, db, batch(b'b'));
    committed.unwrap();
    assert_eq!(open(&disk.kill()).unwrap().checksum_rebuild(), Some(Rebuild::Outdated));
    commit(&disk, db, batch(b'c')).1.unwrap();
    assert_eq!(open(&disk.kill()).unwrap().checksum_rebuild(), None);
}

#[test]
fn rot_in_an_open_file_is_never_copied_and_then_fails_everything() {
    for finder in 0..6 {
        let (disk, mut db) = filled(b"ab");
        let (root, page) = (db.root(), flip_value(&disk, b'b'));
        let bucket = root.bucket(b"key").unwrap();
        let found = match finder {
            0 => scrub(&root),
            1 => read_all(&root).map(drop),
            2 => root.image().pieces(PAGE).try_for_each(|piece| piece.map(drop)),
            3 => root.image().pieces(77).try_for_each(|piece| piece.map(drop)),
            4 => [20, 40].iter().try_for_each(|key| bucket.get(&[*key]).map(drop)),
            _ => {
                let committed;
                (db, committed) = commit(&disk, db, batch(b'c'));
                committed.map(drop)
            }
        };
        assert_eq!(found.as_ref().err(), root.corruption());
        assert_eq!(corrupt_page(found), page);
        corrupt_page(bucket.get(&[1]));
        corrupt_page(bucket.get_each(&[[1]], |_, _| {}));
        corrupt_page(commit(&disk, db, Batch::new()).1);
    }
}

#[test]
fn the_scrub_covers_both_metas() {
    for slot in 0..2 {
        let (disk, db) = filled(b"ab");
        flip(&disk, PATH, slot * PAGE + 200);
        assert_eq!(corrupt_page(scrub(&db.root())), PageId(slot as u64));
    }
}

#[test]
fn pinned_roots_verify_while_pages_are_reused() {
    let (disk, mut db) = filled(b"");
    let (mut workload, mut pinned) = (Workload::new(3), Vec::new());
    for _ in 0..40 {
        db = commit(&disk, db, workload.batch()).0;
        pinned.retain(|_| workload.rng.chance(2, 3));
        pinned.push((db.root(), workload.model.clone()));
        for (root, model) in &pinned {
            scrub(root).unwrap();
            assert_eq!(&read_all(root).unwrap(), model);
        }
        assert_eq!(open(&disk.kill()).unwrap().checksum_rebuild(), None);
    }
    assert!(db.root().high_water().0 > 1023, "more than one block of checksums");
}

#[test]
fn an_image_has_nothing_of_replaced_values_however_it_is_cut() {
    let (disk, db) = filled(b"old");
    let has = |bytes: &[u8], byte: u8| bytes.windows(8).any(|window| window == [byte; 8]);
    let read = |piece_bytes| {
        let pieces: Result<Vec<_>> = db.root().image().pieces(piece_bytes).collect();
        pieces.unwrap().concat()
    };
    let whole = read(1 << 20);
    assert!(has(&content(&disk), b'l'));
    assert_eq!(b"old".map(|byte| has(&whole, byte)), [false, false, true]);
    for piece_bytes in [100, PAGE, 3 * PAGE + 1] {
        assert!(read(piece_bytes) == whole, "{piece_bytes}");
    }
    let copy = crate::common::disk_with(&whole);
    assert_eq!(read_all(&open(&copy).unwrap().root()).unwrap(), read_all(&db.root()).unwrap());
}
