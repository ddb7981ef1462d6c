//! Proposes the release marker that apply waits for (`docs/internals/formats/raft-entries.md 2.4`).

use crate::member::Node;
use crate::member::replica::Replica;
use crate::member::supervisor::{Defect, Evidence};
use membership::PeerRelease;
use std::time::Duration;
use stdx::Instant;
use types::{LogIndex, MemberId};

/// The time from the first known leader until a marker no longer waits for peers that have not named their release.
/// A running peer connects within 100 ms.
const PEERS_TIMEOUT: Duration = Duration::from_secs(1);
/// The time after which a marker that is not committed is proposed again.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The time that an entry without a marker waits for the release of any peer.
const ANY_PEER_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct ReleaseMarkers {
    first_leader_at: Option<Instant>,
    /// When an entry first lacked a marker.
    first_unmarked_at: Option<Instant>,
    /// The entry that waited at the last check.
    awaited: Option<LogIndex>,
    /// When its marker is proposed again.
    retry_at: Option<Instant>,
}

impl Node {
    /// Tells the member what its peers run. Call it after each boot and whenever that changes.
    pub fn set_peer_releases(&mut self, peers: &[(MemberId, PeerRelease)]) {
        peers.clone_into(&mut self.replica.marker_guard.releases);
    }
}

impl ReleaseMarkers {
    pub fn wake_at(&self) -> Option<Instant> {
        self.retry_at
    }

    /// Whether apply waits for a marker, and [`Self::propose_due`] has seen that.
    pub fn holds_up_apply(&self, replica: &Replica) -> bool {
        self.awaited.is_some() && self.awaited == replica.apply.applier().awaits_marker()
    }

    /// If apply waits for a marker, lets it see all committed entries, and proposes one if they have none.
    pub fn propose_due(&mut self, replica: &mut Replica, now: Instant) {
        if replica.apply.applier().lacks_marker() {
            self.decide_unmarked(replica, now);
        }
        let (status, awaited) = (replica.raft.status(), replica.apply.applier().awaits_marker());
        if std::mem::replace(&mut self.awaited, awaited) != awaited {
            self.retry_at = None;
            replica.raft.look_ahead(awaited.is_some());
        }
        if status.leader.is_none() || replica.apply.applier().lacks_marker() {
            return;
        }
        let timeout_at = *self.first_leader_at.get_or_insert(now) + PEERS_TIMEOUT;
        let Some(first) = awaited else { return };
        let has_seen_all = first.0 + replica.apply.waiting().count() as u64 > status.commit.0;
        if !has_seen_all || replica.ignores_peers() || self.retry_at.is_some_and(|at| now < at) {
            return;
        }
        let releases = replica.releases_of_members();
        // With peers there are ticks, so the timeout needs no timer.
        if !releases.contains(&None) || now >= timeout_at {
            // A proposal that fails is retried like one that is lost.
            let _ = replica.propose_own(apply::release_marker(first, releases.into_iter().flatten()));
            self.retry_at = Some(now + RETRY_INTERVAL);
        }
    }

    /// Decides an entry that a Go leader has left without a marker. This needs no leader, which Raft does not elect while a
    /// membership change is unapplied.
    fn decide_unmarked(&mut self, replica: &mut Replica, now: Instant) {
        let entry = replica.apply.applier().awaits_marker().expect("it lacks one");
        let (own, releases) = (replica.own, &replica.marker_guard.releases);
        let connected = || replica.connections.iter().map(|(id, _)| *id);
        // An oxetcd peer that has applied the entry has the outcome in its state.
        if connected().any(|id| replica.peers.applied(id) >= Some(entry)) {
            replica.supervisor.report(Evidence::BackendUnusable(Defect::UnknownOutcome(entry)));
            return;
        }
        // Otherwise the oxetcd member with the lowest ID decides, once it has heard that the others have not.
        let may_decide_first = |id: MemberId| {
            let is_oxetcd = matches!(replica.marker_guard.release_of(id), Some(PeerRelease::Oxetcd(_)));
            let is_unheard = replica.peers.applied(id).is_none() && !replica.peers.is_mute(id);
            is_oxetcd && is_unheard || replica.peers.announces(id) && (id < own || is_unheard)
        };
        if connected().any(may_decide_first) {
            return;
        }
        // Go etcd gives no snapshot while it has the entry, so its present release stands for the one that applied it.
        let waited = now - *self.first_unmarked_at.get_or_insert(now);
        let timeout = if releases.is_empty() { ANY_PEER_TIMEOUT } else { PEERS_TIMEOUT };
        if !replica.releases_of_members().contains(&None) || waited >= timeout {
            let releases: Vec<_> = releases.iter().map(|(_, release)| *release).collect();
            replica.apply.applier_mut().decide_unmarked(releases);
        }
    }
}
