//! Pins of pages (contract C19) on a mapped file: a state that somebody reads stays as it is, however many commits follow.

use bolt::{Batch, Db, Options, Root};
use bytes::Bytes;
use std::path::Path;
use std::sync::{Arc, Mutex};
use vfs::{Disk, Job, drive};

const BUCKET: &[u8] = b"b";
const COMMITS: u64 = 400;
const KEYS: u64 = 90;
/// One key in so many is written by each commit.
const TURNS: u64 = 7;

/// What `key` has after `commit`: the number of the last commit that wrote it, often enough to fill a part of a page, a
/// page, or several.
fn value(key: u64, commit: u64) -> Option<Bytes> {
    let writer = (commit.saturating_sub(TURNS - 1)..=commit).find(|writer| writer % TURNS == key % TURNS)?;
    let repeats = [3, 40, 700][(key % 3) as usize];
    (writer > 0).then(|| writer.to_be_bytes().repeat(repeats).into())
}

fn batch(commit: u64) -> Batch {
    let mut batch = Batch::default();
    batch.ensure_bucket(BUCKET);
    batch.put(BUCKET, Bytes::from_static(b"commit"), Bytes::copy_from_slice(&commit.to_be_bytes()));
    for key in (0..KEYS).filter(|key| key % TURNS == commit % TURNS) {
        batch.put(BUCKET, Bytes::copy_from_slice(&key.to_be_bytes()), value(key, commit).unwrap());
    }
    batch
}

/// Reads everything in `root`; returns the number of its commit.
fn check(root: &Root) -> u64 {
    let bucket = root.bucket(BUCKET).unwrap();
    let commit = u64::from_be_bytes(bucket.get(b"commit").unwrap().unwrap()[..].try_into().unwrap());
    for key in 0..KEYS {
        let found = bucket.get(&key.to_be_bytes()).unwrap();
        assert!(found.as_deref() == value(key, commit).as_deref(), "key {key} of commit {commit}");
    }
    commit
}

#[test]
fn readers_see_their_state_whole_while_its_pages_are_replaced() {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("pins-{}", std::process::id()));
    std::fs::create_dir_all(&dir).unwrap();
    let disk: Arc<dyn Disk> = Arc::new(os::RealDisk::new());
    let path = dir.join("db");
    let job = Job::new(|cx| {
        let (disk, path) = (disk.clone(), path.clone());
        async move {
            let mut db =
                Db::open(&cx, &disk, &path, Options::default(), &mut bolt::Sequential(&mut |_, _, _| ()))
                    .await?;
            db.commit(&cx, batch(1)).await?;
            Ok::<_, bolt::Error>(db)
        }
    });
    let mut db = drive(&*disk, job).unwrap();
    let newest = Mutex::new(db.root());
    std::thread::scope(|scope| {
        for patience in [1, 5, 30] {
            let newest = &newest;
            scope.spawn(move || {
                let mut seen = 1;
                while seen < COMMITS {
                    let root = newest.lock().unwrap().clone();
                    let commit = check(&root);
                    assert!(commit >= seen, "the newest state goes back");
                    seen = commit;
                    for _ in 1..patience {
                        assert_eq!(check(&root), commit);
                    }
                }
            });
        }
        for commit in 2..=COMMITS {
            let result;
            (db, result) = drive(
                &*disk,
                Job::new(|cx| async move {
                    let result = db.commit(&cx, batch(commit)).await;
                    (db, result)
                }),
            );
            *newest.lock().unwrap() = result.unwrap();
        }
    });
    std::fs::remove_dir_all(&dir).unwrap();
}
