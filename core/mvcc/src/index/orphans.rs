//! The tombstones in the file whose puts are compacted.
//!
//! The file keeps a tombstone at exactly the compacted revision, for watchers. No read needs its key, so the index does not
//! hold that: otherwise deleting keys and compacting at the current revision would free no memory. Only a compaction that is
//! resumed after a restart asks for these, in order to keep their records.

use types::Revision;

#[derive(Debug, Default)]
pub(super) struct Orphans {
    /// Runs of consecutive sub revisions, as the first and the length. A deletion numbers its keys in order, so these are few.
    runs: Vec<(Revision, i64)>,
    /// The main revision of the newest record that is in no key's history.
    pub newest_unindexed: i64,
}

impl Orphans {
    pub fn note_unindexed(&mut self, main: i64) {
        self.newest_unindexed = self.newest_unindexed.max(main);
    }

    pub fn push(&mut self, revision: Revision) {
        self.note_unindexed(revision.main);
        match self.runs.last_mut() {
            Some((first, len)) if Revision::new(first.main, first.sub + *len) == revision => *len += 1,
            _ => self.runs.push((revision, 1)),
        }
    }

    pub fn append(&mut self, mut other: Self) {
        self.runs.append(&mut other.runs);
        self.note_unindexed(other.newest_unindexed);
    }

    /// Adds those that a compaction at `at` keeps to `keep`, and forgets all that are not above it.
    pub fn compact(&mut self, at: i64, keep: &mut Vec<Revision>) {
        for (first, len) in self.runs.extract_if(.., |(first, _)| first.main <= at) {
            if first.main == at {
                keep.extend((first.sub..first.sub + len).map(|sub| Revision::new(at, sub)));
            }
        }
        self.runs.shrink_to_fit();
    }
}
