//! Bytes as the index file of a database: no read returns a wrong value, and the writer goes on from them.
//!
//! An input is one byte that says whether the CRC of the first block is corrected, and then the file.
#![no_main]

use bolt::{Batch, Db, IndexPolicy, IndexStep, IndexWriter, Loader, Options};
use fuzz::{Input, Outcome, disk_with, drive_job};
use std::path::Path;
use std::sync::{Arc, LazyLock};
use vfs::mem::MemDisk;
use vfs::{Disk, OpenMode};

fuzz::target!(run, seeds);

const PATHS: [&str; 3] = ["/data/db", "/data/db.checksums", "/data/db.index"];
const BUCKET: &[u8] = b"b";
const KEYS: u8 = 24;

/// Takes any summary.
struct Anything;

impl Loader for Anything {
    type Part = ();

    fn is_parted(&self, _bucket: &[u8]) -> bool {
        true
    }

    fn extract((): &mut (), _key: &[u8], _value: &[u8]) {}

    fn extract_summary((): &mut (), _key: &[u8], _summary: &[u8]) -> bool {
        true
    }

    fn append(&mut self, (): ()) {}

    fn visit(&mut self, _bucket: &[u8], _key: &[u8], _value: &[u8]) {}
}

fn update_index(disk: &MemDisk, db: &Db) {
    let mut policy = IndexPolicy::default();
    (policy.database_bytes_min, policy.lag_bytes_min) = (0, 0);
    let mut writer =
        IndexWriter::new(Arc::new(disk.clone()), Path::new(PATHS[2]), BUCKET, |_, _, _| true, policy);
    while writer.step(&db.root()).expect("the database is sound") == IndexStep::Busy {}
}

static SAMPLE: LazyLock<[Vec<u8>; 3]> = LazyLock::new(|| {
    let [path, checksums, _] = PATHS.map(Path::new);
    let disk = disk_with([(path, &[][..])]);
    let db = drive_job(&disk, async move |cx, disk| {
        let options = Options { page_size: 512, ..Options::default() };
        let mut db = Db::open(&cx, &disk, path, options.with_checksums(checksums), &mut Anything).await?;
        let mut batch = Batch::default();
        batch.ensure_bucket(BUCKET);
        (0..KEYS).for_each(|key| batch.put(BUCKET, vec![key].into(), vec![key; 150].into()));
        db.commit(&cx, batch).await.map(|_| db)
    });
    let db = db.expect("the disk works");
    update_index(&disk, &db);
    // The database grows ahead of its pages, by more than an input may allocate.
    PATHS.map(|path| {
        let file = disk.open(Path::new(path), OpenMode::Read).expect("just written");
        let mut bytes = vec![0; 1 << 16];
        let len = file.read_at(0, &mut bytes).expect("the disk works");
        bytes.truncate(len);
        bytes
    })
});

fn run(bytes: &[u8]) -> Outcome {
    let mut input = Input::new(bytes);
    let (fixes_crc, mut file) = (input.byte() & 1 != 0, input.rest().to_vec());
    if let Some((head, payload)) = file.split_first_chunk_mut::<20>().filter(|_| fixes_crc) {
        head[12..].copy_from_slice(
            [payload.len() as u32, crc32fast::hash(payload) ^ 12].map(u32::to_le_bytes).as_flattened(),
        );
    }
    let [path, checksums, index] = PATHS.map(Path::new);
    let disk = disk_with([(path, &SAMPLE[0][..]), (checksums, &SAMPLE[1][..]), (index, &file[..])]);
    let db = drive_job(&disk, async move |cx, disk| {
        Db::open(&cx, &disk, path, Options::default().with_index(checksums, index), &mut Anything).await.ok()
    });
    let Some(db) = db else { return Outcome::Refused };
    let root = db.root();
    for key in 0..KEYS {
        let value = root.bucket(BUCKET).expect("it was made").get(&[key]).expect("the database is sound");
        assert_eq!(value.as_deref(), Some(&[key; 150][..]));
    }
    update_index(&disk, &db);
    Outcome::Accepted
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    [0, 1].map(|flag| (format!("current-{flag}"), [&[flag][..], &SAMPLE[2]].concat())).into()
}
