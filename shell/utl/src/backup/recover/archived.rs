//! The keys that a restored database has under a prefix. Only hashes and revisions are kept in memory, no keys or values.

use backend::Bucket;
use bolt::Root;
use cli::{Failure, Progress};
use mvcc::RecordHead;
use prost::Message as _;
use proto::mvccpb::KeyValue;
use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use types::Revision;

pub(super) struct Archived<'a> {
    root: &'a Root,
    /// The newest record of each key that is not deleted, oldest first.
    records: Vec<Revision>,
}

impl<'a> Archived<'a> {
    pub fn find(root: &'a Root, prefix: &[u8]) -> Result<Self, Failure> {
        let Some(bucket) = root.bucket(Bucket::Key.name().as_bytes()) else {
            return Ok(Self { root, records: Vec::new() });
        };
        // 128 bits with a random key: no archive can be made to collide.
        let hashers: [RandomState; 2] = Default::default();
        let mut newest = HashMap::new();
        let (mut cursor, mut progress, mut read) = (bucket.cursor(b""), Progress::new("finding the keys"), 0);
        while let Some((position, value)) = cursor.next().map_err(Failure::error)? {
            let (revision, is_tombstone) = Revision::from_key(position).ok_or_else(|| malformed(position))?;
            let key = RecordHead::parse(value).ok_or_else(|| malformed(position))?.key;
            // A restore with --bump-revision leaves a record without a key.
            if key.starts_with(prefix) && !key.is_empty() {
                let hash = hashers.each_ref().map(|hasher| hasher.hash_one(key));
                if is_tombstone {
                    newest.remove(&hash);
                } else {
                    newest.insert(hash, revision);
                }
            }
            read += (position.len() + value.len()) as u64;
            progress.show(read, root.size_bytes());
        }
        let mut records: Vec<_> = newest.into_values().collect();
        records.sort_unstable();
        Ok(Self { root, records })
    }

    pub fn count(&self) -> u64 {
        self.records.len() as u64
    }

    /// In the order of their last writes.
    pub fn key_values(&self) -> impl Iterator<Item = Result<KeyValue, Failure>> {
        let bucket = self.root.bucket(Bucket::Key.name().as_bytes());
        self.records.iter().map(move |revision| {
            let position = revision.to_key();
            let value = bucket.map(|bucket| bucket.get(&position)).transpose().map_err(Failure::error)?;
            value
                .flatten()
                .and_then(|value| KeyValue::decode(&*value).ok())
                .ok_or_else(|| malformed(&position))
        })
    }
}

fn malformed(position: &[u8]) -> Failure {
    let position = stdx::hex::encode(position);
    Failure::error(format!(
        "record {position} of the restored database is malformed; run etcdutl backup verify"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample::{Compaction, sample};

    #[test]
    fn deleted_keys_and_other_prefixes_are_left_out() {
        let root = sample(Compaction::None);
        let keys = |prefix: &str| {
            let archived = Archived::find(&root, prefix.as_bytes()).unwrap();
            Vec::from_iter(archived.key_values().map(Result::unwrap).map(|found| (found.key, found.value)))
        };
        assert_eq!(keys(""), [("a".into(), "b".into())]);
        assert_eq!(keys("a"), keys(""));
        assert_eq!((keys("foo"), keys("ab")), (Vec::new(), Vec::new()));
    }
}
