//! A page of the backend that the device cannot read: btrfs, ZFS and a bad sector give EIO instead of wrong bytes.
//!
//! A mapped read then raises SIGBUS, whose handler records the offset ([`vfs::PrivateFile::UnreadablePage`]) and exits.
//! The next boot reads that place with a system call, and if the error is still there the backend is repaired.

use crate::error::BootError;
use crate::recovery::paths::Paths;
use crate::recovery::wal_loss::lost_wal::read_small;
use vfs::{Disk, File, OpenMode};

/// The unit in which the kernel reads a file.
const BLOCK_BYTES: u64 = 4096;

/// Rejects the backend as corrupt if its meta pages or the noted page cannot be read.
pub(crate) fn check(disk: &dyn Disk, paths: &Paths) -> Result<(), BootError> {
    let (file, note) =
        (disk.open(&paths.db, OpenMode::Read)?, paths.snap.join(vfs::PrivateFile::UnreadablePage.name()));
    let noted = read_small(disk, &note)?;
    let suspects = match noted.as_deref().map(|text| str::from_utf8(text).ok()?.trim().parse::<u64>().ok()) {
        None => 0..0,
        Some(Some(offset)) => offset / BLOCK_BYTES..offset / BLOCK_BYTES + 1,
        // The disk had no room for the offset.
        Some(None) => 2..file.len()?.div_ceil(BLOCK_BYTES),
    };
    for offset in (0..2).chain(suspects).map(|block| block * BLOCK_BYTES) {
        // Retry once: a single failure may come from the connection to the device.
        if let Err(error) = read_block(&*file, offset).or_else(|_| read_block(&*file, offset)) {
            return Err(paths.bad_backend(format!("offset {offset} is unreadable: {error}")));
        }
    }
    if noted.is_some() {
        // If it stays, the next boot reads the page again.
        let _ = disk.remove_file(&note);
    }
    Ok(())
}

fn read_block(file: &dyn File, offset: u64) -> vfs::Result<usize> {
    file.read_at(offset.min(u64::MAX >> 2), &mut [0; BLOCK_BYTES as usize])
}
