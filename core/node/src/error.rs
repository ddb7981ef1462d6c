//! Why a member does not start, and why it fails.

use crate::member::integrity::lost_log::LOST_QUORUM_REMEDY;
use std::path::PathBuf;
use wal::snap;

/// Why a member does not start. Each `path` is the data directory, and each `reason` ends with a remedy if there is one.
#[derive(Clone, Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the fields are described above")]
pub enum BootError {
    /// A directory or file operation failed.
    #[error(transparent)]
    Disk(#[from] vfs::Error),
    /// Another process uses the directory.
    #[error("data directory {0} is in use by another process; stop that process or change --data-dir")]
    InUse(PathBuf),
    /// The WAL is unreadable or corrupt.
    #[error("WAL: {0}")]
    Log(#[from] wal::Error),
    /// A `.snap` file is corrupt, or an operation on one failed.
    #[error("snapshots: {0}")]
    Snapshots(#[from] snap::Error),
    /// The backend file is unreadable or corrupt.
    #[error("backend: {0}")]
    Backend(#[from] bolt::Error),
    /// The configuration is invalid.
    #[error("{0}")]
    Config(String),

    /// The directory is sound, but this release cannot serve it; nothing was changed.
    #[error("cannot serve data directory {path}: {reason}")]
    Refused { path: PathBuf, reason: String },
    /// `--force-new-cluster` cannot act on this member, or must not.
    #[error("cannot serve data directory {path}: {reason}")]
    NotForced { path: PathBuf, obstacle: ForceObstacle, reason: String },
    /// The member has applied its own removal.
    #[error("cannot serve data directory {path}: {reason}")]
    Removed { path: PathBuf, reason: String },
    /// The directory has a fence.
    #[error("cannot serve data directory {path}: {reason}")]
    Fenced { path: PathBuf, reason: String },
    /// The peers gave no reason to lift the directory's fence.
    #[error("cannot serve data directory {path}: {reason}")]
    FenceUpheld { path: PathBuf, reason: String },
    /// The member has data, and its WAL is gone.
    #[error("cannot serve data directory {path}: {reason}")]
    NoWal { path: PathBuf, reason: String },
    /// The member has data, and nothing is in `--wal-dir`, as when that volume is not mounted.
    #[error("cannot serve data directory {path}: {reason}")]
    WalDirEmpty { path: PathBuf, reason: String },

    /// The parts of the directory contradict each other.
    #[error("data directory {path} is inconsistent: {reason}")]
    Inconsistent { path: PathBuf, reason: String },
    /// The WAL lacks entries that the member has had.
    #[error("data directory {path} is inconsistent: {reason}")]
    ShortWal { path: PathBuf, reason: String },
    /// The backend is missing, or holds what no member writes.
    #[error("data directory {path} is inconsistent: {BAD_BACKEND}{reason}")]
    BadBackend { path: PathBuf, reason: String },
    /// The backend is unusable, and neither the WAL nor a peer can replace it. If the WAL reaches back to the first entry, its
    /// part of the data can be salvaged.
    #[error("data directory {path} is inconsistent: {reason}")]
    Unrepairable { path: PathBuf, wal_reaches_back: bool, reason: String },
}

/// See [`BootError::NotForced`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForceObstacle {
    /// The member has been removed from its cluster.
    Removed,
    /// The member has not yet replicated its own addition.
    NotAdded,
    /// The flag may be left over from the previous start, and the cluster has grown since.
    Repeated,
}

impl BootError {
    /// The message without the name of the directory.
    pub(crate) fn reason(&self) -> String {
        match self {
            Self::Refused { reason, .. }
            | Self::NotForced { reason, .. }
            | Self::Removed { reason, .. }
            | Self::Fenced { reason, .. }
            | Self::FenceUpheld { reason, .. }
            | Self::NoWal { reason, .. }
            | Self::WalDirEmpty { reason, .. }
            | Self::Inconsistent { reason, .. }
            | Self::ShortWal { reason, .. }
            | Self::Unrepairable { reason, .. } => reason.clone(),
            Self::BadBackend { reason, .. } => format!("{BAD_BACKEND}{reason}"),
            error => error.to_string(),
        }
    }

    /// The file operation that has failed, if that is the cause.
    pub fn disk_error(&self) -> Option<&vfs::Error> {
        match self {
            Self::Disk(error)
            | Self::Log(wal::Error::Disk(error))
            | Self::Snapshots(snap::Error::Disk(error))
            | Self::Backend(bolt::Error::Disk(error)) => Some(error),
            _ => None,
        }
    }

    /// This error after a review that has not lifted its fence.
    #[must_use]
    pub fn upheld(self) -> Self {
        match self {
            Self::Fenced { path, reason } => Self::FenceUpheld { path, reason },
            error => error,
        }
    }
}

/// Why a member that has started cannot go on. The message is one line.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Fatal {
    /// A later boot has failed, or the install or repair before it.
    #[error(transparent)]
    Boot(#[from] BootError),
    /// The contents of the WAL are unknown after a failed fsync.
    #[error("cannot fsync the WAL: {0}")]
    WalFsync(vfs::Error),
    /// A write to the WAL or to a `.snap` file has failed.
    #[error("cannot write the WAL: {0}")]
    WalWrite(WalError),
    /// The backend writer has failed.
    #[error(transparent)]
    Backend(#[from] backend::Error),
    /// An entry cannot be applied.
    #[error(transparent)]
    Apply(#[from] apply::Error),
    /// Raft's state is invalid.
    #[error(transparent)]
    Raft(#[from] raft::Error),
    /// The voters that still have their data are no quorum.
    #[error(
        "{lost} of {voters} voters have lost their data, so no quorum is left and acknowledged writes may be gone; {LOST_QUORUM_REMEDY}"
    )]
    QuorumLost {
        /// The voters without a Raft log.
        lost: usize,
        /// All voters.
        voters: usize,
    },
    /// A founder has set its files aside after its archiver had started.
    #[error("the backup has begun with the history that was set aside; restart the member, and it recovers")]
    ArchivedOtherHistory,
}

impl Fatal {
    /// The file operation that has failed, if that is the cause.
    pub fn disk_error(&self) -> Option<&vfs::Error> {
        match self {
            Self::Boot(error) => error.disk_error(),
            Self::WalFsync(error)
            | Self::WalWrite(
                WalError::Disk(error)
                | WalError::Segment(wal::Error::Disk(error))
                | WalError::Snapshot(snap::Error::Disk(error)),
            )
            | Self::Backend(backend::Error::Bolt(bolt::Error::Disk(error))) => Some(error),
            _ => None,
        }
    }
}

/// Why a task of the WAL stage has failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum WalError {
    /// An operation on a segment has failed.
    #[error(transparent)]
    Segment(#[from] wal::Error),
    /// An operation on a `.snap` file has failed.
    #[error(transparent)]
    Snapshot(#[from] snap::Error),
    /// Another file operation has failed.
    #[error(transparent)]
    Disk(#[from] vfs::Error),
}

const BAD_BACKEND: &str = "unusable backend: ";
