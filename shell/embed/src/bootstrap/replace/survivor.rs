//! `--auto-rejoin-survivor`: the member that the operator has chosen continues alone, once the quorum's data is known to be gone.

use crate::bootstrap::directory::removal;
use crate::bootstrap::peers::others::Others;
use crate::{Options, StartError};
use membership::bootstrap::{Status, is_quorum_lost};
use os::RealDisk;
use std::time::{Duration, Instant};

/// How long unreachable peers are polled, because the DNS records of pods appear late.
const POLL_FOR: Duration = Duration::from_secs(30);
const POLL_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Whether a quorum of this member's cluster reports the loss of its data.
pub(crate) fn has_lost_quorum(options: &Options) -> Result<bool, StartError> {
    if has_applied_removal(options) {
        tracing::warn!(
            "ignoring --auto-rejoin-survivor: this member was removed, so its data ends there. To use that data, run \
             etcdutl snapshot restore --skip-hash-check on its member/snap/db"
        );
        return Ok(false);
    }
    let (start, mut others) = (Instant::now(), Others::of(options));
    loop {
        let (peers, failures) = others.poll(POLL_TIMEOUT)?;
        // Check without the recorded voters first, because reading them walks the whole backend.
        if is_quorum_lost(&[], &peers) && is_quorum_lost(&voters(options)?, &peers) {
            let lost = peers.iter().filter(|peer| matches!(peer.status, Status::Waiting(_)));
            tracing::warn!(
                "members-without-data" = Vec::from_iter(lost.map(|peer| &*peer.name)).join(","),
                "forcing a new cluster for --auto-rejoin-survivor; writes that only those members had are lost"
            );
            return Ok(true);
        }
        if failures.is_empty() || start.elapsed() >= POLL_FOR {
            tracing::warn!(
                unreachable = failures.join("; "),
                "ignoring --auto-rejoin-survivor: the members that may have data are a quorum"
            );
            return Ok(false);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn has_applied_removal(options: &Options) -> bool {
    let (disk, boot) = (RealDisk::new(), &options.boot);
    let members = node::recorded::members(&disk, &boot.data_dir);
    let id = node::recorded::member_id(&disk, &boot.data_dir, boot.wal_dir.as_deref());
    removal::is_recorded(&boot.data_dir)
        && !members.is_empty()
        && members.iter().all(|member| Some(member.id) != id)
}

/// The peer URLs of the voters in the data directory.
fn voters(options: &Options) -> Result<Vec<Vec<String>>, StartError> {
    let boot = &options.boot;
    let (facts, topology, _) =
        node::survey_with_topology(&RealDisk::new(), &boot.data_dir, boot.wal_dir.as_deref())?;
    let members = facts.members.iter().zip(topology.members);
    Ok(members.filter(|(facts, _)| !facts.is_learner).map(|(_, (_, urls))| urls).collect())
}
