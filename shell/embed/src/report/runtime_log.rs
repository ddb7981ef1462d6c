//! Log lines and metrics for repairs, fences and the comparison of histories.

use node::{HistoryEvent, RepairEvent, RuntimeEvent};
use shared::Member;
use tracing::{error, info, warn};

pub(crate) fn write(event: &RuntimeEvent, member: &Member) {
    match event {
        // The error names file and page.
        RuntimeEvent::BackendUnusable(error) => error!(%error, "detected backend corruption"),
        RuntimeEvent::Repair(event) => repair(event),
        RuntimeEvent::Repaired { source, took } => {
            member.stats.repair.repaired.add(1);
            info!(source = source.to_string(), ?took, "repaired the backend");
        }
        RuntimeEvent::V2StoreEmptied => warn!(
            "the v2 store starts empty: the newest .snap file is unreadable, or came from a release without a v2 store; \
             if the cluster has v2 keys, replace this member"
        ),
        RuntimeEvent::ReviewsFence => {
            warn!(
                "the data directory is fenced after a rollback; asking whether the peers were rolled back too"
            );
        }
        RuntimeEvent::FenceLifted => {
            warn!(
                "lifted the fence of the data directory: the cluster was rolled back, and has lost its later writes"
            );
        }
        RuntimeEvent::FenceNotWritten(error) => {
            error!(%error, "failed to fence the data directory; do not start the member on it again");
        }
        _ => {}
    }
}

pub(crate) fn history(event: &HistoryEvent, member: &Member) {
    let own = member.id;
    match event {
        HistoryEvent::PeerDiffers(peer, difference) => {
            member.stats.repair.history_mismatches.add(1);
            error!("local-member-id" = %own, "remote-peer-id" = %peer, error = %difference, "a peer has another history");
        }
        HistoryEvent::PeerUnverified(peer) => warn!(
            "remote-peer-id" = %peer,
            "could not compare history with a peer, which gives no comparable HashKV; this member goes on without \
             that check, and retries"
        ),
        HistoryEvent::Linked => info!("verified the keys against a peer, and adopted its history digest"),
        HistoryEvent::Suspended => error!(
            "local-member-id" = %own,
            "stopped serving: no quorum agrees with this member's history; nothing is discarded. Start the missing \
             members, or stop all, start the one to keep with --force-new-cluster, and add the others again"
        ),
        HistoryEvent::AwaitsAlarm(finding) => error!(
            "local-member-id" = %own,
            error = finding,
            "stopped serving keys; the leader's corruption check will raise the CORRUPT alarm; replace this member"
        ),
        HistoryEvent::Resumed => info!("serving again: no voter contradicts this member's history"),
        _ => {}
    }
}

fn repair(event: &RepairEvent) {
    match event {
        RepairEvent::Waiting { took, peers } => warn!(
            ?took,
            "connected-peers" = peers,
            "waiting for a snapshot to repair the backend; if none comes, run etcdctl member replace, or without a quorum restore a backup"
        ),
        RepairEvent::LacksRoom { dir, needed, free } => error!(
            dir = %dir.display(),
            "db-size-bytes" = needed,
            "free-bytes" = free,
            "the repair needs disk space for a second database; free some, such as member/corrupt, and it continues"
        ),
        RepairEvent::RebuildFailed(error) => {
            warn!(%error, "failed to rebuild the backend from the WAL; will retry once disk space is freed")
        }
        RepairEvent::InstallFailed(error) => {
            warn!(%error, "failed to install a received snapshot; free disk space, and the repair continues")
        }
        RepairEvent::PagesRewritten { pages } => {
            warn!(?pages, "rewrote backend pages that had changed outside their data; no key was affected")
        }
        _ => {}
    }
}
