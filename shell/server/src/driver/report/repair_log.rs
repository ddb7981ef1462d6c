//! Log lines and metrics for repairs, fences and the comparison of histories.

use crate::shared::LocalMember;
use node::{Event, HistoryEvent, RepairEvent};
use tracing::{error, info, warn};

/// Logs `event`, or returns it if it is of another kind.
pub(crate) fn write(event: Event, member: &LocalMember) -> Option<Event> {
    match &event {
        Event::History(event) => history(event, member),
        // The error names file and page.
        Event::BackendUnusable(error) => error!(%error, "detected backend corruption"),
        Event::Repair(event) => repair(event),
        Event::Repaired { source, took } => {
            member.stats.repair.repaired.add(1);
            info!(source = source.to_string(), ?took, "repaired the backend");
        }
        Event::V2StoreEmptied => warn!(
            "the v2 store starts empty: the newest .snap file is unreadable, or came from a release without a v2 store; \
             if other members have v2 keys, replace this member, and keep its old data directory"
        ),
        Event::ReviewsFence => {
            warn!("the data directory is fenced; asking the peers whether the reason still holds")
        }
        Event::FenceLifted => warn!(
            "lifted the fence of the data directory: the peers no longer contradict it, or can send it what it has lost. If \
             they were rolled back too, their later writes are lost"
        ),
        Event::FounderReset(None) => info!(
            "this member was bootstrapped on an empty directory, and its cluster has had a leader already; it votes once it \
             has the Raft log from a quorum of the others"
        ),
        Event::FounderReset(Some(path)) => warn!(
            path = %path.display(),
            "this member was bootstrapped on an empty directory, but its cluster exists already; set its files aside to \
             take the cluster's data"
        ),
        Event::FilesSetAside(path) => warn!(
            path = %path.display(),
            "recovering the unusable WAL from the other members; set this member's files aside. Keep them until you have \
             checked that the cluster has their data (etcdutl snapshot status on their snap/db)"
        ),
        Event::TakesPeersState(index) => warn!(
            index = index.0,
            "the outcome of this entry depends on the etcd release that applied it first; taking a snapshot from a peer \
             that has applied it"
        ),
        Event::FenceNotWritten(error) => {
            error!(%error, "failed to fence the data directory; do not start the member on it again");
        }
        _ => return Some(event),
    }
    None
}

fn history(event: &HistoryEvent, member: &LocalMember) {
    let own = member.id;
    match event {
        HistoryEvent::PeerDiffers(peer, difference) => {
            member.stats.repair.history_mismatches.add(1);
            error!("local-member-id" = %own, "remote-peer-id" = %peer, error = %difference, "a peer has another history");
        }
        HistoryEvent::PeerUnverified(peer) => warn!(
            "remote-peer-id" = %peer,
            "could not compare history with a peer, which gives no comparable HashKV; will retry. If no other \
             peer confirms or contradicts its history, this member serves unverified"
        ),
        HistoryEvent::Linked => info!("verified the keys against a peer, and adopted its history digest"),
        HistoryEvent::Suspended => error!(
            "local-member-id" = %own,
            "stopped serving: no quorum agrees with this member's history; nothing is discarded. Start the missing \
             members, or stop the peer that has another history, or stop all, compare them (etcdutl snapshot status -w table DIR/member/snap/db), and keep a copy of \
             each data directory. Then start the one that you choose with --force-new-cluster, and add the others again. {}{}",
            types::advice!(if_keys_differ),
            types::advice!(manual)
        ),
        HistoryEvent::AwaitsAlarm(finding) => error!(
            "local-member-id" = %own,
            error = finding,
            remedy = types::advice!(member_differs),
            "stopped serving keys; the leader's corruption check will raise the CORRUPT alarm"
        ),
        HistoryEvent::AwaitsEntry(peer, index) => error!(
            "local-member-id" = %own,
            "remote-peer-id" = %peer,
            index = index.0,
            "not electing a leader that lacks an entry which this peer had applied; a member runs on an old copy of its \
             directory. Start the missing members. To go on without that entry, restart the members that log this"
        ),
        HistoryEvent::Resumed => info!("serving again: no voter contradicts this member's history"),
    }
}

fn repair(event: &RepairEvent) {
    match event {
        RepairEvent::Waiting { took, peers } => warn!(
            ?took,
            "connected-peers" = peers,
            "waiting for a snapshot to repair the backend; if none comes and the peers have the data, move the data \
             directory away, keep it, and run etcdctl member replace; without a quorum, start a peer that has the data with oxetcd"
        ),
        RepairEvent::LacksRoom { dir, needed, free } => error!(
            dir = %dir.display(),
            "db-size-bytes" = needed,
            "free-bytes" = free,
            "the repair needs disk space for a second database; free some, such as an old member/replaced-N, and it continues"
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
    }
}
