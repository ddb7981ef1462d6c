//! The tombstones of a large deletion in the write buffer. They refer to the keys in the index, so that deleting takes
//! next to no memory however many and however long the keys are.

use crate::segment::Record;
use bytes::Bytes;
use std::fmt::Debug;
use std::sync::Arc;
use types::Revision;

/// Up to 64 keys that never change, such as those of one leaf of the index.
pub trait KeyBlock: Debug + Send + Sync {
    /// The value of a tombstone for the key at `position`.
    fn tombstone(&self, position: usize) -> Bytes;

    /// Bytes of memory that a reference keeps allocated.
    fn memory_bytes(&self) -> usize;
}

/// Tombstones in order of revision.
#[derive(Debug, Default)]
pub(crate) struct Tombstones {
    runs: Vec<Run>,
    len: usize,
}

/// Tombstones with consecutive sub revisions, of keys that ascend within one block.
#[derive(Debug)]
struct Run {
    first: Revision,
    keys: Arc<dyn KeyBlock>,
    /// One bit for each key of the block; not zero.
    positions: u64,
}

impl Run {
    fn last(&self) -> Revision {
        Revision::new(self.first.main, self.first.sub + i64::from(self.positions.count_ones()) - 1)
    }
}

impl Tombstones {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn first_revision(&self) -> Option<Revision> {
        self.runs.first().map(|run| run.first)
    }

    pub fn last_revision(&self) -> Option<Revision> {
        self.runs.last().map(Run::last)
    }

    /// Appends the tombstone of the key at `position` of `keys`; `revision` is above all others. Returns the bytes of
    /// memory that this newly refers to.
    pub fn push(&mut self, revision: Revision, keys: Arc<dyn KeyBlock>, position: usize) -> usize {
        assert!(position < u64::BITS as usize, "a block has at most 64 keys");
        let (bit, previous) = (1 << position, Revision::new(revision.main, revision.sub - 1));
        self.len += 1;
        match self.runs.last_mut() {
            Some(run) if Arc::ptr_eq(&run.keys, &keys) && run.last() == previous && run.positions < bit => {
                run.positions |= bit;
                0
            }
            _ => {
                let bytes = size_of::<Run>() + keys.memory_bytes();
                self.runs.push(Run { first: revision, keys, positions: bit });
                bytes
            }
        }
    }

    /// The tombstone at `from` or the first after it, unless that is after `until`.
    pub fn first_within(&self, from: Revision, until: Option<Revision>) -> Option<Record> {
        let run = self.runs.get(self.runs.partition_point(|run| run.last() < from))?;
        let revision = Some(from.max(run.first)).filter(|found| until.is_none_or(|until| *found <= until))?;
        // Each round clears the lowest bit.
        let later = (run.first.sub..revision.sub).fold(run.positions, |bits, _| bits & (bits - 1));
        let value = run.keys.tombstone(later.trailing_zeros() as usize);
        Some(Record { revision, is_tombstone: true, value })
    }
}
