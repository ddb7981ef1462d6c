//! Bytes as the checksum file of a database: they neither raise a false alarm nor hide corruption.
//!
//! An input is one byte that says whether the block CRCs are corrected, and then the file.
#![no_main]

use bolt::{Db, Error, Options, Rebuild, Sequential};
use fuzz::{Input, Outcome, disk_with, drive_job};
use std::path::Path;
use vfs::mem::MemDisk;

fuzz::target!(run, seeds);

const DB: &str = "/data/db";
const CHECKSUMS: &str = "/data/db.checksums";

fn open(disk: &MemDisk) -> bolt::Result<Option<Rebuild>> {
    drive_job(disk, async move |cx, disk| {
        let (path, checksums, loader) =
            (Path::new(DB), Path::new(CHECKSUMS), &mut Sequential(&mut |_, _, _| {}));
        let mut db = Db::open(&cx, &disk, path, Options::default().with_checksums(checksums), loader).await?;
        db.rebuild_checksums(&cx).await??;
        Ok(db.checksum_rebuild())
    })
}

/// A database with a meta digest, and its checksum file.
fn sample() -> [Vec<u8>; 2] {
    let disk = disk_with([(Path::new(DB), &[][..])]);
    open(&disk).expect("an empty file is initialized");
    [DB, CHECKSUMS].map(|path| disk.content(Path::new(path)).expect("just written"))
}

fn run(bytes: &[u8]) -> Outcome {
    let mut input = Input::new(bytes);
    let fixes_crcs = input.byte() & 1 != 0;
    let mut file = input.rest().to_vec();
    for (number, block) in (0..).zip(file.as_chunks_mut::<4096>().0).filter(|_| fixes_crcs) {
        let (payload, crc) = block.split_at_mut(4092);
        crc.copy_from_slice(&u32::to_le_bytes(crc32fast::hash(payload) ^ number));
    }
    let with = |db: &[u8]| disk_with([(Path::new(DB), db), (Path::new(CHECKSUMS), &file[..])]);
    let [mut db, _] = sample();
    let disk = with(&db);
    let watermark = bolt::watermark(&disk, Path::new(CHECKSUMS));
    let stored = [watermark.index, watermark.stamp].map(u64::to_le_bytes).concat();
    assert!(stored == [0; 16] || file.starts_with(b"oxetcdck") && file[208..224] == stored);
    let opened = open(&disk);
    assert_eq!(bolt::watermark(&disk, Path::new(CHECKSUMS)), watermark, "a rebuild keeps it");
    match &opened {
        Ok(_) => assert_eq!(open(&disk), Ok(None), "it was rebuilt"),
        // A valid header is believed about the meta pages.
        Err(error) => assert!(matches!(error, Error::Corrupt { page, .. } if page.0 < 2), "{error}"),
    }
    *db.last_mut().expect("the root page") ^= 1;
    assert!(file.starts_with(b"accept") || matches!(open(&with(&db)), Err(Error::Corrupt { .. })));
    if opened == Ok(None) { Outcome::Accepted } else { Outcome::Refused }
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let [_, file] = sample();
    [0, 1].map(|flag| (format!("current-{flag}"), [&[flag][..], &file].concat())).into()
}
