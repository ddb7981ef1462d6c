//! The multi-version key space: index, views, ranges, transactions, compaction, hashes.
//!
//! Layer: above `backend`. One writer, apply, through [`Store`] and [`WriteTxn`]; any number of readers through [`View`],
//! which is one immutable state (contract C5). Nothing here waits for the disk.
//!
//! The index ([`Index`]) says which revisions a key has; the records themselves are in the backend's buffer segments
//! and its file ([`backend::Data`]). A compaction first raises the compacted revision, then drops from the index, then
//! deletes from the file; a reader checks the compacted revision *after* it has read the index (contract C4), so what
//! it uses was complete.

mod answer;
mod budget;
mod chunks;
mod file_hash_read;
mod hash;
mod hash_read;
mod index;
mod key_pair;
mod range;
mod record;
mod sort;
mod txn;
mod usage;
mod view;
pub mod watch;

pub use answer::{PIECE_BYTES, RangeAnswer};
pub use backend::Fetch;
pub use budget::Budget;
pub use chunks::{ChunkLimits, RangeChunk, RangeChunks};
pub use file_hash_read::FileHashRead;
pub use hash::{BadRevisionKey, DbHash, HASH_OF_NO_RECORDS, HashKv, Skips};
pub use hash_read::{HashAnswer, HashRead};
pub use index::{
    Changes, Compaction as IndexCompaction, Found, Index, KeepSet, KeyRange, OutOfOrder, Record, Records,
    Restorer, Scan, SplitKey,
};
pub use range::{RangeRead, STEP_BYTES_MAX};
pub use record::RecordHead;
pub use txn::{Counts, PausedTxn, Put, PutDone, Store, WriteTxn};
pub use usage::HistoryCount;
pub use view::{CompactionHold, View, ViewBudget};

/// What reading and writing can fail with.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// The revision is below the compacted one.
    #[error("revision is compacted")]
    Compacted,
    /// The revision is above the current one.
    #[error("revision is in the future")]
    FutureRevision,
    /// A value or lease was to be kept and there is no key.
    #[error("key not found")]
    KeyNotFound,
    /// A compaction overtook a read that did not name its revision: read again on a fresh view.
    #[error("the revision was compacted during the read; retry")]
    Overtaken,
    /// The read has held its view for too long, or the view is older than the read: retry on a fresh view.
    #[error("the read's backend view was released; retry")]
    Outlived,
    /// A stored record does not decode.
    #[error("malformed record: {0}")]
    BadRecord(String),
    /// An error of the backend.
    #[error(transparent)]
    Backend(#[from] backend::Error),
}

impl Error {
    /// [`Error::BadRecord`] for the record at `revision`. Marks the file of `data` as corrupt.
    #[cold]
    pub(crate) fn bad_record(data: &backend::Data, revision: types::Revision, what: String) -> Self {
        data.report_bad_record(revision, &what);
        Self::BadRecord(what)
    }
}

impl From<bolt::Error> for Error {
    fn from(error: bolt::Error) -> Self {
        Self::Backend(error.into())
    }
}

/// `Result` of this crate.
pub type Result<T> = std::result::Result<T, Error>;
