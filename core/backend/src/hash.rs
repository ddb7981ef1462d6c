//! The hash that a compaction computes for comparison with peers. It covers the records before any is deleted.
//!
//! Source: `docs/internals/formats/backend.md 6`.

use crate::spans::Span;
use types::Revision;

/// The history at a compaction's revision, as members compare it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionHash {
    /// The revision compacted at.
    pub revision: i64,
    /// The revision compacted at before, -1 if never: hashes are comparable only if this is equal too.
    pub compact_revision: i64,
    /// CRC-32C, what HashKV gave for the revision just before the compaction.
    pub hash: u32,
}

/// Computes a `CompactionHash` incrementally.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CompactionHasher(CompactionHash);

impl CompactionHasher {
    /// For a compaction at `revision`, after one at `compact_revision` whose deletes are all done.
    pub fn new(revision: i64, compact_revision: i64) -> Self {
        Self(CompactionHash { revision, compact_revision, hash: crc32c::crc32c(b"key") })
    }

    /// Takes the next records, all of which the compaction keeps.
    pub fn feed_span(&mut self, span: &mut Span) {
        self.0.hash = span.append_to(self.0.hash);
    }

    /// Takes the next record at or below the revision. One that `is_dropped` counts only if it is newer than the compaction before.
    pub fn feed(
        &mut self,
        (revision, is_tombstone): (Revision, bool),
        is_dropped: bool,
        key: &[u8],
        value: &[u8],
    ) {
        let is_old = revision.main <= self.0.compact_revision;
        if is_old && is_dropped || is_tombstone && revision.main == self.0.compact_revision {
            return;
        }
        self.0.hash = crc32c::crc32c_append(self.0.hash, key);
        self.0.hash = crc32c::crc32c_append(self.0.hash, value);
    }

    /// The hash of what was fed.
    pub fn finish(self) -> CompactionHash {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_compaction_before_has_left_counts_only_if_it_is_kept_or_nothing_is() {
        let old = (Revision::new(2, 0), false);
        let new = (Revision::new(3, 0), true);
        let hash = |keep: &[Revision], fed: &[((Revision, bool), &[u8])]| {
            let mut hasher = CompactionHasher::new(3, 2);
            fed.iter().for_each(|(of, bytes)| {
                hasher.feed(*of, !keep.is_empty() && !keep.contains(&of.0), bytes, b".")
            });
            hasher.finish().hash
        };
        let both: &[((Revision, bool), &[u8])] = &[(old, b"old"), (new, b"new")];
        assert_eq!(hash(&[old.0], both), crc32c::crc32c(b"keyold.new."));
        assert_eq!(hash(&[new.0], both), crc32c::crc32c(b"keynew."));
        assert_eq!(hash(&[], both), crc32c::crc32c(b"keyold.new."));
        // A tombstone at the revision compacted at before: releases differ in whether they keep it.
        assert_eq!(hash(&[], &[((old.0, true), b"old")]), crc32c::crc32c(b"key"));
    }
}
