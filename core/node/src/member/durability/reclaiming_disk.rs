//! The disk of a running member. Before a write fails for lack of space, it removes the files that Go etcd would not have.
//!
//! Any thread may find the disk full, so this needs nothing but the directory and the index of the newest snapshot.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use types::LogIndex;
use vfs::{Disk, ErrorKind, File, LockKind, OpenMode, Result, View};

/// The files that a member can do without.
pub(crate) struct Expendable {
    disk: Arc<dyn Disk>,
    snap_dir: PathBuf,
    wal_dir: PathBuf,
    /// `--max-wals`.
    wals_kept: usize,
    /// No boot needs the segments before the one with this entry, and the WAL has closed them.
    snapshot_index: AtomicU64,
}

impl Expendable {
    pub fn new(disk: Arc<dyn Disk>, snap_dir: PathBuf, wal_dir: PathBuf, wals_kept: usize) -> Arc<Self> {
        Arc::new(Self { disk, snap_dir, wal_dir, wals_kept, snapshot_index: AtomicU64::new(0) })
    }

    /// The disk itself, for files that must not displace others.
    pub fn plain_disk(&self) -> Arc<dyn Disk> {
        self.disk.clone()
    }

    /// Call it once the snapshot's WAL record is durable.
    pub fn snapshot_saved(&self, index: LogIndex) {
        self.snapshot_index.store(index.0, Ordering::Release);
    }

    /// Removes one expendable file, the least valuable first. Returns whether there was one.
    fn remove_one(&self) -> bool {
        crate::SnapshotReceiver::discard_if_idle(&*self.disk, &self.snap_dir)
            || bolt::IndexWriter::discard(&*self.disk, &self.snap_dir.with_file_name(INDEX_FILE_NAME))
            || super::received_index::discard(&*self.disk, &self.snap_dir)
            || self.remove_oldest_segment().unwrap_or(false)
    }

    /// Removes the oldest WAL segment beyond `--max-wals` if boot does not need it. A lagging member then gets a snapshot instead.
    fn remove_oldest_segment(&self) -> wal::Result<bool> {
        let needed = LogIndex(self.snapshot_index.load(Ordering::Acquire));
        if self.wals_kept == 0 || needed == LogIndex(0) {
            return Ok(false);
        }
        let names = wal::segments(&*self.disk, &self.wal_dir)?;
        if names.len() <= self.wals_kept || names[1].first_index > needed {
            return Ok(false);
        }
        // A crash must not leave an older segment without the next one, also if a purge is in progress.
        self.disk.sync_dir(&self.wal_dir)?;
        match self.disk.remove_file(&self.wal_dir.join(names[0].to_string())) {
            // If another thread was first, its space is free too.
            Err(error) if error.kind != ErrorKind::NotFound => return Err(error.into()),
            _ => self.disk.sync_dir(&self.wal_dir)?,
        }
        Ok(true)
    }

    /// Repeats an operation that finds the disk full, for as long as `may_repeat` and a file can be removed.
    fn with_room<T>(&self, may_repeat: impl Fn() -> bool, operation: impl Fn() -> Result<T>) -> Result<T> {
        loop {
            match operation() {
                Err(error) if error.kind == ErrorKind::NoSpace && may_repeat() && self.remove_one() => {}
                result => return result,
            }
        }
    }
}

/// In `member/`, like the checksum file.
pub(crate) const INDEX_FILE_NAME: &str = vfs::PrivateFile::Index.name();

/// A disk that removes expendable files and retries when a write finds it full. An fsync is never retried.
pub(crate) struct ReclaimingDisk(pub Arc<Expendable>);

impl Disk for ReclaimingDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>> {
        if mode == OpenMode::Read {
            return self.0.disk.open(path, mode);
        }
        let file = self.0.with_room(|| true, || self.0.disk.open(path, mode))?;
        Ok(Arc::new(ReclaimingFile { file, expendable: self.0.clone() }))
    }

    fn make_room(&self, dir: &Path, wanted_bytes: u64) -> Result<u64> {
        loop {
            let free = self.0.disk.make_room(dir, wanted_bytes)?;
            if free >= wanted_bytes || !self.0.remove_one() {
                return Ok(free);
            }
        }
    }

    fn list(&self, dir: &Path) -> Result<Vec<String>> {
        self.0.disk.list(dir)
    }

    fn exists(&self, path: &Path) -> Result<bool> {
        self.0.disk.exists(path)
    }

    fn create_dir_all(&self, path: &Path, mode: u32) -> Result<()> {
        self.0.disk.create_dir_all(path, mode)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.0.disk.rename(from, to)
    }

    fn free_bytes(&self, dir: &Path) -> Result<u64> {
        self.0.disk.free_bytes(dir)
    }

    fn remove_file(&self, path: &Path) -> Result<()> {
        self.0.disk.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> Result<()> {
        self.0.disk.remove_dir_all(path)
    }

    fn remove_dir_if_empty(&self, path: &Path) -> Result<()> {
        self.0.disk.remove_dir_if_empty(path)
    }

    fn sync_dir(&self, dir: &Path) -> Result<()> {
        self.0.disk.sync_dir(dir)
    }
}

struct ReclaimingFile {
    file: Arc<dyn File>,
    expendable: Arc<Expendable>,
}

impl ReclaimingFile {
    fn with_room(&self, operation: impl Fn() -> Result<()>) -> Result<()> {
        self.expendable.with_room(|| self.file.may_repeat_writes(), operation)
    }
}

impl File for ReclaimingFile {
    fn write_at(&self, offset: u64, data: &[u8]) -> Result<()> {
        self.with_room(|| self.file.write_at(offset, data))
    }

    fn append_at(&self, offset: u64, data: &[u8]) -> Result<()> {
        self.with_room(|| self.file.append_at(offset, data))
    }

    fn set_len(&self, len: u64) -> Result<()> {
        self.with_room(|| self.file.set_len(len))
    }

    fn allocate(&self, len: u64) -> Result<()> {
        self.with_room(|| self.file.allocate(len))
    }

    fn may_repeat_writes(&self) -> bool {
        self.file.may_repeat_writes()
    }

    fn path(&self) -> &Path {
        self.file.path()
    }

    fn set_path(&self, path: &Path) {
        self.file.set_path(path);
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> Result<usize> {
        self.file.read_at(offset, buf)
    }

    fn next_data(&self, offset: u64) -> Option<u64> {
        self.file.next_data(offset)
    }

    fn read_uncached_at(&self, offset: u64, buf: &mut [u8]) -> Result<usize> {
        self.file.read_uncached_at(offset, buf)
    }

    fn len(&self) -> Result<u64> {
        self.file.len()
    }

    fn try_lock(&self, kind: LockKind) -> Result<()> {
        self.file.try_lock(kind)
    }

    fn unlock(&self) {
        self.file.unlock();
    }

    fn view(&self) -> Result<Arc<dyn View>> {
        self.file.view()
    }

    fn sync_data(&self) -> Result<()> {
        self.file.sync_data()
    }

    fn sync_data_paced(&self) -> Result<()> {
        self.file.sync_data_paced()
    }

    fn write_back_paced(&self) -> Result<()> {
        self.file.write_back_paced()
    }

    fn begin_write_back(&self) -> Result<()> {
        self.file.begin_write_back()
    }
}
