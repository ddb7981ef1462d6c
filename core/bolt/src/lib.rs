//! The file format of bbolt: a B+tree of named buckets in one file of pages, copied on write.
//!
//! Layer: above `vfs`. [`Db`] is the one writer of a file (contract C6); [`Root`] is an immutable committed state that
//! any number of readers hold and read without locks; [`Batch`] is what a commit merges into the tree.
//!
//! **Format.** Pages 0 and 1 hold the meta of the two newest transactions, each guarded by a checksum; the valid one
//! with the higher transaction id counts. All other pages belong to a tree (branch and leaf pages, an element too
//! large for its page overflows into pages after it), to a stored list of free pages, or are free. The root tree
//! maps bucket names to the roots of their trees; a small bucket lies inline in its descriptor. We never store a list
//! of free pages: as in etcd it is found again when the file is opened, in the same pass that hands every KV to the
//! caller (contract C22).
//!
//! **A commit** merges a sorted batch into the tree from the leaves up. Every page it changes gets a new place; the old
//! page is reused once neither a [`Root`] that someone holds nor the meta that a crash may fall back to can reach it.
//! New pages are durable before the meta that points at them is written (contract C1).
//!
//! **Never trusted:** the bytes of a file. Offsets, counts, page ids and depths are checked where they are used, and a
//! walk visits no page twice, so a corrupt file is an error and never a panic, a hang or an unbounded allocation
//! (contract C18).
//!
//! **Checksums.** A file opened with [`SideFiles::Checksums`] has a checksum for every live page. Opening, commits, cursors,
//! images and a [`Scrub`] verify them; a lookup verifies the key-value that it
//! returns, against a checksum kept in memory. After the first finding, every read and commit fails.
//!
//! Not supported, since etcd has none: buckets in buckets, and plain keys in the root.

mod append;
mod arena;
mod batch;
mod checksum_file;
mod checksums;
mod cursor;
mod cuts;
mod db;
mod diagnose;
mod error;
mod format;
mod freelist;
mod image;
mod index_file;
mod load;
mod lookup;
mod meta_digest;
mod output;
mod page;
mod page_cache;
mod root;
mod scrub;
mod space;
mod update;
mod verify;
mod walk;

pub use batch::Batch;
pub use checksum_file::{Watermark, watermark};
pub use cursor::Cursor;
pub use db::open::{Options, SideFiles};
pub use db::{Db, Stats};
pub use diagnose::{Affected, Change, Diagnosis, Mismatch, diagnose};
pub use error::{Error, Result};
pub use format::{MAX_KEY_LEN, PageId, TxId};
pub use image::Image;
pub use index_file::{IndexBuilder, IndexPolicy, IndexStep, IndexUse, IndexWriter};
pub use load::{Loader, Sequential};
pub use page::Value;
pub use root::{Bucket, Report, Root};
pub use scrub::{Scrub, Scrubbed, WrittenScrub};
pub use verify::{Rebuild, Verified, verify};
