//! The hash of the whole backend file, read in bounded steps.

use crate::Result;
use crate::hash::{DbHash, Skips};
use crate::range::STEP_BYTES_MAX;
use std::collections::VecDeque;

/// Computes the Hash RPC over a committed state of the file, in steps. It skips records that differ between healthy members.
pub struct FileHashRead {
    root: bolt::Root,
    hash: DbHash,
    /// The buckets that are not done, the one in progress first.
    buckets: VecDeque<Vec<u8>>,
    /// Where to go on in it; none before its first record.
    next: Option<Vec<u8>>,
}

impl FileHashRead {
    /// Begins the hash of `root`.
    pub fn new(root: bolt::Root) -> Self {
        let buckets = root.bucket_names().map(<[u8]>::to_vec).collect();
        Self { root, hash: DbHash::new(Skips::MemberOwn), buckets, next: None }
    }

    /// Does a bounded part of the work: about `records` records, and few more than [`STEP_BYTES_MAX`] bytes. Returns the
    /// hash at the end.
    ///
    /// # Errors
    /// [`crate::Error::Backend`] for the file.
    pub fn step(&mut self, records: usize) -> Result<Option<u32>> {
        let (mut seen, mut bytes) = (0, 0);
        while let Some(name) = self.buckets.front() {
            if self.next.is_none() {
                self.hash.bucket(name);
            }
            let start = self.next.take().unwrap_or_default();
            let mut cursor = self.root.bucket(name).expect("a name from the list of names").cursor(&start);
            while let Some((key, value)) = cursor.next()? {
                if seen >= records.max(1) || bytes >= STEP_BYTES_MAX {
                    self.next = Some(key.to_vec());
                    return Ok(None);
                }
                self.hash.feed(key, value);
                seen += 1;
                bytes += key.len() + value.len();
            }
            self.buckets.pop_front();
        }
        Ok(Some(self.hash.finish()))
    }
}
