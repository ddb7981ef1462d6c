//! Why a member does not start.

use crate::bootstrap::peers::joining;
use std::io;

/// Why a member failed to start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The flags, or the files that they name, are invalid.
    #[error("{0}")]
    Flags(String),
    /// A listener could not be set up.
    #[error("listen tcp {address}: bind: {reason}")]
    Listen {
        /// The address.
        address: String,
        /// The cause. An OS error is worded as in Go.
        reason: String,
    },
    /// Discovery or joining the cluster failed.
    #[error(transparent)]
    Join(#[from] joining::JoinError),
    /// The data directory could not be opened or created.
    #[error(transparent)]
    Boot(#[from] node::BootError),
    /// A thread could not be started, or another system resource was unavailable.
    #[error("cannot start a thread: {0}")]
    Thread(#[from] io::Error),
    /// The network threads could not start or serve a listener.
    #[error(transparent)]
    Net(#[from] grpc::Error),
    /// A fatal error or a panic occurred before the member served clients.
    #[error("{0}")]
    Failed(String),
    /// The member was removed from the cluster.
    #[error("the member has been permanently removed from the cluster")]
    Removed,
    /// The member was shut down before it was ready.
    #[error("server stopped")]
    Stopped,
}
