//! The write-ahead log: etcd's segments, byte for byte.
//!
//! Layer: above `proto`, `types` and `vfs`. It stores Raft's durable state: entries, hard states and snapshot records. It never decides
//! what to write, and never retries: after a failed write or fsync, every later write fails ([`Error::Poisoned`]).
//!
//! **Format** (etcd 3.4 to 3.7, `docs/internals/formats/wal.md 1 to 3`): segments `<sequence>-<index>.wal`, each a run of
//! frames. A frame is a length word, a [`proto::walpb::Record`] and padding to eight bytes; `frame` and `record`
//! hold these. One running CRC-32C covers the data of all records, across segments; it does not cover a record's
//! type or length, which `bit_flip` checks by other means. Zero bytes after the last frame are
//! space reserved for later.
//!
//! **Writing.** One call is one write, then at most one fsync: [`Wal::save`] fsyncs iff there are entries or term or
//! vote changed, as in etcd; a commit index alone waits for the next fsync. A mark follows each fsync, and is not
//! fsynced itself. Unlike etcd nothing is held back in a buffer.
//! Past [`Options::segment_size_bytes`] the WAL goes on in a new segment, which gets its final name only
//! when its first records are durable.
//!
//! **Reading.** A frame that a crash cut short at the end of the last segment is dropped
//! after a copy of the file was set aside. If later records show that it was fsynced (`hole`), it is [`Error::Corrupt`], like
//! everything else that does not fit.
//! A last SNAPSHOT that no commit index covers is dropped as well.
//! Whatever follows the last frame is erased durably before the first new write, so that old bytes can never
//! complete a new frame. `settle` does that, and rewrites what a failed fsync may have left only in the page cache.
//!
//! Contracts: C1 (split-phase), C2 (order of state and snapshot records), C3 (what is durable when `save` returns).

mod bit_flip;
mod error;
mod frame;
mod hole;
mod order;
mod overwritten;
mod read_back;
mod reader;
mod record;
mod repair;
mod replay;
mod scrub;
mod segment;
mod settle;
pub mod snap;
mod tail;
mod writer;
#[cfg(test)]
mod writer_test;

pub use error::{Error, Result};
pub use read_back::Wanted;
pub use replay::{
    Ending, Replay, TornTail, ending, newest_metadata, newest_snapshot, read_only, valid_snapshots,
};
pub use scrub::{Scrub, Synced};
pub use segment::{SegmentName, exists, segments};
pub use tail::{Committed, Tail};
pub use writer::{DEFAULT_SEGMENT_SIZE_BYTES, Options, Wal};
