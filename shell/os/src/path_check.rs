//! Noticing that an open file is no longer at its path. Writes and fsyncs go on succeeding on such a file.

use rustix::fs::{Stat, fstat, stat};
use rustix::io::Errno;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use vfs::{Error, ErrorKind, Result};

/// The least time between two checks of one file, so that a busy member does not pay for one with every fsync.
const INTERVAL_NS: u64 = 100_000_000;

pub(crate) struct PathCheck {
    due_ns: AtomicU64,
    /// Some FUSE file systems make up inode numbers. There only a missing path counts.
    has_inode_numbers: bool,
}

impl PathCheck {
    /// For `file`, which has just been opened at `path`.
    pub(crate) fn new(file: BorrowedFd<'_>, path: &Path) -> Self {
        let has_inode_numbers = stat(path).is_ok_and(|found| !is_other(file, &found));
        Self { due_ns: AtomicU64::new(0), has_inode_numbers }
    }

    pub(crate) fn run_if_due(&self, file: BorrowedFd<'_>, path: &Path, now_ns: u64) -> Result<()> {
        if now_ns < self.due_ns.load(Ordering::Relaxed) {
            return Ok(());
        }
        let what = match stat(path) {
            Err(Errno::NOENT | Errno::NOTDIR) => "removed or moved",
            Ok(found) if self.has_inode_numbers && is_other(file, &found) => "replaced",
            // Other errors prove nothing.
            _ => {
                self.due_ns.store(now_ns + INTERVAL_NS, Ordering::Relaxed);
                return Ok(());
            }
        };
        let detail = format!(
            "the file was {what} while in use, so a restart would not find further writes; move it back. If it is gone, \
             keep a copy of the data directory, then replace this member if its peers have the data, or restore a snapshot"
        );
        Err(Error::new("sync", path, ErrorKind::NotFound, detail))
    }
}

fn is_other(file: BorrowedFd<'_>, found: &Stat) -> bool {
    fstat(file).is_ok_and(|open| (open.st_dev, open.st_ino) != (found.st_dev, found.st_ino))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::fd::AsFd as _;

    #[test]
    fn a_moved_or_replaced_file_is_noticed_at_the_next_interval() {
        let path = std::env::temp_dir().join(format!("oxetcd-path-check-{}", std::process::id()));
        let aside = path.with_extension("aside");
        let file = fs::File::create(&path).unwrap();
        let check = PathCheck::new(file.as_fd(), &path);
        let at = |now_ns| check.run_if_due(file.as_fd(), &path, now_ns).map_err(|error| error.detail);
        assert_eq!(at(0), Ok(()));
        fs::rename(&path, &aside).unwrap();
        assert_eq!(at(INTERVAL_NS - 1), Ok(()));
        assert!(at(INTERVAL_NS).unwrap_err().contains("removed or moved"));
        fs::copy(&aside, &path).unwrap();
        assert!(at(INTERVAL_NS).unwrap_err().contains("replaced"));
        fs::rename(&aside, &path).unwrap();
        assert_eq!(at(INTERVAL_NS), Ok(()));
        fs::remove_file(&path).unwrap();
    }
}
