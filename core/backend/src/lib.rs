//! The backend: etcd's buckets in a bbolt file, with a write buffer and a single writer.
//!
//! Layer: above `bolt`. Apply writes into a [`Buffer`] and never waits for the disk. [`Buffer::freeze`] cuts it between
//! entries; one [`Frozen`] becomes one bolt transaction that also holds the consistent index of its last entry
//! (contract C5). The [`Writer`] is the only one that changes the file and takes its tasks in order (contract C6).
//! Readers use a [`Data`]: buffer segments plus a pinned bolt root, an immutable whole.
//!
//! The `key` bucket's part of the buffer is an append-only [`Segment`] addressed by revision and shared with readers
//! (contract C19); all other buckets are maps of apply's own, read by others only once frozen.

mod buffer;
mod compaction;
mod data;
mod defragment;
mod fetch;
mod hash;
mod schema;
mod segment;
mod spans;
mod tombstones;
mod writer;

pub use buffer::{Buffer, Consistent, Frozen, Limits};
pub use compaction::{Compaction, Garbage};
pub use data::{Data, FileState};
pub use defragment::{Defragmentation, defragment};
pub use fetch::Fetch;
pub use hash::CompactionHash;
pub use schema::{
    AUTH_ENABLED, AUTH_REVISION, Bucket, CLUSTER_DOWNGRADE, CLUSTER_VERSION, META_CONF_STATE,
    META_CONSISTENT_INDEX, META_FINISHED_COMPACT, META_SCHEDULED_COMPACT, META_STORAGE_VERSION, META_TERM,
};
pub use segment::{Record, Segment};
pub use tombstones::KeyBlock;
pub use writer::{Event, NewestFile, Task, Writer, WriterStep};

/// What the backend can fail with.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// An error of the bbolt file.
    #[error(transparent)]
    Bolt(#[from] bolt::Error),
    /// The key index refers to a record that the file lacks, so the file is corrupt.
    #[error("bucket key has no record of revision {0}")]
    MissingRevision(types::Revision),
    /// A bucket that every directory has is not there.
    #[error("bucket {0} is missing")]
    MissingBucket(&'static str),
}

/// `Result` of this crate.
pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;
