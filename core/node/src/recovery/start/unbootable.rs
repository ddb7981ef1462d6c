//! Boot's error, with what it shows about the directory.

use super::Directory;
use crate::member::supervisor::Bar;
use crate::recovery::boot::BootError;
use crate::recovery::paths::BAD_BACKEND;
use crate::recovery::wal_loss::lost_wal;

/// Why a data directory does not boot.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{error}")]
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

    /// Whether the backend is corrupt or missing, so that a [`crate::Repair`] may help.
    pub fn is_backend_corrupt(&self) -> bool {
        match self {
            Self::Inconsistent { reason, .. } => reason.starts_with(BAD_BACKEND),
            _ => Unbootable::from(self.clone()).directory == Directory::BackendLost,
        }
    }

    /// Whether the WAL is lost, corrupt or rolled back, so that the member must not vote with this directory.
    pub fn is_lost_wal(&self) -> bool {
        match self {
            Self::Refused { reason, .. } | Self::Inconsistent { reason, .. } => {
                reason.ends_with(lost_wal::REMEDY)
                    || reason.ends_with(Bar::DIVERGED_REMEDY)
                    || reason.ends_with(lost_wal::SOLE_VOTER_REMEDY)
            }
            _ => Unbootable::from(self.clone()).directory == Directory::WalLost,
        }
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
