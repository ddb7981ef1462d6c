//! Paths of keys.

use bytes::Bytes;

/// Makes `path` absolute, resolves `.` and `..`, and drops empty segments.
pub fn clean_path(path: &[u8]) -> Bytes {
    stdx::gostd::clean_path(path).into()
}

pub(crate) fn last_slash(path: &[u8]) -> usize {
    path.iter().rposition(|byte| *byte == b'/').unwrap_or(0)
}

/// The last segment of a clean path.
pub(crate) fn name(path: &[u8]) -> &[u8] {
    &path[last_slash(path) + 1..]
}

/// The directories above a clean path, from the root down. They share its memory.
pub(crate) fn ancestors(path: &Bytes) -> impl Iterator<Item = Bytes> {
    (0..path.len().saturating_sub(1)).filter(|at| path[*at] == b'/').map(|at| path.slice(..at.max(1)))
}
