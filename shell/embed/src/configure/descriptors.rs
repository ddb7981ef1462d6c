//! File descriptors: each listener's share, and a warning while there is still time to act on it.

use net::{ConnectionLimit, Reserve};
use std::time::Duration;

/// The file descriptors that client connections may not use. Source: etcd's `embed`, `reservedInternalFDNum`.
const NOT_FOR_CLIENTS: u64 = 150;

/// One connection limit for each kind of listener, so that a leak on one kind locks out no other. Their sum exceeds the
/// process's limit; the reserves cover a leak on several kinds at once.
pub(crate) struct Budget {
    pub clients: ConnectionLimit,
    pub metrics: ConnectionLimit,
    pub peers: ConnectionLimit,
}

impl Budget {
    pub fn new(descriptors: u64) -> Self {
        let clients = descriptors.saturating_sub(NOT_FOR_CLIENTS).max(descriptors / 2);
        Self {
            clients: ConnectionLimit::new(clients, Reserve::FilesAndPeers),
            metrics: ConnectionLimit::new(descriptors / 4, Reserve::FilesAndPeers),
            peers: ConnectionLimit::new(descriptors / 2, Reserve::Files),
        }
    }
}

/// Returns the connection limit of a v2 proxy. It is halved, because each client also takes a connection to a member.
pub(crate) fn v2_proxy_clients(descriptors: u64) -> ConnectionLimit {
    ConnectionLimit::new(
        (descriptors.saturating_sub(NOT_FOR_CLIENTS) / 2).max(descriptors / 4),
        Reserve::FilesAndPeers,
    )
}

/// The interval between checks, as in etcd. Counting many descriptors is slow.
const PAUSE: Duration = Duration::from_secs(600);

/// Warns when few file descriptors are left: without any, no new connection is accepted.
pub(crate) async fn watch() {
    loop {
        let (used, limit) = (os::process::fd_count(), os::process::fd_limit());
        if used >= limit / 5 * 4 {
            tracing::warn!(used, limit, "80% of file descriptors are used");
        }
        tokio::time::sleep(PAUSE).await;
    }
}
