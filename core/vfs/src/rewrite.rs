//! Marks cached pages dirty again.

use crate::disk::File;
use crate::error::Result;
use std::ops::Range;

/// Overwrites `range` of `file`, up to the file's end, with its own bytes, so that the next fsync covers it.
///
/// After a failed fsync Linux keeps the unwritten pages in its cache, marked clean. The next process reads them, and its own fsync
/// succeeds without writing them. No byte changes, so a torn write loses nothing.
///
/// # Errors
/// A read or a write failed.
pub fn rewrite(file: &dyn File, range: Range<u64>) -> Result<()> {
    let mut buffer = Vec::new();
    for offset in range.clone().step_by(PIECE_BYTES as usize) {
        buffer.resize((range.end - offset).min(PIECE_BYTES) as usize, 0);
        let read = file.read_at(offset, &mut buffer)?;
        file.write_at(offset, &buffer[..read])?;
    }
    Ok(())
}

const PIECE_BYTES: u64 = 1 << 20;
