//! `--auto-rejoin-removed`: the marker file `member/removed` tells the next start that the member was removed.
//!
//! A member often learns of its removal from a peer, before it has applied that entry. A peer's member list would not do as
//! evidence: the peer may lag, or belong to another cluster.

use crate::bootstrap::peers::waiting::WaitingServer;
use crate::stateful_set::StatefulSet;
use crate::{Options, StartError};
use node::recorded::removal_note;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

/// Time for the operator who has removed the member of a pod to scale the StatefulSet too.
const RETURN_AFTER: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Creates the marker file. It needs no fsync: without the file, the next start learns of the removal again.
pub(crate) fn record(data_dir: &Path) {
    if let Err(error) = File::create(removal_note(data_dir)) {
        tracing::warn!(%error, "failed to record this member's removal");
    }
}

pub(crate) fn is_recorded(data_dir: &Path) -> bool {
    removal_note(data_dir).exists()
}

/// Durably deletes the marker file, for a member that forces a new cluster.
pub(crate) fn forget(data_dir: &Path) -> io::Result<()> {
    if is_recorded(data_dir) {
        fs::remove_file(removal_note(data_dir))?;
        File::open(data_dir.join("member"))?.sync_all()?;
    }
    Ok(())
}

/// Responds to probes until the member `is_stopped`, or until its StatefulSet has been seen to keep this pod.
pub(crate) fn idle(options: &Options, is_stopped: impl Fn() -> bool) -> Result<(), StartError> {
    let mut server = WaitingServer::for_probes(options)?;
    server.set_reason("this member was removed from the cluster; restart it to join again");
    let (set, mut looked) = (&options.stateful_set, Instant::now());
    while !is_stopped() {
        if looked.elapsed() >= RETURN_AFTER {
            if set.as_ref().is_some_and(StatefulSet::has_this_pod) {
                tracing::warn!(
                    "the StatefulSet still has this pod; exiting, so that its restart joins the cluster again"
                );
                break;
            }
            looked = Instant::now();
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}
