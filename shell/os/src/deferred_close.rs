//! Closing what takes long to close.

use crate::lock::if_sole_user;
use rustix::io::retry_on_intr;
use std::os::fd::{AsFd as _, AsRawFd as _, BorrowedFd, OwnedFd};
use std::time::Duration;

/// What is freed of a file at once. A sync behind it waits for its discard, some milliseconds on a virtual disk.
const PIECE_BYTES: u64 = 1 << 20;
/// The rest after each piece. The disk below keeps books of what it was told to forget, and writes them now and then,
/// while everybody waits: the less it has to forget at a time, the shorter that is.
const PAUSE: Duration = Duration::from_millis(60);
/// The rests are shorter if all of them would take longer than this: somebody may need the space.
const TIME_MAX: Duration = Duration::from_secs(120);

/// Drops `value` on a thread of its own, or at once if there can be none.
///
/// With the last mapping of a large file the system lets go of many pages: tenths of a second for some gigabytes, which
/// nobody should wait for.
pub(crate) fn drop_aside(value: impl Send + 'static) {
    do_aside(move || drop(value));
}

/// Closes a file of `len` bytes that has no name any more, and frees its space piece by piece.
///
/// Freed at once, all of it is part of one transaction of the file system, and with online discard (the mount option)
/// every sync on that disk waits until the device has discarded it: tenths of a second for a gigabyte.
///
/// A file that anything else could still read, such as a backup program, is only closed.
pub(crate) fn free_aside(file: OwnedFd, len: u64) {
    do_aside(move || free_in_pieces(file.as_fd(), len));
}

fn free_in_pieces(file: BorrowedFd<'_>, len: u64) {
    if !is_on_local_disk(file) || !is_unlinked(file) {
        return;
    }
    // An open that found the name just before it was removed has time to finish.
    std::thread::sleep(PAUSE);
    let pieces = u32::try_from(len / PIECE_BYTES).unwrap_or(u32::MAX);
    let pause = PAUSE.min(TIME_MAX / pieces.max(1));
    let mut left = len;
    while left > PIECE_BYTES {
        left -= PIECE_BYTES;
        if if_sole_user(file, || retry_on_intr(|| rustix::fs::ftruncate(file, left))) != Some(Ok(())) {
            return; // the last close frees the rest
        }
        std::thread::sleep(pause);
    }
}

/// Whether the file has no name. The link count alone does not tell: some file systems report 0 for every file.
pub(crate) fn is_unlinked(file: BorrowedFd<'_>) -> bool {
    let name = std::fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()));
    name.is_ok_and(|name| name.to_string_lossy().ends_with(" (deleted)"))
        && rustix::fs::fstat(file).is_ok_and(|stat| stat.st_nlink == 0)
}

/// Whether link counts and leases account for every user of the file. With NFS, FUSE or overlayfs it can also be reached
/// from another machine or through the file system below.
pub(crate) fn is_on_local_disk(file: BorrowedFd<'_>) -> bool {
    const EXT4_XFS_BTRFS: [u32; 3] = [0xef53, 0x5846_5342, 0x9123_683e];
    rustix::fs::fstatfs(file).is_ok_and(|system| EXT4_XFS_BTRFS.contains(&(system.f_type as u32)))
}

fn do_aside(work: impl FnOnce() + Send + 'static) {
    // Without a thread the closure is dropped here, and what it holds with it.
    let _thread = unwind::spawn_thread("close", work);
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{self, File};

    #[test]
    fn a_file_is_truncated_only_when_nothing_else_can_reach_it() {
        let path = std::env::temp_dir().join(format!("oxetcd-sole-user-{}", std::process::id()));
        let link = path.with_extension("link");
        let file = File::create(&path).unwrap();
        file.set_len(2 * PIECE_BYTES).unwrap();
        let is_truncated = || {
            free_in_pieces(file.as_fd(), 2 * PIECE_BYTES);
            file.metadata().unwrap().len() < 2 * PIECE_BYTES
        };
        assert!(!is_truncated(), "it has its name");
        fs::hard_link(&path, &link).unwrap();
        fs::remove_file(&path).unwrap();
        assert!(!is_truncated(), "it has another name");
        let reader = File::open(&link).unwrap();
        fs::remove_file(&link).unwrap();
        assert!(!is_truncated(), "it has a reader");
        drop(reader);
        assert_eq!(is_truncated(), is_on_local_disk(file.as_fd()));
    }
}
