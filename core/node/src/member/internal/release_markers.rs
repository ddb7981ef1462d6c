//! Proposes the release marker that apply waits for (`docs/internals/formats/raft-entries.md 2.4`).

use crate::member::Member;
use crate::member::replica::Replica;
use membership::PeerRelease;
use types::{LogIndex, MemberId};

/// Nanoseconds from the first known leader until a marker no longer waits for peers that have not named their release.
/// A running peer connects within 100 ms.
const PEERS_TIMEOUT_NS: u64 = 1_000_000_000;
/// Nanoseconds after which a marker that is not committed is proposed again.
const RETRY_NS: u64 = 500_000_000;
/// Nanoseconds that an entry without a marker waits for the release of any peer.
const ANY_PEER_TIMEOUT_NS: u64 = 10_000_000_000;

#[derive(Debug, Default)]
pub(crate) struct ReleaseMarkers {
    /// The last known release of each peer, also of one that is down.
    peers: Vec<(MemberId, PeerRelease)>,
    first_leader_at: Option<u64>,
    /// When an entry first lacked a marker.
    first_unmarked_at: Option<u64>,
    /// The entry that waited at the last check.
    awaited: Option<LogIndex>,
    /// When its marker is proposed again.
    retry_at: Option<u64>,
}

impl Member {
    /// Tells the member what its peers run. Call it after each boot and whenever that changes.
    pub fn set_peer_releases(&mut self, peers: &[(MemberId, PeerRelease)]) {
        peers.clone_into(&mut self.internal.markers.peers);
    }
}

impl ReleaseMarkers {
    pub fn wake_at(&self) -> Option<u64> {
        self.retry_at
    }

    /// Whether apply waits for a marker, and [`Self::propose_due`] has seen that.
    pub fn holds_up_apply(&self, replica: &Replica) -> bool {
        self.awaited.is_some() && self.awaited == replica.apply.applier().awaits_marker()
    }

    /// If apply waits for a marker, lets it see all committed entries, and proposes one if they have none.
    pub fn propose_due(&mut self, replica: &mut Replica, now: u64) {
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
        let timeout_at = *self.first_leader_at.get_or_insert(now) + PEERS_TIMEOUT_NS;
        let Some(first) = awaited else { return };
        let has_seen_all = first.0 + replica.apply.waiting().count() as u64 > status.commit.0;
        if !has_seen_all || replica.ignores_peers() || self.retry_at.is_some_and(|at| now < at) {
            return;
        }
        let others = replica.cluster().members().filter(|member| member.id != replica.settings.own);
        let releases: Vec<_> = others.map(|member| self.release_of(member.id)).collect();
        // With peers there are ticks, so the timeout needs no timer.
        if !releases.contains(&None) || now >= timeout_at {
            // A proposal that fails is retried like one that is lost.
            let _ = replica.propose_own(apply::release_marker(first, releases.into_iter().flatten()));
            self.retry_at = Some(now + RETRY_NS);
        }
    }

    /// Needs no leader, which Raft does not elect while a membership change is unapplied.
    fn decide_unmarked(&mut self, replica: &mut Replica, now: u64) {
        let waited = now - *self.first_unmarked_at.get_or_insert(now);
        let mut others = replica.cluster().members().filter(|member| member.id != replica.settings.own);
        let timeout = if self.peers.is_empty() { ANY_PEER_TIMEOUT_NS } else { PEERS_TIMEOUT_NS };
        if others.all(|member| self.release_of(member.id).is_some()) || waited >= timeout {
            drop(others);
            replica.apply.applier_mut().decide_unmarked(self.peers.iter().map(|(_, release)| *release));
        }
    }

    pub fn release_of(&self, id: MemberId) -> Option<PeerRelease> {
        self.peers.iter().find(|(peer, _)| *peer == id).map(|(_, release)| *release)
    }
}
