//! Handing written pages to the device little by little.
#![allow(unsafe_code, reason = "the system call has no safe wrapper")]

use parking_lot::Mutex;
use rustix::io::Errno;
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};

/// What the device is given at a time. Whoever syncs another file waits for no more than that.
const PIECE_BYTES: u64 = 64 << 10;
/// A commit up to this size delays another fsync too little to be worth the system calls and wake-ups.
const UNPACED_BYTES_MAX: u64 = 256 << 10;
/// Pieces are larger rather than more than this: a slow device takes its time for each.
const PIECES_MAX: u64 = 64;

/// The step of a [`SteadyWriteBack`].
const STEADY_BYTES: u64 = 1 << 20;

/// Bytes of a file that were written since it was synced.
#[derive(Default)]
pub(crate) struct Unsynced(Mutex<Vec<Range<u64>>>);

impl Unsynced {
    /// Notes that `range` was written.
    pub fn add(&self, range: Range<u64>) {
        let mut ranges = self.0.lock();
        match ranges.last_mut() {
            Some(last) if last.end == range.start => last.end = range.end,
            _ => ranges.push(range),
        }
    }

    /// Forgets and returns everything, as a sync follows.
    pub fn take(&self) -> Vec<Range<u64>> {
        std::mem::take(&mut self.0.lock())
    }
}

/// Has the device write most of `ranges`, one piece after the other. Nothing is durable by it, but a sync behind it has
/// little left to do. A failure is a failed sync: the system reports it once.
pub(crate) fn write_back(fd: BorrowedFd<'_>, ranges: Vec<Range<u64>>) -> Result<(), Errno> {
    let flags = libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    pieces(ranges).iter().try_for_each(|piece| sync_range(fd, piece, flags))
}

/// Spans of the file with equally many written bytes, one system call each. The last is left to the fsync.
fn pieces(mut ranges: Vec<Range<u64>>) -> Vec<Range<u64>> {
    let total = ranges.iter().map(|range| range.end - range.start).sum::<u64>();
    if total <= UNPACED_BYTES_MAX {
        return Vec::new();
    }
    ranges.sort_unstable_by_key(|range| range.start);
    let piece = total.div_ceil(PIECES_MAX).next_multiple_of(PIECE_BYTES);
    let (mut pieces, mut start, mut room) = (Vec::new(), ranges[0].start, piece);
    for mut range in ranges {
        while range.end - range.start > room {
            range.start += room;
            // Ranges overlap if something was written twice.
            if start < range.start {
                pieces.push(start..range.start);
                start = range.start;
            }
            room = piece;
        }
        room -= range.end - range.start;
    }
    pieces
}

/// Writes a long download back as it arrives. All of it at its end would stall the fsyncs of a member on the same disk.
#[derive(Debug, Default)]
pub struct SteadyWriteBack {
    /// The device has what lies before the first, and was given what lies before the second.
    written: u64,
    begun: u64,
}

impl SteadyWriteBack {
    /// Call it when `file` has grown to `len` bytes.
    ///
    /// # Errors
    /// Those of an fsync, which would not report them again.
    pub fn advance(&mut self, file: &std::fs::File, len: u64) -> std::io::Result<()> {
        if len - self.begun < STEADY_BYTES {
            return Ok(());
        }
        let (earlier, new) = (self.written..self.begun, self.begun..len / STEADY_BYTES * STEADY_BYTES);
        if !earlier.is_empty() {
            sync_range(file.as_fd(), &earlier, libc::SYNC_FILE_RANGE_WAIT_BEFORE)?;
        }
        (self.written, self.begun) = (new.start, new.end);
        Ok(sync_range(file.as_fd(), &new, libc::SYNC_FILE_RANGE_WRITE)?)
    }
}

/// Has the device begin to write `ranges`. A failure is a failed sync, as for [`write_back`].
pub(crate) fn begin_write_back(fd: BorrowedFd<'_>, ranges: Vec<Range<u64>>) -> Result<(), Errno> {
    ranges.iter().try_for_each(|range| sync_range(fd, range, libc::SYNC_FILE_RANGE_WRITE))
}

fn sync_range(fd: BorrowedFd<'_>, range: &Range<u64>, flags: libc::c_uint) -> Result<(), Errno> {
    let position = |bytes: u64| libc::off64_t::try_from(bytes).map_err(|_| Errno::FBIG);
    let (offset, len) = (position(range.start)?, position(range.end - range.start)?);
    // SAFETY: the descriptor is open for the length of the call, which takes no pointers.
    let result = unsafe { libc::sync_file_range(fd.as_raw_fd(), offset, len, flags) };
    if result == 0 {
        return Ok(());
    }
    match Errno::from_io_error(&std::io::Error::last_os_error()) {
        // A system or file system without it: the sync does all of it.
        Some(Errno::NOSYS | Errno::INVAL | Errno::OPNOTSUPP | Errno::SPIPE | Errno::PERM) => Ok(()),
        cause => Err(cause.unwrap_or(Errno::IO)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scattered_pages_take_one_call_per_piece_and_a_small_commit_none() {
        let every_other = |pages: u64| (0..pages).rev().map(|page| page * 8192..page * 8192 + 4096).collect();
        assert_eq!(pieces(every_other(64)), []);
        assert_eq!(
            pieces(every_other(80)),
            [0, 1, 2, 3].map(|at| at * 2 * PIECE_BYTES..(at + 1) * 2 * PIECE_BYTES)
        );
        assert_eq!(pieces(vec![0..4096, 4096..1 << 30]).len() as u64, PIECES_MAX - 1);
        assert!(pieces(vec![0..1 << 20; 3]).iter().all(|piece| !piece.is_empty()));
    }

    #[test]
    fn adjacent_writes_are_one_range_until_the_next_sync() {
        let unsynced = Unsynced::default();
        for range in [0..4096, 4096..8192, 16384..20480, 12288..16384] {
            unsynced.add(range);
        }
        assert_eq!(unsynced.take(), [0..8192, 16384..20480, 12288..16384]);
        assert_eq!(unsynced.take(), []);
    }
}
