//! The checks of names and sizes that both stores apply.

use crate::location::is_relative_name;
use archive::{StoreError, StoreResult};
use bytes::Bytes;

pub(crate) type Pieces<'a> = &'a mut dyn Iterator<Item = StoreResult<Bytes>>;

/// Rejects a name that could leave the archive.
pub(crate) fn check_name(name: &str) -> StoreResult<()> {
    if is_relative_name(name) {
        Ok(())
    } else {
        Err(StoreError::Failed(format!("{name:?} is not a valid object name")))
    }
}

/// What the names below `directory` start with.
pub(crate) fn prefix_of(directory: &str) -> StoreResult<String> {
    match directory.trim_end_matches('/') {
        "" => Ok(String::new()),
        directory => check_name(directory).map(|()| format!("{directory}/")),
    }
}

/// Passes all `pieces` to `each`, and fails unless they add up to `size`.
pub(crate) fn consume(
    name: &str,
    size: u64,
    pieces: Pieces<'_>,
    each: &mut dyn FnMut(&[u8]) -> StoreResult<()>,
) -> StoreResult<()> {
    let mismatch =
        || StoreError::Failed(format!("the content of {name} does not have the declared {size} bytes"));
    let mut left = size;
    for piece in pieces {
        let piece = piece?;
        left = left.checked_sub(piece.len() as u64).ok_or_else(mismatch)?;
        each(&piece)?;
    }
    if left == 0 { Ok(()) } else { Err(mismatch()) }
}
