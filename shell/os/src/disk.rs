//! The real disk.

use crate::deferred_close::{self, drop_aside, free_aside, is_unlinked};
use crate::errno::error;
use crate::map::MappedView;
use crate::page_tail::PageTail;
use crate::path_check::PathCheck;
use crate::write_back::{Unsynced, begin_write_back, write_back};
use crate::{lock, unnamed};
use parking_lot::Mutex;
use rustix::fs::{FallocateFlags, Mode, OFlags, StatVfs};
use rustix::io::{Errno, retry_on_intr};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::{DirBuilderExt, MetadataExt as _};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::{fs, io};
use vfs::{Disk, Error, ErrorKind, File, FileName, LockKind, OpenMode, Result, View};

/// Files and directories of the operating system.
#[derive(Clone, Copy, Debug)]
pub struct RealDisk {
    syncs: bool,
    locks_pages: bool,
    checks_paths: bool,
    notes_unreadable_pages: bool,
    /// The user and group that get what is created.
    owner: Option<(u32, u32)>,
}

impl Default for RealDisk {
    fn default() -> Self {
        Self::new()
    }
}

impl RealDisk {
    /// The disk as it is.
    pub fn new() -> Self {
        Self {
            syncs: true,
            locks_pages: false,
            checks_paths: false,
            notes_unreadable_pages: false,
            owner: None,
        }
    }

    /// A disk whose syncs do nothing, for `--unsafe-no-fsync`: what was acknowledged is lost with the power.
    pub fn without_syncs() -> Self {
        Self { syncs: false, ..Self::new() }
    }

    /// The same disk, where pages of mapped files stay in memory once they were read. The system must allow to lock as
    /// much as is mapped, 10 GiB or more.
    pub fn with_locked_pages(self) -> Self {
        Self { locks_pages: true, ..self }
    }

    /// The same disk, where the fsync of a locked file (a WAL segment, the database) fails once that file has been removed,
    /// moved or replaced: no restart would find what is written to it.
    pub fn with_path_checks(self) -> Self {
        Self { checks_paths: true, ..self }
    }

    /// The same disk, where a mapped page that cannot be read leaves a [`vfs::PrivateFile::UnreadablePage`] before the process exits.
    pub fn with_unreadable_page_notes(self) -> Self {
        Self { notes_unreadable_pages: true, ..self }
    }

    /// The same disk, where a new file or directory gets the owner of `model` before anything is written to it. So a tool that root
    /// runs, or that is killed, leaves nothing that the member cannot open.
    pub fn with_owner_of(self, model: &Path) -> Self {
        Self { owner: model.metadata().ok().map(|model| (model.uid(), model.gid())), ..self }
    }

    fn give_to_owner(&self, path: &Path) {
        // Only root may give a file away. One that exists may be left from a run that was killed just here.
        if let Some((user, group)) = self.owner
            && path.symlink_metadata().is_ok_and(|found| found.uid() == 0)
        {
            let _ = std::os::unix::fs::lchown(path, Some(user), Some(group));
        }
    }

    pub(crate) fn open_file(&self, path: &Path, mode: OpenMode) -> Result<RealFile> {
        let (flags, bits) = match mode {
            OpenMode::Read => (OFlags::RDONLY, 0),
            OpenMode::ReadWrite => (OFlags::RDWR, 0),
            OpenMode::Create { mode } => (OFlags::RDWR | OFlags::CREATE, mode),
            OpenMode::Truncate { mode } => (OFlags::RDWR | OFlags::CREATE | OFlags::EXCL, mode),
        };
        let flags = flags | OFlags::CLOEXEC;
        let try_open =
            || retry_with_room(|| true, || rustix::fs::open(path, flags, Mode::from_raw_mode(bits)));
        let unnamed = unnamed::open(path, mode);
        let is_unnamed = unnamed.is_some();
        let opened = match unnamed.unwrap_or_else(try_open) {
            // Only the name is ours: the file may be a link into a backup.
            Err(Errno::EXIST) if flags.contains(OFlags::EXCL) && !is_unnamed => {
                rustix::fs::unlink(path).and_then(|()| try_open())
            }
            opened => opened,
        };
        let fd = opened.map_err(|cause| error("open", path, cause))?;
        if flags.contains(OFlags::CREATE) {
            self.give_to_owner(path);
        }
        let open = OpenFile {
            fd: Some(fd),
            name: FileName::new(path),
            is_unnamed,
            known_len: AtomicU64::new(0),
            locks_pages: self.locks_pages,
            notes_unreadable_pages: self.notes_unreadable_pages,
        };
        // Opening a directory for reading succeeds, and every use of it fails with less clear words.
        if rustix::fs::fstat(open.fd()).is_ok_and(|stat| is_directory(&stat)) {
            return Err(error("open", path, Errno::ISDIR));
        }
        Ok(RealFile {
            open: Arc::new(open),
            unsynced: Unsynced::default(),
            tail: Mutex::default(),
            syncs: self.syncs,
            path_check: self.checks_paths.then(OnceLock::new),
        })
    }
}

fn is_directory(stat: &rustix::fs::Stat) -> bool {
    rustix::fs::FileType::from_raw_mode(stat.st_mode).is_dir()
}

fn free_bytes(dir: &Path, blocks: impl Fn(&StatVfs) -> u64) -> Result<u64> {
    match retry_on_intr(|| rustix::fs::statvfs(dir)) {
        // As ramfs, tmpfs with size=0, and FUSE without statfs do.
        Ok(StatVfs { f_blocks: 0, .. }) | Err(Errno::NOSYS | Errno::OPNOTSUPP) => Ok(u64::MAX),
        Ok(stat) => Ok(blocks(&stat).saturating_mul(stat.f_frsize)),
        Err(cause) => Err(error("stat", dir, cause)),
    }
}

/// The bytes that new files can take on the volume of `path`: none if it is read-only or has no free inode, and `u64::MAX` if it
/// reports no size. Blocks that are reserved for root do not count.
pub fn usable_bytes(path: &Path) -> Option<u64> {
    let blocks = |stat: &StatVfs| {
        let is_read_only = stat.f_flag.contains(rustix::fs::StatVfsMountFlags::RDONLY);
        if is_read_only || (stat.f_files > 0 && stat.f_favail == 0) { 0 } else { stat.f_bavail }
    };
    free_bytes(path, blocks).ok()
}

/// ext4 keeps 5% for root. Its free blocks also include 2%, at most 4,096, that only its own metadata may take.
fn blocks_for_root(stat: &StatVfs) -> u64 {
    stat.f_bfree.saturating_sub((stat.f_blocks / 50).min(4096)).max(stat.f_bavail)
}

/// Makes a system call that needs disk space. On a full disk it is repeated once the removed files are gone.
fn retry_with_room<T>(
    may_repeat: impl Fn() -> bool,
    mut call: impl FnMut() -> rustix::io::Result<T>,
) -> rustix::io::Result<T> {
    match retry_on_intr(&mut call) {
        Err(Errno::NOSPC | Errno::DQUOT) if may_repeat() => {
            deferred_close::finish();
            retry_on_intr(call)
        }
        result => result,
    }
}

impl Disk for RealDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>> {
        Ok(Arc::new(self.open_file(path, mode)?))
    }

    fn list(&self, dir: &Path) -> Result<Vec<String>> {
        let entries = fs::read_dir(dir).map_err(|cause| error("list", dir, cause))?;
        // No name of ours is outside UTF-8; one that is stays visible, though it cannot be opened by what is shown.
        let name = |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
        let mut names =
            entries.map(name).collect::<io::Result<Vec<_>>>().map_err(|cause| error("list", dir, cause))?;
        names.sort_unstable();
        Ok(names)
    }

    fn exists(&self, path: &Path) -> Result<bool> {
        unnamed::exists(path)
            .map_or_else(|| path.try_exists(), Ok)
            .map_err(|cause| error("stat", path, cause))
    }

    fn create_dir_all(&self, path: &Path, mode: u32) -> Result<()> {
        if self.owner.is_some()
            && let Some(parent) =
                path.parent().filter(|parent| !parent.as_os_str().is_empty() && !parent.exists())
        {
            self.create_dir_all(parent, mode)?;
        }
        let mut builder = fs::DirBuilder::new();
        builder
            .recursive(true)
            .mode(mode)
            .create(path)
            .map_err(|cause| error("create directory", path, cause))?;
        self.give_to_owner(path);
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        fs::rename(from, to).map_err(|cause| error("rename", from, cause))
    }

    fn remove_file(&self, path: &Path) -> Result<()> {
        if let Some(removed) = unnamed::remove(path) {
            return removed.map_err(|cause| error("remove", path, cause));
        }
        // Held open over the removal, a large file is freed piece by piece when it is closed here.
        let is_large = |file: &RealFile| file.len().is_ok_and(|len| len > SMALL_BYTES);
        let _open = self.open_file(path, OpenMode::ReadWrite).ok().filter(is_large);
        fs::remove_file(path).map_err(|cause| error("remove", path, cause))
    }

    fn remove_dir_all(&self, path: &Path) -> Result<()> {
        fs::remove_dir_all(path).map_err(|cause| error("remove", path, cause))
    }

    fn remove_dir_if_empty(&self, path: &Path) -> Result<()> {
        match rustix::fs::rmdir(path) {
            Ok(()) | Err(Errno::NOTEMPTY | Errno::EXIST) => Ok(()),
            Err(cause) => Err(error("remove", path, cause)),
        }
    }

    fn free_bytes(&self, dir: &Path) -> Result<u64> {
        free_bytes(dir, |stat| stat.f_bavail)
    }

    fn make_room(&self, dir: &Path, wanted_bytes: u64) -> Result<u64> {
        const EXT4_OVERLAYFS: [u32; 2] = [0xef53, 0x794c_7630];
        let has_root_reserve = rustix::process::geteuid().is_root()
            && rustix::fs::statfs(dir).is_ok_and(|system| EXT4_OVERLAYFS.contains(&(system.f_type as u32)));
        let usable =
            || free_bytes(dir, |stat| if has_root_reserve { blocks_for_root(stat) } else { stat.f_bavail });
        let free = usable()?;
        if free >= wanted_bytes {
            return Ok(free);
        }
        deferred_close::finish();
        usable()
    }

    fn sync_dir(&self, dir: &Path) -> Result<()> {
        if !self.syncs {
            return Ok(());
        }
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        retry_on_intr(|| rustix::fs::open(dir, flags, Mode::empty()))
            .and_then(|fd| retry_on_intr(|| rustix::fs::fsync(&fd)))
            .map_err(|cause| error("sync", dir, cause))
    }
}

/// A descriptor that a file shares with its views.
pub(crate) struct OpenFile {
    /// There until the file is dropped.
    fd: Option<OwnedFd>,
    name: FileName,
    /// Whether it is a [`crate::UnnamedFile`], whose content outlives this descriptor.
    is_unnamed: bool,
    /// A length that the file is known to have had and that nobody here has cut: pages below it need no system call.
    known_len: AtomicU64,
    /// Whether pages stay in memory once they were read through a mapping.
    pub(crate) locks_pages: bool,
    pub(crate) notes_unreadable_pages: bool,
}

impl OpenFile {
    pub(crate) fn fd(&self) -> BorrowedFd<'_> {
        self.fd.as_ref().expect("it is there until the file is dropped").as_fd()
    }

    pub(crate) fn path(&self) -> &Path {
        self.name.get()
    }

    pub(crate) fn known_len(&self) -> u64 {
        self.known_len.load(Ordering::Acquire)
    }

    /// Asks for the length, and remembers it.
    pub(crate) fn refresh_len(&self) -> Result<u64> {
        let stat = rustix::fs::fstat(self.fd()).map_err(|cause| self.error("stat", cause))?;
        let len = u64::try_from(stat.st_size).unwrap_or(0);
        self.known_len.store(len, Ordering::Release);
        Ok(len)
    }

    /// The length of a file that has no name any more. Closing it frees its blocks, which can wait for the disk.
    pub(crate) fn long_to_close(&self) -> Option<u64> {
        let stat = rustix::fs::fstat(self.fd()).ok()?;
        (stat.st_nlink == 0 && !self.is_unnamed && is_unlinked(self.fd()))
            .then(|| u64::try_from(stat.st_size).unwrap_or(0))
    }

    /// Reads exactly `len` bytes; `None` if the file ends before, or cannot be read.
    pub(crate) fn read_exact_at(&self, offset: u64, len: usize) -> Option<Vec<u8>> {
        let mut bytes = vec![0; len];
        let read = self.read_at(offset, &mut bytes).ok()?;
        (read == len).then_some(bytes)
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> Result<usize> {
        let mut done = 0;
        while done < buf.len() {
            let at = offset.saturating_add(done as u64);
            match retry_on_intr(|| rustix::io::pread(self.fd(), &mut buf[done..], at)) {
                Ok(0) => break,
                Ok(count) => done += count,
                Err(cause) => return Err(self.error("read", cause)),
            }
        }
        Ok(done)
    }

    fn error(&self, operation: &'static str, cause: Errno) -> Error {
        error(operation, self.path(), cause)
    }
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        // No view is left that could read what is cut off.
        if let (Some(len), Some(fd)) = (self.long_to_close(), self.fd.take()) {
            if len > SMALL_BYTES { free_aside(fd, len) } else { drop_aside(fd) }
        }
    }
}

/// Files up to this size are freed in one piece.
const SMALL_BYTES: u64 = 16 << 20;
/// What the system is given to write at a time. Many kernels let no other thread have the processor before a call has ended,
/// and one of two megabytes takes some milliseconds.
const WRITE_BYTES: usize = 128 << 10;

/// An open file; its locks end with it and with the last of its views.
pub(crate) struct RealFile {
    open: Arc<OpenFile>,
    unsynced: Unsynced,
    /// Forgotten by every other change of the file.
    tail: Mutex<PageTail>,
    syncs: bool,
    /// Begins when the file is locked.
    path_check: Option<OnceLock<PathCheck>>,
}

impl RealFile {
    fn write(&self, offset: u64, data: &[u8]) -> Result<()> {
        let mut done = 0;
        while done < data.len() {
            let at = offset.saturating_add(done as u64);
            let piece = &data[done..data.len().min(done + WRITE_BYTES)];
            match retry_with_room(
                || self.may_repeat_writes(),
                || rustix::io::pwrite(self.open.fd(), piece, at),
            ) {
                Ok(0) => {
                    let detail = "write returned 0 bytes";
                    return Err(Error::new("write", self.open.path(), ErrorKind::Other, detail));
                }
                Ok(count) => done += count,
                Err(cause) => return Err(self.open.error("write", cause)),
            }
        }
        self.unsynced.add(offset..offset.saturating_add(data.len() as u64));
        Ok(())
    }

    #[cfg(test)]
    pub(crate) fn shared(&self) -> Arc<OpenFile> {
        self.open.clone()
    }
}

impl File for RealFile {
    fn path(&self) -> &Path {
        self.open.path()
    }

    fn set_path(&self, path: &Path) {
        self.open.name.set(path);
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> Result<usize> {
        self.open.read_at(offset, buf)
    }

    fn next_data(&self, offset: u64) -> Option<u64> {
        match rustix::fs::seek(self.open.fd(), rustix::fs::SeekFrom::Data(offset)) {
            Err(Errno::NXIO) => None,
            found => Some(found.unwrap_or(offset)),
        }
    }

    fn read_uncached_at(&self, offset: u64, buf: &mut [u8]) -> Result<usize> {
        match crate::direct_read::read(self.open.fd(), offset, buf) {
            Some(read) => read.map_err(|cause| self.open.error("read", cause)),
            None => self.read_at(offset, buf),
        }
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> Result<()> {
        *self.tail.lock() = PageTail::default();
        self.write(offset, data)
    }

    fn append_at(&self, offset: u64, data: &[u8]) -> Result<()> {
        let len =
            Some(self.open.known_len()).filter(|known| *known > offset).map_or_else(|| self.len(), Ok)?;
        self.tail.lock().append((offset, data), len, |offset, bytes| self.write(offset, bytes))
    }

    fn may_repeat_writes(&self) -> bool {
        /// ext4, XFS, Btrfs, ZFS, F2FS, tmpfs and overlayfs.
        const LOCAL: [u32; 7] =
            [0xef53, 0x5846_5342, 0x9123_683e, 0x2fc1_2fc1, 0xf2f5_2010, 0x0102_1994, 0x794c_7630];
        rustix::fs::fstatfs(self.open.fd()).is_ok_and(|system| LOCAL.contains(&(system.f_type as u32)))
    }

    fn len(&self) -> Result<u64> {
        self.open.refresh_len()
    }

    fn set_len(&self, len: u64) -> Result<()> {
        *self.tail.lock() = PageTail::default();
        // Before the cut and after it: someone may ask for the length between the two.
        self.open.known_len.fetch_min(len, Ordering::AcqRel);
        let result = retry_on_intr(|| rustix::fs::ftruncate(self.open.fd(), len));
        self.open.known_len.fetch_min(len, Ordering::AcqRel);
        result.map_err(|cause| self.open.error("set length", cause))
    }

    fn allocate(&self, len: u64) -> Result<()> {
        if len == 0 {
            return Ok(());
        }
        let allocate = || rustix::fs::fallocate(self.open.fd(), FallocateFlags::empty(), 0, len);
        match retry_with_room(|| self.may_repeat_writes(), allocate) {
            Ok(()) => Ok(()),
            Err(Errno::OPNOTSUPP | Errno::NOSYS) if self.len()? < len => self.set_len(len),
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(()),
            Err(cause) => Err(self.open.error("allocate", cause)),
        }
    }

    fn try_lock(&self, kind: LockKind) -> Result<()> {
        lock::try_lock(self.open.fd(), kind).map_err(|cause| self.open.error("lock", cause))?;
        if let Some(check) = &self.path_check {
            check.get_or_init(|| PathCheck::new(self.open.fd(), self.path()));
        }
        Ok(())
    }

    fn unlock(&self) {
        // If that fails the lock ends with the file.
        let _ = rustix::fs::flock(self.open.fd(), rustix::fs::FlockOperation::Unlock);
    }

    fn view(&self) -> Result<Arc<dyn View>> {
        Ok(Arc::new(MappedView::new(self.open.clone())?))
    }

    fn sync_data(&self) -> Result<()> {
        self.unsynced.take();
        if let Some(check) = self.path_check.as_ref().and_then(OnceLock::get) {
            check.run_if_due(self.open.fd(), self.path(), crate::clock::monotonic().as_nanos())?;
        }
        if !self.syncs {
            return Ok(());
        }
        retry_on_intr(|| rustix::fs::fdatasync(self.open.fd()))
            .map_err(|cause| self.open.error("sync", cause))
    }

    fn sync_data_paced(&self) -> Result<()> {
        if self.syncs {
            write_back(self.open.fd(), self.unsynced.take())
                .map_err(|cause| self.open.error("sync", cause))?;
        }
        self.sync_data()
    }

    fn write_back_paced(&self) -> Result<()> {
        let (fd, ranges) = (self.open.fd(), self.unsynced.take());
        if !self.syncs {
            return Ok(());
        }
        // No fsync follows that would write the last piece.
        write_back(fd, ranges.clone())
            .and_then(|()| begin_write_back(fd, ranges))
            .map_err(|cause| self.open.error("sync", cause))
    }

    fn begin_write_back(&self) -> Result<()> {
        if !self.syncs {
            return Ok(());
        }
        begin_write_back(self.open.fd(), self.unsynced.take()).map_err(|cause| self.open.error("sync", cause))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::deferred_close::is_freed_in_pieces;
    use std::time::Duration;

    /// A handle that shows the length without having the file open.
    fn observer(path: &Path) -> fs::File {
        rustix::fs::open(path, OFlags::PATH, Mode::empty()).unwrap().into()
    }

    #[test]
    fn root_may_use_its_reserve_but_not_that_of_ext4() {
        let mut stat = rustix::fs::statvfs("/").unwrap();
        for (blocks, free, available, expected) in
            [(100_000, 3000, 1000, 1000), (100_000, 6000, 0, 4000), (10_000_000, 300_000, 0, 295_904)]
        {
            (stat.f_blocks, stat.f_bfree, stat.f_bavail) = (blocks, free, available);
            assert_eq!(blocks_for_root(&stat), expected);
        }
    }

    #[test]
    fn truncating_a_link_spares_its_target() {
        let dir = std::env::temp_dir().join(format!("oxetcd-link-test-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let [backup, hard, soft] = ["backup", "hard", "soft"].map(|name| dir.join(name));
        fs::write(&backup, "precious").unwrap();
        fs::hard_link(&backup, &hard).unwrap();
        std::os::unix::fs::symlink(&backup, &soft).unwrap();
        for link in [hard, soft] {
            assert_eq!(RealDisk::new().open(&link, OpenMode::Truncate { mode: 0o600 }).unwrap().len(), Ok(0));
        }
        assert_eq!(fs::read(&backup).unwrap(), b"precious");
        fs::remove_dir_all(&dir).unwrap();
    }

    #[test]
    fn removed_large_file_is_freed_in_pieces() {
        let _turn = deferred_close::TEST_TURN.lock();
        let path = std::env::temp_dir().join(format!("oxetcd-remove-test-{}", std::process::id()));
        fs::File::create(&path).unwrap().set_len(2 * SMALL_BYTES).unwrap();
        let file = observer(&path);
        RealDisk::new().remove_file(&path).unwrap();
        assert!(!path.exists());
        while is_freed_in_pieces(file.as_fd(), 0) && file.metadata().unwrap().len() > SMALL_BYTES {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    #[test]
    fn large_file_without_a_name_is_freed_in_pieces() {
        let _turn = deferred_close::TEST_TURN.lock();
        let dir = std::env::temp_dir().join(format!("oxetcd-free-test-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let path = dir.join("db");
        let file = RealDisk::new().open_file(&path, OpenMode::Create { mode: 0o600 }).unwrap();
        file.set_len(2 * SMALL_BYTES).unwrap();
        let other = observer(&path);
        let view = file.view().unwrap();
        fs::remove_file(&path).unwrap();
        drop(file);
        assert_eq!(other.metadata().unwrap().len(), 2 * SMALL_BYTES, "a view may be read to its end");
        drop(view);
        while is_freed_in_pieces(other.as_fd(), 0) && other.metadata().unwrap().len() > SMALL_BYTES {
            std::thread::sleep(Duration::from_millis(1));
        }
        drop(fs::remove_dir_all(&dir));
    }

    #[test]
    fn the_padding_of_appends_changes_neither_content_nor_length() {
        let path = std::env::temp_dir().join(format!("oxetcd-append-test-{}", std::process::id()));
        let file = RealDisk::new().open_file(&path, OpenMode::Create { mode: 0o600 }).unwrap();
        file.allocate(500_000).unwrap();
        let mut expected = Vec::new();
        for number in 1..=90 {
            let data = vec![number; 4000 + 30 * usize::from(number)];
            file.append_at(expected.len() as u64, &data).unwrap();
            expected.extend(data);
        }
        expected.resize(500_000, 0);
        assert!(fs::read(&path).unwrap() == expected);
        fs::remove_file(&path).unwrap();
    }
}
