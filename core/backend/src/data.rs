//! One immutable state of the stored records.

use crate::schema::Bucket;
use crate::segment::{Record, Segment};
use crate::{Error, Result};
use bytes::Bytes;
use std::ops::ControlFlow;
use std::sync::Arc;
use types::Revision;

/// The callback of a scan, which receives each record's key and value.
pub(crate) type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;

/// A committed state of the file.
#[derive(Clone)]
pub struct FileState {
    /// Its pages, pinned.
    pub root: bolt::Root,
    /// Bytes of the pages that this state uses. Replaced pages do not count, even while a reader keeps them from being reused.
    pub in_use_bytes: u64,
}

impl FileState {
    /// The newest committed state of `db`.
    pub fn of(db: &bolt::Db) -> Self {
        let stats = db.stats();
        let root = db.root();
        let in_use_bytes =
            root.size_bytes() - (stats.free_pages + stats.pending_pages) * u64::from(stats.page_size);
        Self { root, in_use_bytes }
    }

    /// Bytes up to the high-water mark: what etcd calls the size of the database.
    pub fn size_bytes(&self) -> u64 {
        self.root.size_bytes()
    }

    /// `dbSizeInUse`. Commits alternate between a few pages, which no defragmentation frees for long and which Go etcd counts
    /// as in use. They are half of a nearly empty file, and would trigger alerts on the ratio of the two sizes.
    pub fn reported_in_use_bytes(&self) -> u64 {
        const IN_USE_PAGES_MIN: u64 = 16;
        self.in_use_bytes.max(self.size_bytes().min(IN_USE_PAGES_MIN * u64::from(self.root.page_size())))
    }
}

/// The number of records from which a batched lookup is used.
const MANY: usize = 4;

/// Buffer segments in order, then the pinned root of the file below them.
#[derive(Clone)]
pub struct Data {
    /// Frozen segments, oldest first, and the active one last.
    segments: Vec<Arc<Segment>>,
    file: FileState,
}

impl Data {
    /// The state of `file` with `segments` (oldest first) above it.
    pub fn new(file: FileState, segments: Vec<Arc<Segment>>) -> Self {
        Self { segments, file }
    }

    /// The committed state below the buffers.
    pub fn file(&self) -> &FileState {
        &self.file
    }

    /// Hands the encoded `mvccpb.KeyValue` of the put at `revision` to `use_value`, verified if it comes from the file.
    ///
    /// # Errors
    /// [`Error::MissingRevision`] if there is none: the caller took the revision from the index, so it must exist.
    /// [`bolt::Error::Corrupt`] if it fails verification.
    pub fn with_value<R>(&self, revision: Revision, use_value: impl FnOnce(&[u8]) -> R) -> Result<R> {
        for segment in self.segments.iter().rev() {
            if let Some(value) = segment.get(revision) {
                return Ok(use_value(&value));
            }
        }
        let bucket = self.key_bucket()?;
        match bucket.get(&revision.to_key())? {
            Some(value) => Ok(use_value(&value)),
            None => Err(self.missing(revision)),
        }
    }

    /// As [`Data::with_value`] for each of `revisions`, in their order, and faster if they are many.
    ///
    /// # Errors
    /// As [`Data::with_value`]; nothing is handed over after the first one.
    pub fn with_each(&self, revisions: &[Revision], mut use_value: impl FnMut(&[u8])) -> Result<()> {
        let first_buffered = (revisions.len() >= MANY).then(|| self.first_buffered()).flatten();
        let is_buffered = |revision: &Revision| first_buffered.is_some_and(|first| *revision >= first);
        // Buffered records are not looked up in the file, where a miss verifies every page on its path.
        for run in revisions.chunk_by(|one, next| is_buffered(one) == is_buffered(next)) {
            if run.len() < MANY || is_buffered(&run[0]) {
                run.iter().try_for_each(|revision| self.with_value(*revision, &mut use_value))?;
            } else {
                self.with_each_stored(run, &mut use_value)?;
            }
        }
        Ok(())
    }

    fn with_each_stored(&self, revisions: &[Revision], mut use_value: impl FnMut(&[u8])) -> Result<()> {
        let keys: Vec<_> = revisions.iter().map(|revision| revision.to_key()).collect();
        let mut result = Ok(());
        self.key_bucket()?.get_each(&keys, |place, value| match value {
            _ if result.is_err() => {}
            Some(value) => use_value(value),
            None => result = Err(self.missing(revisions[place])),
        })?;
        result
    }

    /// A copy of the encoded `mvccpb.KeyValue` of the put at `revision`; errors as [`Data::with_value`].
    pub fn value(&self, revision: Revision) -> Result<Bytes> {
        for segment in self.segments.iter().rev() {
            if let Some(value) = segment.get(revision) {
                return Ok(value);
            }
        }
        let value = self.key_bucket()?.get(&revision.to_key())?;
        value.as_deref().map(Bytes::copy_from_slice).ok_or_else(|| self.missing(revision))
    }

    /// The length of the record at `revision`, which is neither read nor verified. For estimates, and for a length that is
    /// checked when the record is read.
    ///
    /// # Errors
    /// As [`Data::with_value`].
    pub fn unverified_len(&self, revision: Revision) -> Result<usize> {
        match self.segments.iter().rev().find_map(|segment| segment.get(revision)) {
            Some(value) => Ok(value.len()),
            None => {
                self.key_bucket()?.unverified_len(&revision.to_key())?.ok_or_else(|| self.missing(revision))
            }
        }
    }

    /// Marks the file as corrupt ([`bolt::Root::corruption`]) because of the record at `revision`.
    #[cold]
    pub fn report_bad_record(&self, revision: Revision, what: &str) {
        let what = format!("record of revision {revision}: {what}");
        self.file.root.report_bad_record(Bucket::Key.name().as_bytes(), &revision.to_key(), what);
    }

    fn missing(&self, revision: Revision) -> Error {
        self.report_bad_record(revision, "missing");
        Error::MissingRevision(revision)
    }

    /// Visits the records of bucket `key` from `from` on, in order and including tombstones. Returns the revision of the record at which
    /// `visit` broke, or `None` at the end.
    ///
    /// # Errors
    /// The file is corrupt, or lacks the `key` bucket.
    pub fn scan(&self, from: Revision, visit: &mut Visit<'_>) -> Result<Option<Revision>> {
        let rest = self.visit_from(from, visit)?;
        // `visit` cannot fail, but its own reads may have found corruption.
        self.file.root.ensure_sound()?;
        Ok(rest)
    }

    fn visit_from(&self, from: Revision, visit: &mut Visit<'_>) -> Result<Option<Revision>> {
        let in_segments = self.first_buffered();
        if in_segments.is_none_or(|first| from < first) {
            let bucket = self.key_bucket()?;
            let mut cursor = bucket.cursor(&from.to_key());
            while let Some((key, value)) = cursor.next()? {
                let Some((revision, _)) = Revision::from_key(key) else { continue };
                if in_segments.is_some_and(|first| revision >= first) {
                    break;
                }
                if visit(key, value).is_break() {
                    return Ok(Some(revision));
                }
            }
        }
        let mut next = from;
        for segment in &self.segments {
            while let Some(record) = segment.at_or_after(next) {
                let Record { revision, value, .. } = &record;
                if record.with_key(|key| visit(key, value)).is_break() {
                    return Ok(Some(*revision));
                }
                next = Revision::new(revision.main, revision.sub + 1);
            }
        }
        Ok(None)
    }

    fn first_buffered(&self) -> Option<Revision> {
        self.segments.iter().find_map(|segment| segment.first_revision())
    }

    fn key_bucket(&self) -> Result<bolt::Bucket<'_>> {
        let name = Bucket::Key.name();
        self.file.root.bucket(name.as_bytes()).ok_or(Error::MissingBucket(name))
    }
}
