//! The tombstones in the file whose puts are compacted.
//!
//! The file keeps a tombstone at exactly the compacted revision, for watchers. No read needs its key, so the index does not
//! hold that: otherwise deleting keys and compacting at the current revision would free no memory. Only a compaction that is
//! resumed after a restart asks for these, in order to keep their records.

use types::Revision;

/// Runs of consecutive sub revisions, as the first and the length. A deletion numbers its keys in order, so these are few.
#[derive(Debug, Default)]
pub(super) struct Orphans(Vec<(Revision, i64)>);

impl Orphans {
    pub fn push(&mut self, revision: Revision) {
        match self.0.last_mut() {
            Some((first, len)) if Revision::new(first.main, first.sub + *len) == revision => *len += 1,
            _ => self.0.push((revision, 1)),
        }
    }

    pub fn append(&mut self, mut other: Self) {
        self.0.append(&mut other.0);
    }

    /// Adds those that a compaction at `at` keeps to `keep`, and forgets all that are not above it.
    pub fn compact(&mut self, at: i64, keep: &mut Vec<Revision>) {
        for (first, len) in self.0.extract_if(.., |(first, _)| first.main <= at) {
            if first.main == at {
                keep.extend((first.sub..first.sub + len).map(|sub| Revision::new(at, sub)));
            }
        }
        self.0.shrink_to_fit();
    }
}
