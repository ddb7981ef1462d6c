//! Closing what takes long to close.

use crate::lock::if_sole_user;
use parking_lot::{Condvar, Mutex};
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

/// With less free space a file is freed at once: other programs may need its space too.
const PACED_FREE_BYTES_MIN: u64 = 1 << 30;

/// The threads of [`do_aside`], and the threads that wait for them in [`finish`].
struct Aside {
    working: usize,
    waiting: usize,
}

static ASIDE: Mutex<Aside> = Mutex::new(Aside { working: 0, waiting: 0 });
static ASIDE_CHANGED: Condvar = Condvar::new();

/// Held by the tests that call [`finish`], and by those that need the pauses which it ends.
#[cfg(test)]
pub(crate) static TEST_TURN: Mutex<()> = Mutex::new(());

/// Ends all pauses, and returns when the files that are being closed are gone.
pub(crate) fn finish() {
    let mut aside = ASIDE.lock();
    aside.waiting += 1;
    ASIDE_CHANGED.notify_all();
    ASIDE_CHANGED.wait_while(&mut aside, |aside| aside.working > 0);
    aside.waiting -= 1;
}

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
    // The first pause gives an open that found the name just before it was removed the time to finish.
    if !is_unlinked(file) || !rest(file, len, PAUSE) {
        return;
    }
    let pieces = u32::try_from(len / PIECE_BYTES).unwrap_or(u32::MAX);
    let pause = PAUSE.min(TIME_MAX / pieces.max(1));
    let mut left = len;
    while left > PIECE_BYTES {
        left -= PIECE_BYTES;
        if if_sole_user(file, || retry_on_intr(|| rustix::fs::ftruncate(file, left))) != Some(Ok(())) {
            return; // the last close frees the rest
        }
        if !rest(file, left, pause) {
            return;
        }
    }
}

/// Pauses, unless the space that `file` still has is needed. Returns whether it is not.
fn rest(file: BorrowedFd<'_>, left_bytes: u64, pause: Duration) -> bool {
    if !is_freed_in_pieces(file, left_bytes) {
        return false;
    }
    let mut aside = ASIDE.lock();
    ASIDE_CHANGED.wait_while_for(&mut aside, |aside| aside.waiting == 0, pause);
    aside.waiting == 0
}

/// Whether the file system allows it, and has so much room that `len` bytes can return slowly.
pub(crate) fn is_freed_in_pieces(file: BorrowedFd<'_>, len: u64) -> bool {
    let free = rustix::fs::fstatvfs(file).map_or(0, |stat| stat.f_bavail.saturating_mul(stat.f_frsize));
    is_on_local_disk(file) && free >= len.max(PACED_FREE_BYTES_MIN)
}

/// Whether the file has no name. The link count alone does not tell: some file systems report 0 for every file.
pub(crate) fn is_unlinked(file: BorrowedFd<'_>) -> bool {
    let name = std::fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()));
    name.is_ok_and(|name| name.to_string_lossy().ends_with(" (deleted)"))
        && rustix::fs::fstat(file).is_ok_and(|stat| stat.st_nlink == 0)
}

/// Whether link counts and leases account for every user of the file. With NFS, FUSE or overlayfs it can also be reached
/// from another machine or through the file system below.
fn is_on_local_disk(file: BorrowedFd<'_>) -> bool {
    const EXT4_XFS_BTRFS: [u32; 3] = [0xef53, 0x5846_5342, 0x9123_683e];
    rustix::fs::fstatfs(file).is_ok_and(|system| EXT4_XFS_BTRFS.contains(&(system.f_type as u32)))
}

fn do_aside(work: impl FnOnce() + Send + 'static) {
    let working = Working::begin();
    // Without a thread the closure is dropped here, and what it holds with it.
    let _thread = crate::unwind::spawn_thread("close", move || {
        let _working = working;
        work();
    });
}

/// Counts in [`Aside::working`] while it lives.
struct Working;

impl Working {
    fn begin() -> Self {
        ASIDE.lock().working += 1;
        Self
    }
}

impl Drop for Working {
    fn drop(&mut self) {
        ASIDE.lock().working -= 1;
        ASIDE_CHANGED.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{self, File};

    #[test]
    fn a_file_that_is_larger_than_the_free_space_is_freed_at_once() {
        let dir = File::open(std::env::temp_dir()).unwrap();
        assert!(!rest(dir.as_fd(), u64::MAX, Duration::ZERO));
    }

    #[test]
    fn a_file_is_truncated_only_when_nothing_else_can_reach_it() {
        let _turn = TEST_TURN.lock();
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
        assert_eq!(is_truncated(), is_freed_in_pieces(file.as_fd(), 0));
    }
}
