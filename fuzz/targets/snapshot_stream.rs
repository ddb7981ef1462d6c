//! Bytes as the stream of a snapshot from an oxetcd peer: what is accepted is a sound database, and the rest leaves no file.
#![no_main]

use bolt::{Db, Options, Sequential};
use fuzz::{Outcome, disk_with, drive_job};
use node::{HeldChunks, ReceiveError, SnapshotReceiver, SnapshotSender};
use std::path::Path;
use std::sync::Arc;
use types::LogIndex;
use vfs::mem::MemDisk;

fuzz::target!(run, seeds);

fn run(bytes: &[u8]) -> Outcome {
    let held = HeldChunks::decode(bytes);
    assert_eq!(HeldChunks::decode(&held.encode()), held);
    // Digests take 16 bytes per chunk, which a real file has earned by its size.
    if bytes.get(9..17).is_some_and(|chunk_bytes| chunk_bytes < &512_u64.to_be_bytes()[..]) {
        return Outcome::Refused;
    }
    if bytes.get(1..9).is_some_and(|size| size > &(1_u64 << 20).to_be_bytes()[..]) {
        return Outcome::Refused;
    }
    let disk = MemDisk::new();
    let mut receiver =
        SnapshotReceiver::open(Arc::new(disk.clone()), Path::new("/")).expect("the disk works");
    let received = bytes
        .chunks(100)
        .try_for_each(|part| receiver.write(part))
        .and_then(|()| receiver.verify(LogIndex(1), None));
    assert!(received.is_ok() || disk.files().is_empty());
    // The seed is a sound file without etcd's buckets.
    Outcome::of(match received {
        Err(ReceiveError::Invalid(error)) => error.to_string().contains("is missing"),
        other => other.is_ok(),
    })
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let path = Path::new("/data/db");
    let root = drive_job(&disk_with([(path, &[][..])]), async move |cx, disk| {
        let (options, loader) =
            (Options { page_size: 512, ..Options::default() }, &mut Sequential(&mut |_, _, _| {}));
        Db::open(&cx, &disk, path, options.with_checksums(Path::new("/data/sums")), loader)
            .await
            .map(|db| db.root())
    });
    let sender =
        SnapshotSender::new(&root.expect("an empty file is initialized"), 1024, HeldChunks::default());
    vec![("empty".into(), sender.flat_map(|piece| piece.expect("the file is sound")).collect())]
}
