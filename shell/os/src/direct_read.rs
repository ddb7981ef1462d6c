//! Reads from the device with `O_DIRECT`, which neither uses nor fills the page cache.

use rustix::fs::{Mode, OFlags};
use rustix::io::{Errno, pread, retry_on_intr};
use std::os::fd::{AsRawFd, BorrowedFd};

/// Of address, offset and length; enough for disks with 4 KiB sectors.
const ALIGNMENT: usize = 4096;
/// A direct read keeps writers of the file waiting, so each is short.
const READ_BYTES_MAX: usize = 256 << 10;

/// Fills `buf` up to the end of the file. `None` if direct reads are not possible here, or failed for a reason other than
/// the data on the device.
pub(crate) fn read(fd: BorrowedFd<'_>, offset: u64, buf: &mut [u8]) -> Option<Result<usize, Errno>> {
    // The flag belongs to the open file, which writers share, and the path may name another file by now.
    let flags = OFlags::RDONLY | OFlags::DIRECT | OFlags::CLOEXEC;
    let direct = rustix::fs::open(format!("/proc/self/fd/{}", fd.as_raw_fd()), flags, Mode::empty()).ok()?;
    let mut memory = vec![0u8; buf.len().min(READ_BYTES_MAX) + 3 * ALIGNMENT];
    let start = memory.as_ptr().addr().wrapping_neg() % ALIGNMENT;
    let mut done = 0;
    for piece in buf.chunks_mut(READ_BYTES_MAX) {
        let at = offset.checked_add(done as u64)?;
        let skip = (at % ALIGNMENT as u64) as usize;
        let aligned = &mut memory[start..][..(skip + piece.len()).next_multiple_of(ALIGNMENT)];
        let mut attempt = || retry_on_intr(|| pread(&direct, &mut *aligned, at - skip as u64));
        let count = match attempt().or_else(|_| attempt()) {
            Ok(count) => count.saturating_sub(skip).min(piece.len()),
            Err(cause @ (Errno::IO | Errno::NODATA | Errno::ILSEQ | Errno::BADMSG | Errno::UCLEAN)) => {
                return Some(Err(cause));
            }
            Err(_) => return None,
        };
        piece[..count].copy_from_slice(&aligned[skip..skip + count]);
        done += count;
        if count < piece.len() {
            let len = rustix::fs::fstat(&direct).ok()?.st_size.unsigned_abs();
            return (at + count as u64 >= len).then_some(Ok(done));
        }
    }
    Some(Ok(done))
}

#[cfg(test)]
mod tests {
    use vfs::{Disk, OpenMode};

    #[test]
    fn unaligned_reads_see_unsynced_writes_of_a_removed_file() {
        let path = std::env::temp_dir().join(format!("oxetcd-direct-test-{}", std::process::id()));
        let file = crate::RealDisk::new().open(&path, OpenMode::Truncate { mode: 0o600 }).unwrap();
        std::fs::remove_file(&path).unwrap();
        let content: Vec<u8> = (0..=250).cycle().take(600_001).collect();
        file.write_at(0, &content).unwrap();
        for (offset, len) in [(0, 4096), (4095, 2), (7, 700_000), (600_001, 9), (5, 0)] {
            let mut buffer = vec![0; len];
            let read = file.read_uncached_at(offset as u64, &mut buffer).unwrap();
            assert!(buffer[..read] == content[offset..content.len().min(offset + len)], "{offset}");
        }
    }
}
