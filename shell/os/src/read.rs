//! Reading a file that an operator has named, and that may be a device or a pipe without an end.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

/// The first `size_max` bytes of a file, or all of a shorter one.
///
/// # Errors
/// The file cannot be opened or read.
pub fn read_at_most(path: &Path, size_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(size_max).read_to_end(&mut bytes)?;
    Ok(bytes)
}
