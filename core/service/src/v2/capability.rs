//! Which peers can apply v2 entries. Go etcd from 3.6 on panics at one, and oxetcd 0.1.0 stops at a write.

use membership::{Cluster, Member};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use types::{LogIndex, MemberId, Version};

/// What an oxetcd member says about its v2 store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Report {
    /// Its applied index.
    pub applied: LogIndex,
    /// See [`apply::v2::Shared::used_since`].
    pub used_since: Option<LogIndex>,
    /// The store's index at `applied` or later.
    pub index: u64,
    /// See [`apply::v2::Shared::checkpoint`].
    pub checkpoint: (LogIndex, u64),
}

impl Report {
    /// Whether the store lacks writes that `other` had by an entry which both have applied.
    fn is_lost(self, other: Self) -> bool {
        let (entry, index) = other.checkpoint;
        (entry <= self.applied && self.index < index)
            || (self.used_since.is_none() && other.used_since.is_some_and(|entry| entry <= self.applied))
    }
}

/// A peer's response to a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Probe {
    /// oxetcd with a v2 store.
    Store(Report),
    /// Any other server, with the release that it reports.
    Release(Version),
}

impl Probe {
    /// Whether the server survives a v2 entry.
    pub fn applies_v2(self) -> bool {
        !matches!(self, Self::Release(release) if release.level() >= Version::new(3, 6, 0))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Capability {
    Oxetcd,
    /// Go etcd up to 3.5.
    Go,
    Unsupported,
    /// A release without a v2 store has replaced its snapshot.
    Lost,
}

impl Capability {
    const ALL: [Self; 4] = [Self::Oxetcd, Self::Go, Self::Unsupported, Self::Lost];

    fn name(self) -> &'static str {
        match self {
            Self::Oxetcd => "oxetcd",
            Self::Go => "go",
            Self::Unsupported => "unsupported",
            Self::Lost => "lost",
        }
    }
}

/// The last known capability of each peer. It stays valid while the peer is down.
#[derive(Debug, Default)]
pub struct Capabilities(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    peers: BTreeMap<MemberId, Capability>,
    reports: BTreeMap<MemberId, Option<Report>>,
    /// The membership epochs of the last probes and the last alignment.
    probed: Option<u64>,
    aligned: Option<u64>,
}

impl Capabilities {
    /// A line for each peer, to be kept across restarts.
    pub fn encode(&self) -> String {
        self.0.lock().peers.iter().map(|(id, capability)| format!("{id} {}\n", capability.name())).collect()
    }

    /// Restores the output of [`Self::encode`]. Malformed lines are ignored.
    pub fn load(&self, text: &str) {
        self.0.lock().peers.extend(text.lines().filter_map(|line| {
            let (id, name) = line.split_once(' ')?;
            let capability = Capability::ALL.into_iter().find(|capability| capability.name() == name)?;
            Some((membership::parse_member_id(id.as_bytes()).ok()?, capability))
        }));
    }

    pub(super) fn record(&self, id: MemberId, probe: Probe, own: Report) {
        let (capability, report) = match probe {
            Probe::Store(peer) if peer.is_lost(own) => (Capability::Lost, None),
            Probe::Store(peer) => (Capability::Oxetcd, Some(peer)),
            Probe::Release(_) if probe.applies_v2() => (Capability::Go, None),
            Probe::Release(_) => (Capability::Unsupported, None),
        };
        let mut known = self.0.lock();
        known.peers.insert(id, capability);
        known.reports.insert(id, report);
    }

    pub(super) fn finish_probes(&self, epoch: u64, cluster: &Cluster) {
        let mut known = self.0.lock();
        known.peers.retain(|id, _| !cluster.is_removed(*id));
        known.reports.retain(|id, _| !cluster.is_removed(*id));
        known.probed = known.probed.max(Some(epoch));
    }

    pub(super) fn is_probed(&self, epoch: u64) -> bool {
        self.0.lock().probed >= Some(epoch)
    }

    pub(super) fn is_aligned(&self, epoch: u64) -> bool {
        self.0.lock().aligned >= Some(epoch)
    }

    pub(super) fn set_aligned(&self, epoch: u64) {
        self.0.lock().aligned = Some(epoch);
    }

    /// Whether all `peers` apply [`apply::v2::ALIGN`].
    pub(super) fn all_align(&self, peers: &[Member]) -> bool {
        let known = self.0.lock();
        peers.iter().all(|peer| known.peers.get(&peer.id) == Some(&Capability::Oxetcd))
    }

    /// Fails if a peer has v2 writes that this member should have too.
    pub(super) fn check_own(&self, id: MemberId, own: Report) -> Result<(), String> {
        let is_lost = self.0.lock().reports.values().flatten().any(|peer| own.is_lost(*peer));
        if is_lost { Err(format!("member {id} {LOST}")) } else { Ok(()) }
    }

    /// Fails with the reason if a v2 entry must not be proposed. Once the store `is_used`, a peer that has never responded
    /// is no obstacle: it needs a v2 store anyway, and adding a member must not interrupt clients.
    pub(super) fn check(&self, peers: &[Member], is_used: bool) -> Result<(), String> {
        let known = self.0.lock();
        peers.iter().try_for_each(|peer| {
            let reason = match known.peers.get(&peer.id) {
                Some(Capability::Oxetcd | Capability::Go) => return Ok(()),
                None if is_used => return Ok(()),
                None => "has never responded, so it may be unable to apply v2 requests; start or remove it",
                Some(Capability::Unsupported) => UNSUPPORTED,
                Some(Capability::Lost) => LOST,
            };
            Err(format!("member {} ({}) {reason}", peer.id, peer.name))
        })
    }
}

const UNSUPPORTED: &str = "cannot apply v2 requests: it runs Go etcd 3.6 or later, or oxetcd 0.1.0; run this oxetcd release \
                           on it, or remove it";
const LOST: &str = "has lost its v2 store to a release without one; if another member has the v2 keys, replace this one, \
    and keep its data directory";

#[cfg(test)]
mod tests {
    use super::*;

    fn report(applied: u64, used_since: Option<u64>) -> Report {
        Report {
            applied: LogIndex(applied),
            used_since: used_since.map(LogIndex),
            index: 7,
            checkpoint: (LogIndex(applied), 7),
        }
    }

    fn peers() -> [Member; 1] {
        [Member { id: MemberId(0xab), ..Member::default() }]
    }

    #[test]
    fn the_last_probe_decides_also_after_a_restart() {
        let known = Capabilities::default();
        for (probe, is_admitted, aligns) in [
            (Probe::Release(Version::new(3, 5, 33)), true, false),
            (Probe::Release(Version::new(3, 6, 0)), false, false),
            (Probe::Store(report(9, None)), true, true),
            (Probe::Store(report(10, None)), false, false),
            (Probe::Store(Report { index: 6, ..report(19, Some(15)) }), true, true),
            (Probe::Store(Report { index: 6, ..report(20, Some(15)) }), false, false),
            (Probe::Store(report(30, Some(25))), true, true),
        ] {
            known.record(MemberId(0xab), probe, report(20, Some(10)));
            let restarted = Capabilities::default();
            restarted.load(&known.encode());
            assert_eq!(restarted.check(&peers(), true).is_ok(), is_admitted, "{probe:?}");
            assert_eq!(restarted.all_align(&peers()), aligns, "{probe:?}");
        }
        assert!(known.check_own(MemberId(1), report(24, None)).is_ok());
        assert!(known.check_own(MemberId(1), report(25, None)).is_err());
    }

    #[test]
    fn an_unknown_peer_blocks_only_the_first_use() {
        let known = Capabilities::default();
        known.load("ab oxe\n\0\nzz go\n");
        assert!(known.check(&peers(), false).unwrap_err().contains("never responded"));
        assert_eq!(known.check(&peers(), true), Ok(()));
    }
}
