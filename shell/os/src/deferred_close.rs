//! Closing what takes long to close.

use rustix::io::retry_on_intr;
use std::os::fd::OwnedFd;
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
pub(crate) fn free_aside(file: OwnedFd, len: u64) {
    do_aside(move || {
        let pieces = u32::try_from(len / PIECE_BYTES).unwrap_or(u32::MAX);
        let pause = PAUSE.min(TIME_MAX / pieces.max(1));
        let mut left = len;
        while left > PIECE_BYTES {
            left -= PIECE_BYTES;
            if retry_on_intr(|| rustix::fs::ftruncate(&file, left)).is_err() {
                return; // closing it frees the rest
            }
            std::thread::sleep(pause);
        }
    });
}

fn do_aside(work: impl FnOnce() + Send + 'static) {
    // Without a thread the closure is dropped here, and what it holds with it.
    let _thread = std::thread::Builder::new().name("close".into()).spawn(work);
}
