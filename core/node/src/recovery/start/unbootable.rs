//! Boot's error, with what it shows about the directory. [`BootError`] is exhaustive, and has no variants for that.

use super::Directory;
use crate::recovery::boot::BootError;

/// Why a data directory does not boot.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{error}")]
#[non_exhaustive]
pub struct Unbootable {
    /// The evidence, for [`super::Start::take_rejection`].
    pub directory: Directory,
    /// The message for the operator.
    pub error: BootError,
}

impl Unbootable {
    /// For the error of [`crate::End::StillFenced`].
    pub fn upheld(error: BootError) -> Self {
        error.showing(Directory::Upheld)
    }
}

impl BootError {
    pub(crate) fn showing(self, directory: Directory) -> Unbootable {
        Unbootable { directory, error: self }
    }
}

impl From<Unbootable> for BootError {
    fn from(unbootable: Unbootable) -> Self {
        unbootable.error
    }
}

impl From<BootError> for Unbootable {
    fn from(error: BootError) -> Self {
        use wal::Error::{Corrupt, NoSegment, SnapshotMismatch};
        let directory = match error {
            BootError::Log(Corrupt { .. } | NoSegment { .. } | SnapshotMismatch { .. }) => Directory::WalLost,
            BootError::Backend(bolt::Error::Corrupt { .. } | bolt::Error::NotBolt { .. }) => {
                Directory::BackendLost
            }
            _ => Directory::Rejected,
        };
        error.showing(directory)
    }
}

impl From<vfs::Error> for Unbootable {
    fn from(error: vfs::Error) -> Self {
        BootError::from(error).into()
    }
}

impl From<wal::Error> for Unbootable {
    fn from(error: wal::Error) -> Self {
        BootError::from(error).into()
    }
}

impl From<snap::Error> for Unbootable {
    fn from(error: snap::Error) -> Self {
        BootError::from(error).into()
    }
}

impl From<bolt::Error> for Unbootable {
    fn from(error: bolt::Error) -> Self {
        BootError::from(error).into()
    }
}
