//! Looking for many keys at once finds in a mapped file what looking for each of them does.

use bolt::{Batch, Db, Options, Root};
use bytes::Bytes;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stdx::prng::Prng;
use vfs::{Disk, Job, OpenMode, drive};

/// Keys and values of any length, with pages of every kind.
fn pairs(prng: &mut Prng) -> Vec<(Bytes, Bytes)> {
    let bytes = |prng: &mut Prng, least, span| {
        (0..least + prng.below(span)).map(|_| prng.below(3) as u8).collect::<Bytes>()
    };
    (0..2 + prng.below(3000))
        .map(|number| {
            let key = match prng.below(4) {
                // As revisions are stored, with gaps.
                0..3 => Bytes::from([&(number * 3 / 2).to_be_bytes(), b"_".as_slice(), &[0; 8]].concat()),
                _ => bytes(prng, 1, 12),
            };
            let value_len = if prng.chance(1, 100) { 20_000 } else { 300 };
            (key, bytes(prng, 0, value_len))
        })
        .collect()
}

fn write(disk: &Arc<dyn Disk>, path: &Path, pairs: &[(Bytes, Bytes)]) {
    let (opened, path, pairs) = (disk.clone(), path.to_owned(), pairs.to_vec());
    let written = Job::new(|cx| async move {
        let mut db =
            Db::open(&cx, &opened, &path, Options::default(), &mut bolt::Sequential(&mut |_, _, _| {}))
                .await
                .unwrap();
        for some in pairs.chunks(700) {
            let mut batch = Batch::new();
            batch.ensure_bucket(b"key");
            some.iter().for_each(|(key, value)| batch.put(b"key", key.clone(), value.clone()));
            db.commit(&cx, batch).await.unwrap();
        }
    });
    drive(&**disk, written);
}

/// What is found of `keys` together, in their order.
fn find(root: &Root, keys: &[Bytes]) -> bolt::Result<Vec<Option<Bytes>>> {
    let mut found = Vec::new();
    let Some(bucket) = root.bucket(b"key") else { return Ok(found) };
    bucket.get_each(keys, |place, value| {
        assert_eq!(place, found.len());
        found.push(value.map(Bytes::copy_from_slice));
    })?;
    Ok(found)
}

#[test]
fn many_keys_at_once_are_found_as_each_of_them_is() {
    let dir = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("lookups-{}", std::process::id()));
    std::fs::create_dir_all(&dir).unwrap();
    let path = dir.join("db");
    let disk: Arc<dyn Disk> = Arc::new(os::RealDisk::without_syncs());
    for seed in 0..40 {
        let mut prng = Prng::new(seed);
        let pairs = pairs(&mut prng);
        write(&disk, &path, &pairs);
        let mut keys: Vec<Bytes> = pairs.into_iter().map(|(key, _)| key).collect();
        let present = keys.len();
        keys.extend((0..50).map(|_| Bytes::copy_from_slice(&prng.below(5000).to_be_bytes())));
        for place in (1..keys.len()).rev() {
            keys.swap(place, prng.below(place as u64 + 1) as usize);
        }
        let root = Root::open_read_only(&*disk, &path).unwrap();
        let found = find(&root, &keys).unwrap();
        let bucket = root.bucket(b"key").unwrap();
        for (key, value) in keys.iter().zip(&found) {
            assert_eq!(*value, bucket.get(key).unwrap().as_deref().map(Bytes::copy_from_slice), "{key:?}");
        }
        assert!(found.iter().flatten().count() >= present);

        // Whatever a damaged file leads to, it is an answer or an error.
        let file = disk.open(&path, OpenMode::ReadWrite).unwrap();
        for _ in 0..20 {
            let at = 4 * 4096 + prng.below(file.len().unwrap() - 4 * 4096);
            file.write_at(at, &[prng.below(256) as u8]).unwrap();
            if let Ok(root) = Root::open_read_only(&*disk, &path) {
                drop(find(&root, &keys));
            }
        }
        std::fs::remove_file(&path).unwrap();
    }
    std::fs::remove_dir_all(&dir).unwrap();
}
