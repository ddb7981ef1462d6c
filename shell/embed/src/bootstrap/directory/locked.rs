//! Waiting for another process to release the data directory, as when a supervisor starts a member before the old one has exited.

use crate::bootstrap::starter::{NotStarted, start};
use crate::running::Running;
use crate::{Options, StartError};
use node::BootError;
use std::fs::{File, TryLockError};
use std::path::Path;
use std::time::Duration;

/// As [`start`], but waits while the backend is locked. As in Go etcd, an address that is in use still fails at once.
pub(crate) fn start_when_unlocked(options: &Options) -> Result<Running, NotStarted> {
    let backend = options.boot.data_dir.join(BACKEND);
    let mut wal_retries = 0..WAL_RETRIES_MAX;
    loop {
        match start(options) {
            Err(NotStarted { error: StartError::Boot(BootError::InUse(_)), .. }) => {
                tracing::info!(path = %backend.display(), "db file is flocked by another process, or taking too long");
            }
            Err(NotStarted { error: StartError::Boot(BootError::Log(wal::Error::InUse { .. })), .. })
                if wal_retries.next().is_some() => {}
            outcome => return outcome,
        }
        std::thread::sleep(POLL_INTERVAL);
        while is_in_use(&options.boot.data_dir) {
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Whether a process has locked the backend. Boot reports any other error.
pub(crate) fn is_in_use(data_dir: &Path) -> bool {
    let file = File::options().write(true).open(data_dir.join(BACKEND));
    file.is_ok_and(|file| matches!(file.try_lock(), Err(TryLockError::WouldBlock)))
}

const BACKEND: &str = "member/snap/db";
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A member that shuts down releases its WAL shortly after its backend. A lock that lasts is another member's.
const WAL_RETRIES_MAX: usize = 10;
