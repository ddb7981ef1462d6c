//! `--auto-rejoin-removed`: the file `member/removed` carries the news of a removal to the next start.
//!
//! A member often learns of its removal from a peer, before it has applied that entry. A peer's member list would not do as
//! evidence: the peer may lag, or belong to another cluster.

use crate::bootstrap::waiting::WaitingServer;
use crate::{Options, StartError};
use membership::bootstrap::Waiting;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

fn path(data_dir: &Path) -> PathBuf {
    data_dir.join("member").join("removed")
}

/// If this fails, the next start learns of the removal again.
pub(crate) fn record(data_dir: &Path) {
    if let Err(error) = File::create(path(data_dir)) {
        tracing::warn!(%error, "failed to record this member's removal");
    }
}

pub(super) fn is_recorded(data_dir: &Path) -> bool {
    path(data_dir).exists()
}

/// For a member that founds a new cluster.
pub(super) fn forget(data_dir: &Path) -> io::Result<()> {
    if is_recorded(data_dir) {
        fs::remove_file(path(data_dir))?;
        File::open(data_dir.join("member"))?.sync_all()?;
    }
    Ok(())
}

/// Responds to probes while `wait` runs. The peer port stays closed, because the member still has its data.
pub(crate) fn idle(mut options: Options, wait: impl FnOnce()) -> Result<(), StartError> {
    options.peer_addresses.clear();
    let mut server = WaitingServer::start(&options, Waiting::ToRejoin)?;
    server.set_reason("this member was removed from the cluster; restart it to join again");
    wait();
    Ok(())
}
