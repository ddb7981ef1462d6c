//! Temporary files without a directory entry, which the kernel frees however the process exits.

use parking_lot::Mutex;
use rustix::fs::{AtFlags, CWD, Mode, OFlags};
use rustix::io::{Errno, fcntl_dupfd_cloexec, retry_on_intr};
use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::{Path, PathBuf};
use vfs::OpenMode;

/// A path at which [`crate::RealDisk`] creates, opens and removes a file that only this process can reach.
///
/// The file is on the file system of the path's directory. Its handles share one offset and one set of locks, and it cannot
/// be renamed. Dropping this frees it, once its handles are closed.
pub struct UnnamedFile(PathBuf);

/// The reserved paths, each with its file unless that is yet to be created or was removed.
static FILES: Mutex<BTreeMap<PathBuf, Option<OwnedFd>>> = Mutex::new(BTreeMap::new());

impl UnnamedFile {
    /// Reserves `path`, which must be absolute and unused. No file is created yet.
    pub fn reserve(path: PathBuf) -> Self {
        FILES.lock().insert(path.clone(), None);
        Self(path)
    }

    /// Whether [`UnnamedFile::link`] works in `dir`. It needs `/proc`, and `O_TMPFILE`, which NFS and CIFS lack.
    pub fn can_link_in(dir: &Path) -> bool {
        create_linkable(dir, 0o600).is_ok_and(|fd| proc_path(&fd).exists())
    }

    /// Opens the file for reading and writing.
    ///
    /// # Errors
    /// It has not been created.
    pub fn open(&self) -> io::Result<std::fs::File> {
        Ok(self.descriptor()?.into())
    }

    /// Gives the file the name `to`, on the same file system. The caller fsyncs its directory.
    ///
    /// # Errors
    /// `to` exists, or those of `link(2)`.
    pub fn link(&self, to: &Path) -> io::Result<()> {
        let fd = self.descriptor()?;
        rustix::fs::linkat(CWD, proc_path(&fd), CWD, to, AtFlags::SYMLINK_FOLLOW)?;
        // For the link count.
        Ok(rustix::fs::fsync(&fd)?)
    }

    fn descriptor(&self) -> Result<OwnedFd, Errno> {
        open(&self.0, OpenMode::ReadWrite).unwrap_or(Err(Errno::NOENT))
    }
}

/// Creates an unnamed file in `dir`, for reading and writing.
///
/// # Errors
/// Those of `open(2)`.
pub fn unnamed_file_in(dir: &Path) -> io::Result<std::fs::File> {
    Ok(create(&dir.join(format!("unnamed-{}", std::process::id())), 0o600)?.into())
}

impl Drop for UnnamedFile {
    fn drop(&mut self) {
        FILES.lock().remove(&self.0);
    }
}

/// Opens the file of `path`. `None` unless that is reserved, as for [`exists`] and [`remove`].
pub(crate) fn open(path: &Path, mode: OpenMode) -> Option<Result<OwnedFd, Errno>> {
    let mut files = FILES.lock();
    let file = files.get_mut(path)?;
    if let (OpenMode::Truncate { mode }, _) | (OpenMode::Create { mode }, None) = (mode, &*file) {
        match create(path, mode) {
            Ok(fd) => *file = Some(fd),
            Err(cause) => return Some(Err(cause)),
        }
    }
    Some(file.as_ref().ok_or(Errno::NOENT).and_then(|fd| fcntl_dupfd_cloexec(fd, 0)))
}

pub(crate) fn exists(path: &Path) -> Option<bool> {
    FILES.lock().get(path).map(Option::is_some)
}

pub(crate) fn remove(path: &Path) -> Option<Result<(), Errno>> {
    FILES.lock().get_mut(path).map(|file| file.take().map(drop).ok_or(Errno::NOENT))
}

fn create(path: &Path, mode: u32) -> Result<OwnedFd, Errno> {
    create_linkable(path.parent().unwrap_or(path), mode).or_else(|_| create_and_unlink(path, mode))
}

fn create_linkable(dir: &Path, mode: u32) -> Result<OwnedFd, Errno> {
    let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
    retry_on_intr(|| rustix::fs::open(dir, flags, Mode::from_raw_mode(mode)))
}

/// For a file system without `O_TMPFILE`. A kill between the two steps leaves an empty file.
fn create_and_unlink(path: &Path, mode: u32) -> Result<OwnedFd, Errno> {
    let flags = OFlags::CREATE | OFlags::EXCL | OFlags::RDWR | OFlags::CLOEXEC;
    let fd = retry_on_intr(|| rustix::fs::open(path, flags, Mode::from_raw_mode(mode)))?;
    rustix::fs::unlink(path).map(|()| fd)
}

fn proc_path(fd: &OwnedFd) -> PathBuf {
    format!("/proc/self/fd/{}", fd.as_raw_fd()).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RealDisk;
    use vfs::Disk as _;

    #[test]
    fn it_keeps_its_content_between_opens_and_has_no_name_until_it_is_linked() {
        const LARGE_BYTES: u64 = 64 << 20;
        let dir = std::env::temp_dir().join(format!("oxetcd-unnamed-test-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let (disk, path, named) = (RealDisk::new(), dir.join("db"), dir.join("named"));
        let unnamed = UnnamedFile::reserve(path.clone());
        let create = || disk.open(&path, OpenMode::Truncate { mode: 0o600 }).unwrap();
        assert_eq!(disk.exists(&path), Ok(false));
        create().set_len(LARGE_BYTES).unwrap();
        // A closed file without a name would be freed in pieces.
        let _turn = crate::deferred_close::TEST_TURN.lock();
        crate::deferred_close::finish();
        let first = disk.open(&path, OpenMode::Read).unwrap();
        assert_eq!(create().len(), Ok(0));
        assert_eq!((first.len(), disk.exists(&path)), (Ok(LARGE_BYTES), Ok(true)));
        disk.remove_file(&path).unwrap();
        assert!(unnamed.open().is_err());

        create().write_at(0, b"data").unwrap();
        let _fallback = create_and_unlink(&path, 0o600).unwrap();
        assert_eq!(disk.list(&dir), Ok(Vec::new()));
        if UnnamedFile::can_link_in(&dir) {
            unnamed.link(&named).unwrap();
            assert_eq!(std::fs::read(&named).unwrap(), b"data");
            assert_eq!(unnamed.link(&named).unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        }
        drop(unnamed);
        assert_eq!(disk.exists(&path), Ok(false));
        std::fs::remove_dir_all(&dir).unwrap();
    }
}
