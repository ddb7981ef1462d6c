//! The checks of names and sizes that all stores apply.

use crate::location::is_relative_name;
use bytes::Bytes;
use vfs::archive_store::{StoreError, StoreResult};

pub(crate) type Pieces<'a> = &'a mut dyn Iterator<Item = StoreResult<Bytes>>;

/// What the caller declares about the length of an object, in bytes.
#[derive(Clone, Copy)]
pub(crate) enum Size {
    Exact(u64),
    AtMost(u64),
}

impl Size {
    pub fn min(self) -> u64 {
        if let Self::Exact(size) = self { size } else { 0 }
    }

    pub fn max(self) -> u64 {
        let (Self::Exact(size) | Self::AtMost(size)) = self;
        size
    }
}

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

/// Passes all `pieces` to `each`, and fails unless they fit `size`.
pub(crate) fn consume(
    name: &str,
    size: Size,
    pieces: Pieces<'_>,
    each: &mut dyn FnMut(&[u8]) -> StoreResult<()>,
) -> StoreResult<()> {
    let mismatch = || {
        StoreError::Failed(match size {
            Size::Exact(size) => format!("the content of {name} does not have the declared {size} bytes"),
            Size::AtMost(size) => format!("the content of {name} exceeds {size} bytes"),
        })
    };
    let mut total = 0;
    for piece in pieces {
        let piece = piece?;
        total += piece.len() as u64;
        if total > size.max() {
            return Err(mismatch());
        }
        each(&piece)?;
    }
    if total >= size.min() { Ok(()) } else { Err(mismatch()) }
}
