//! The errors that stop a member.

/// Why a member cannot go on applying.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// An error of the MVCC store or the backend.
    #[error(transparent)]
    Mvcc(#[from] mvcc::Error),
    /// The entry is not one that this release can apply.
    #[error("cannot apply entry {index}: {reason}")]
    UnknownEntry {
        /// Index of the entry.
        index: types::LogIndex,
        /// What is wrong with it.
        reason: String,
    },
}

/// `Result` of this crate.
pub type Result<T> = std::result::Result<T, Error>;
