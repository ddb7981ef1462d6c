//! The traits that the real disk and the crashable one share.

use crate::error::Result;
use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;

/// How to open a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// It must exist; writing fails.
    Read,
    /// It must exist.
    ReadWrite,
    /// Created with these permission bits (before the umask) if it is missing.
    Create {
        /// Unix permission bits, as in `0o600`.
        mode: u32,
    },
    /// Created; any earlier content is dropped. The real disk replaces the file, so its links and readers keep theirs.
    Truncate {
        /// Unix permission bits, as in `0o600`.
        mode: u32,
    },
}

/// The two locks of a data directory, which exclude Go's programs and ours from each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockKind {
    /// An exclusive open-file-description record lock over the whole file: log segments.
    OpenFileDescription,
    /// `flock`, exclusive: the backend file.
    FlockExclusive,
    /// `flock`, shared: the backend file when only read.
    FlockShared,
}

#[allow(clippy::len_without_is_empty, reason = "a file is not a collection")]
/// An open file. Dropping the last handle closes it and releases its locks.
pub trait File: Send + Sync {
    /// The path it was opened by, or renamed to, for messages.
    fn path(&self) -> &Path;
    /// Says by which name messages are to call the file from now on, as it is being renamed. Once.
    fn set_path(&self, path: &Path);
    /// Reads at `offset` until `buf` is full or the file ends; returns the bytes read.
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> Result<usize>;
    /// As [`File::read_at`], from the device instead of the page cache where the system allows it.
    fn read_uncached_at(&self, offset: u64, buf: &mut [u8]) -> Result<usize> {
        self.read_at(offset, buf)
    }
    /// The first offset from `offset` on that may hold other bytes than zeros; `None` if there is none.
    fn next_data(&self, offset: u64) -> Option<u64> {
        Some(offset)
    }
    /// Writes all of `data` at `offset`, extending the file if needed. Durable only after a sync.
    fn write_at(&self, offset: u64, data: &[u8]) -> Result<()>;
    /// As [`File::write_at`], where only zeros follow `offset` and nothing else writes the file.
    fn append_at(&self, offset: u64, data: &[u8]) -> Result<()> {
        self.write_at(offset, data)
    }
    /// Whether a write that failed for lack of space may be repeated. On NFS its error can be that of an earlier write,
    /// which is lost and which no fsync reports again.
    fn may_repeat_writes(&self) -> bool {
        false
    }
    /// Length in bytes.
    fn len(&self) -> Result<u64>;
    /// Cuts or extends (with zeros, sparse) to `len` bytes.
    fn set_len(&self, len: u64) -> Result<()>;
    /// Extends to `len` bytes with space reserved on the disk; falls back to [`File::set_len`] where the file system
    /// cannot reserve. The new bytes read as zero.
    fn allocate(&self, len: u64) -> Result<()>;
    /// Takes a lock without waiting; [`crate::ErrorKind::Locked`] if another process has it. **For drivers, and tools
    /// that only read** (contract C1): jobs ask through [`crate::Cx`].
    fn try_lock(&self, kind: LockKind) -> Result<()>;
    /// Gives a lock of the kinds `Flock…` back. Otherwise it ends with the last use of the file, views included.
    fn unlock(&self);
    /// A view of the pages that stays valid while the file grows.
    fn view(&self) -> Result<Arc<dyn View>>;
    /// Makes content and length durable. **For drivers only** (contract C1): core asks through [`crate::Cx`].
    fn sync_data(&self) -> Result<()>;
    /// As [`File::sync_data`], for much that nobody waits for: slower perhaps, and in the way of other files' syncs as
    /// little as can be. **For drivers only.**
    fn sync_data_paced(&self) -> Result<()> {
        self.sync_data()
    }
    /// Has the device write what was written, at the pace of [`File::sync_data_paced`], so it may block for as long. Nothing is
    /// durable by it; an error is that of a failed sync.
    fn write_back_paced(&self) -> Result<()> {
        Ok(())
    }
    /// Has the device begin with what was written, so that a later sync waits for less. Nothing is durable by it;
    /// an error is that of a failed sync.
    fn begin_write_back(&self) -> Result<()> {
        Ok(())
    }
}

/// Reads of a file's pages without a system call each: mapped in production, shared buffers in memory.
pub trait View: Send + Sync {
    /// The `len` bytes at `offset`, or `None` if they reach beyond the end of the file.
    ///
    /// The bytes must not be overwritten while the page is held: bolt writes only pages that no reader can reach,
    /// and copies its meta pages.
    fn page(&self, offset: u64, len: usize) -> Option<Page<'_>>;
    /// Says that `bytes`, of a page of this view, will be read soon: memory may begin to fetch them.
    fn prefetch(&self, bytes: &[u8]) {
        let _ = bytes;
    }
    /// Says that `len` bytes at `offset` will be read soon, and their neighbours will not: a page fault would fetch those too.
    fn will_need(&self, offset: u64, len: u64) {
        let _ = (offset, len);
    }
    /// Whether reading `len` bytes at `offset` would not wait for the device. It may take a system call.
    fn is_cached(&self, offset: u64, len: u64) -> bool {
        let _ = (offset, len);
        true
    }
}

/// Bytes of a [`View`].
pub enum Page<'a> {
    /// Part of a mapping.
    Mapped(&'a [u8]),
    /// A copy.
    Copied(Vec<u8>),
}

impl Deref for Page<'_> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Page::Mapped(bytes) => bytes,
            Page::Copied(bytes) => bytes,
        }
    }
}

/// A name space of files. Paths are as the operator gave them.
///
/// Creating, renaming and removing take effect at once and are durable after [`crate::Cx::sync_dir`] of the parent.
pub trait Disk: Send + Sync {
    /// Opens or creates a file.
    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>>;
    /// The names in a directory, sorted bytewise.
    fn list(&self, dir: &Path) -> Result<Vec<String>>;
    /// Whether a file or directory of that name exists.
    fn exists(&self, path: &Path) -> Result<bool>;
    /// Creates a directory and its missing parents, with the permission bits `mode`; fine if it exists.
    fn create_dir_all(&self, path: &Path, mode: u32) -> Result<()>;
    /// Renames a file or directory, replacing a file of the new name. **For drivers only** (contract C1).
    fn rename(&self, from: &Path, to: &Path) -> Result<()>;
    /// Bytes that can still be written below a directory, about; `u64::MAX` if the file system reports no size.
    fn free_bytes(&self, dir: &Path) -> Result<u64>;
    /// As [`Disk::free_bytes`], for work that a member needs: with fewer than `wanted_bytes` it first frees what it can, and
    /// may block for that. The result includes space that is reserved for this user.
    fn make_room(&self, dir: &Path, wanted_bytes: u64) -> Result<u64> {
        let _ = wanted_bytes;
        self.free_bytes(dir)
    }
    /// Removes a file.
    fn remove_file(&self, path: &Path) -> Result<()>;
    /// Removes a directory with everything in it.
    fn remove_dir_all(&self, path: &Path) -> Result<()>;
    /// Removes a directory unless something is in it.
    fn remove_dir_if_empty(&self, path: &Path) -> Result<()> {
        if self.list(path)?.is_empty() { self.remove_dir_all(path) } else { Ok(()) }
    }
    /// Makes the names in `dir` durable. **For drivers only** (contract C1): core asks through [`crate::Cx`].
    fn sync_dir(&self, dir: &Path) -> Result<()>;
}
