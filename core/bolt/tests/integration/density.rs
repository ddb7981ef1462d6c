//! Deletions free the pages of what they delete.

use crate::common::{commit, open};
use bolt::{Batch, Db};
use bytes::Bytes;
use stdx::prng::Prng;
use vfs::mem::MemDisk;

const BUCKET: &[u8] = b"key";
const PAIRS: u64 = 1200;

fn key(number: u64) -> Bytes {
    number.to_be_bytes().to_vec().into()
}

fn filled(disk: &MemDisk, keys: impl Iterator<Item = u64>, value_len: usize) -> Db {
    let (mut batch, value) = (Batch::new(), Bytes::from(vec![7; value_len]));
    batch.ensure_bucket(BUCKET);
    batch.set_fill_percent(BUCKET, 100);
    keys.for_each(|number| batch.put(BUCKET, key(number), value.clone()));
    commit(disk, open(disk), batch).0
}

fn used_pages(db: &Db) -> u64 {
    db.root().check().unwrap().used_pages
}

/// Deletes three pairs in four, in `rounds` commits. Returns the pages in use, as a percentage of a new file's.
fn used_percent(value_len: usize, rounds: u64) -> u64 {
    let (disk, mut rng) = (MemDisk::new(), Prng::new(1));
    let mut db = filled(&disk, 0..PAIRS, value_len);
    let deleted_in: Vec<_> = (0..PAIRS).map(|_| rng.chance(3, 4).then(|| rng.below(rounds))).collect();
    let keys_of =
        |round| (0..).zip(&deleted_in).filter(move |(_, of)| **of == round).map(|(number, _)| number);
    for round in 0..rounds {
        let mut batch = Batch::new();
        keys_of(Some(round)).for_each(|number| batch.delete(BUCKET, key(number)));
        db = commit(&disk, db, batch).0;
    }
    100 * used_pages(&db) / used_pages(&filled(&MemDisk::new(), keys_of(None), value_len))
}

#[test]
fn what_remains_takes_little_more_than_in_a_new_file() {
    for value_len in [100, 500, 1050, 1400, 2100, 2800, 4200, 9000] {
        let (at_once, piecemeal) = (used_percent(value_len, 1), used_percent(value_len, 60));
        assert!(at_once <= 110 && piecemeal <= 140, "{value_len} bytes: {at_once}% and {piecemeal}%");
    }
}

#[test]
fn a_deletion_rewrites_only_its_leaf_and_the_two_next_to_it() {
    let disk = MemDisk::new();
    let mut db = filled(&disk, 0..100, 3000);
    let (before, mut batch) = (db.stats().high_water, Batch::new());
    batch.delete(BUCKET, key(4));
    db = commit(&disk, db, batch).0;
    assert!(db.stats().high_water.0 <= before.0 + 8, "{before:?}, {:?}", db.stats());
}
