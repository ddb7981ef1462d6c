//! The errors of the WAL.

use std::path::PathBuf;
use types::LogIndex;

const REMEDY: &str = types::advice!(wal_unusable);

/// `Result` of an operation on the WAL.
pub type Result<T> = std::result::Result<T, Error>;

/// A failed operation on the WAL, by what the caller can do next.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The disk failed. If it was a write or an fsync of the WAL, the member must stop.
    #[error(transparent)]
    Disk(#[from] vfs::Error),
    /// Another process has the WAL open.
    #[error("lock {}: another process has the WAL open; stop that process or change --wal-dir", path.display())]
    InUse {
        /// The locked segment.
        path: PathBuf,
    },
    /// There is a WAL already where one was to be made.
    #[error("create WAL {}: it already exists", dir.display())]
    AlreadyExists {
        /// The directory of the WAL.
        dir: PathBuf,
    },
    /// No run of consecutive segments reaches back to the wanted index.
    #[error("open WAL {}: segments are missing from index {index} on; {REMEDY}", dir.display())]
    NoSegment {
        /// The directory of the WAL.
        dir: PathBuf,
        /// Where reading was to start.
        index: LogIndex,
    },
    /// A segment is corrupt, or belongs to another WAL.
    #[error("read WAL {} at offset {offset}: expected {expected}, found {found}; the WAL is corrupt: {REMEDY}", path.display())]
    Corrupt {
        /// The segment.
        path: PathBuf,
        /// Where the frame starts, in bytes.
        offset: u64,
        /// What belongs there.
        expected: String,
        /// What is there.
        found: String,
    },
    /// The WAL has the wanted snapshot's index under another term.
    #[error("read WAL at snapshot {index}: expected term {expected_term}, found {found_term}; {REMEDY}")]
    SnapshotMismatch {
        /// Index of the snapshot.
        index: LogIndex,
        /// Term of the snapshot asked for.
        expected_term: u64,
        /// Term in the WAL.
        found_term: u64,
    },
    /// An earlier write or fsync failed, so nothing is known about what is durable. The member must stop.
    #[error("write WAL {}: an earlier write failed; check the disk, then restart the member", dir.display())]
    Poisoned {
        /// The directory of the WAL.
        dir: PathBuf,
    },
}
