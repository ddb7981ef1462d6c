//! Records that a read needs and the page cache lacks (contract C33).

use crate::data::Data;
use crate::schema::Bucket;
use types::Revision;

/// While the file seems cached, point reads check the page cache for only one in this many revisions.
const SAMPLE_DIVISOR: i64 = 64;

/// Blocking work that lets a read go on without waiting for the disk. It pins the pages of one state of the file.
pub struct Fetch {
    root: bolt::Root,
    revisions: Vec<Revision>,
}

impl Fetch {
    /// Returns once the records are in the page cache. Errors are left to the read.
    pub fn run(self) {
        let keys: Vec<_> = self.revisions.iter().map(|revision| revision.to_key()).collect();
        self.root.bucket(Bucket::Key.name().as_bytes()).inspect(|bucket| bucket.fetch(&keys));
    }
}

impl std::fmt::Debug for Fetch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Fetch({} records)", self.revisions.len())
    }
}

impl Data {
    /// If reading the records of `batch` would wait for the disk: the work that fetches those of `ahead`, which begins with them.
    pub fn fetch_for(&self, batch: &[Revision], ahead: impl FnOnce() -> Vec<Revision>) -> Option<Fetch> {
        let root = &self.file().root;
        let is_sample = batch.len() > 1 || batch.first()?.main % SAMPLE_DIVISOR == 0;
        // A buffered record leads to the last leaf, which every commit uses.
        let bucket = root.bucket(Bucket::Key.name().as_bytes())?;
        let would_wait = bucket.would_wait(batch.len(), |at| batch[at].to_key(), is_sample);
        would_wait.then(|| Fetch { root: root.clone(), revisions: ahead() })
    }
}
