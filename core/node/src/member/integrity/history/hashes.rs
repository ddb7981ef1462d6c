//! Comparisons by HashKV, for peers whose digest is missing or of another lineage. Each reads the whole key bucket on
//! both sides, so they are rare and go one round at a time.

use super::Difference;
use super::digest::{Digest, Lineage, Point};
use super::peer::{Link, Peer};
use crate::member::integrity::corruption::PeerHash;
use crate::member::replica::Replica;
use mvcc::{HashAnswer, KeyRange};
use std::collections::BTreeMap;
use std::time::Duration;
use stdx::Instant;
use types::{LogIndex, MemberId, Voters};

/// The least time between two comparisons with a peer that sends no reports.
const INTERVAL: Duration = Duration::from_secs(60);
/// A pause after a result is at least this many times as long as the round took.
const PAUSE_FACTOR: u32 = 200;
/// Rounds in a row without a result after which a starting member stops waiting for one.
const FAILURES_MAX: u32 = 4;
/// A peer that cannot be reached counts as this many failures, and as all of them if finding that out took this long.
const UNREACHABLE_FAILURES: u32 = 2;
const SLOW_FROM: Duration = Duration::from_secs(5);

/// Failed rounds, about a minute's worth, after which a member that serves already warns. The peer may only be catching up.
const FAILURES_LOGGED: u32 = 10;
/// How long a mismatch must stay the same if the store has no keys.
const EMPTY_STORE_WAIT: Duration = Duration::from_secs(60);

/// The driver is to fetch the HashKV of `revision` from this member and from each of `peers`, and to report
/// [`HashResults`] whatever happens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HashRequest {
    /// Identifies the request, also across boots.
    pub id: u64,
    /// The revision to hash; 0 is each member's newest.
    pub revision: i64,
    /// The peers to ask.
    pub peers: Vec<MemberId>,
    /// The member is starting, or an earlier round had no result. Each peer is first to make a linearizable read, and one that
    /// cannot hash `revision` is to hash its newest.
    pub is_thorough: bool,
    /// A starting member needs an equal hash only from some of them.
    sufficient: Option<Box<Sufficient>>,
}

/// Whose equal hashes verify the member `own`: the leader's, or those of peers that make a quorum with it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Sufficient {
    own: MemberId,
    leader: Option<MemberId>,
    voters: Voters,
}

/// The outcome of a [`HashRequest`].
#[derive(Clone, Debug)]
pub struct HashResults {
    id: u64,
    own: Option<HashAnswer>,
    peers: Vec<PeerHash>,
    caught_up: Vec<MemberId>,
    unreachable: Vec<MemberId>,
}

impl HashResults {
    /// Adds the peers that made a linearizable read before they gave their hash.
    #[must_use]
    pub fn with_caught_up(self, caught_up: Vec<MemberId>) -> Self {
        Self { caught_up, ..self }
    }

    /// Adds the peers that could not be reached, timed out, or failed their linearizable read. Others without a hash are soon asked again.
    #[must_use]
    pub fn with_unreachable(self, unreachable: Vec<MemberId>) -> Self {
        Self { unreachable, ..self }
    }
}

impl HashRequest {
    /// Its outcome: this member's hash, and those of the peers that gave one.
    pub fn results(&self, own: Option<HashAnswer>, peers: Vec<PeerHash>) -> HashResults {
        HashResults { id: self.id, own, peers, caught_up: Vec::new(), unreachable: Vec::new() }
    }

    /// Whether these hashes let a starting member serve, so that the driver need not wait long for the other peers.
    pub fn is_satisfied_by(&self, own: &HashAnswer, peers: &[PeerHash]) -> bool {
        let is_equal = |peer: &&PeerHash| {
            (peer.answer.hash, peer.answer.compact_revision) == (own.hash, own.compact_revision)
        };
        let agrees = |id| peers.iter().filter(is_equal).any(|peer| peer.member == id);
        self.sufficient.as_deref().is_some_and(|Sufficient { own, leader, voters }| {
            leader.is_some_and(agrees) || voters.is_quorum(|id| id == *own || agrees(id))
        })
    }

    pub(super) fn set_sufficient(&mut self, own: MemberId, leader: Option<MemberId>, voters: Voters) {
        self.sufficient = Some(Box::new(Sufficient { own, leader, voters }));
    }
}

/// How far a store has come. Both numbers only rise.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extent {
    pub revision: i64,
    pub compacted: i64,
}

impl Extent {
    pub fn of(applier: &apply::Applier) -> Self {
        Self { revision: applier.revision(), compacted: applier.compact_revision() }
    }

    fn of_peer(hash: &PeerHash) -> Self {
        Self { revision: hash.revision, compacted: hash.answer.compact_revision }
    }

    pub fn covers(self, other: Self) -> bool {
        self.revision >= other.revision && self.compacted >= other.compacted
    }

    /// What to report if one of the two should cover the other after entry `index`, and does not.
    pub fn difference(self, peer: Self, index: LogIndex) -> Difference {
        if self.revision == peer.revision {
            Difference::Compaction { index, own: self.compacted, peer: peer.compacted }
        } else {
            Difference::Revision { index, own: self.revision, peer: peer.revision }
        }
    }
}

/// The comparisons with one peer.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    due_at: Instant,
    failures: u32,
    /// The last hashes differed. A Go member's can for a moment, while it compacts.
    is_suspect: bool,
    /// Since when it has given the hash in `last`.
    unchanged_since: Instant,
    /// The last hash that it gave.
    pub last: Option<HashAnswer>,
    /// It had reached this, which this member may not have.
    pub ahead: Option<Extent>,
    /// Its digest agrees, but the hash of a compaction did not.
    pub is_wanted: bool,
}

impl Schedule {
    pub fn is_due(&self, now: Instant) -> bool {
        now >= self.due_at
    }

    /// Whether a round at `revision` can tell more than the last one.
    pub fn has_news_at(&self, revision: i64) -> bool {
        self.failures > 0 || self.is_suspect || self.last.is_none_or(|last| last.hash_revision < revision)
    }

    /// Whether the last round found equal hashes.
    pub fn was_equal(&self) -> bool {
        self.last.is_some() && self.failures == 0 && !self.is_suspect
    }

    pub fn hurry(&mut self) {
        self.due_at = Instant::ZERO;
    }

    /// Whether the peer gives no comparable hash, as behind a proxy that passes only Raft.
    pub fn is_hopeless(&self) -> bool {
        self.failures >= FAILURES_MAX && self.has_no_finding()
    }

    /// Whether it was asked, and the next round may have a result.
    pub fn is_promising(&self) -> bool {
        (1..FAILURES_MAX).contains(&self.failures) || !self.has_no_finding()
    }

    /// Whether a starting member still needs a hash from it. Asking a peer again whose hash was equal would waste a round.
    fn is_awaited(&self, has_link: bool) -> bool {
        has_link && !self.was_equal() || (1..FAILURES_MAX).contains(&self.failures)
    }

    /// Whether no hash or revision so far suggests a difference.
    pub fn has_no_finding(&self) -> bool {
        !self.is_suspect && self.ahead.is_none()
    }

    fn fail(&mut self, is_unreachable: bool, now: Instant, took: Duration, tick_interval: Duration) {
        self.failures = self.failures.saturating_add(match is_unreachable {
            true if took >= SLOW_FROM => FAILURES_MAX,
            true => UNREACHABLE_FAILURES,
            false => 1,
        });
        let pause = tick_interval.saturating_mul(1 << (self.failures - 1).min(9)).min(INTERVAL);
        self.due_at = now + pause.max(if self.failures >= FAILURES_MAX { 10 * took } else { Duration::ZERO });
    }
}

/// A request in flight.
#[derive(Debug)]
pub(super) struct Round {
    pub request: HashRequest,
    /// The revision to compare stems from the Raft log that this member has booted with.
    pub is_inherited: bool,
    point: Point,
    lineage: Lineage,
    /// This member's when the round began.
    extent: Extent,
    /// Each peer's boot and link when the round began.
    peers: Vec<(MemberId, Option<u64>, Option<Link>)>,
    began_at: Instant,
}

impl Round {
    /// A round that compares the state at `point` with `chosen`.
    pub fn new(
        id: u64,
        point: Point,
        extent: Extent,
        digest: &Digest,
        chosen: &[(MemberId, &Peer)],
        now: Instant,
    ) -> Self {
        // For the revision of a compaction a member returns the hash from before it, until it restarts.
        let revision = if point.revision <= extent.compacted { 0 } else { point.revision };
        Self {
            request: HashRequest {
                id,
                revision,
                peers: chosen.iter().map(|(id, _)| *id).collect(),
                is_thorough: chosen.iter().any(|(_, peer)| peer.hashes.failures > 0),
                sufficient: None,
            },
            is_inherited: false,
            extent,
            point,
            lineage: digest.lineage(),
            peers: chosen.iter().map(|(id, peer)| (*id, peer.boot(), peer.link)).collect(),
            began_at: now,
        }
    }

    pub fn is_ended_by(&self, results: &HashResults) -> bool {
        self.request.id == results.id
    }

    fn is_comparable(&self, own: &HashAnswer, peer: &PeerHash) -> bool {
        // Before etcd 3.6 a response does not name the hashed revision.
        let hashed = [peer.answer.hash_revision, self.request.revision].into_iter().find(|it| *it != 0);
        own.compact_revision == peer.answer.compact_revision
            && own.hash_revision == self.point.revision
            && hashed.unwrap_or(peer.revision) == self.point.revision
    }

    /// Whether this member has no hash of its own, or a compaction has made those of the peers incomparable. `now` is its extent.
    fn would_fail_with_any_peer(&self, results: &HashResults, now: Extent) -> bool {
        let Some(own) = &results.own else { return true };
        now.compacted > self.extent.compacted
            && !results.peers.is_empty()
            && !results.peers.iter().any(|peer| self.is_comparable(own, peer))
    }

    /// A hash names no index. If a restored quorum has used a term again, the peer may have made its further revisions at indexes
    /// where this member has other entries. Only a revision that both have made since then would show that.
    fn may_miss_writes_of(&self, peer: &PeerHash) -> bool {
        self.is_inherited && peer.revision > self.point.revision
    }

    /// Records the results, and adopts the lineage of an equal peer if that is lower. Returns the peers that have been
    /// unverifiable for long enough to log that.
    pub fn end(
        self,
        results: &HashResults,
        peers: &mut BTreeMap<MemberId, Peer>,
        replica: &mut Replica,
        is_serving: bool,
        now: Instant,
    ) -> Vec<MemberId> {
        let tick_interval = replica.config.timing.tick_interval;
        let (took, Point { index, revision, .. }) = (now - self.began_at, self.point);
        let (mut hopeless, logged) = (Vec::new(), if is_serving { FAILURES_LOGGED } else { FAILURES_MAX });
        if !is_serving && self.would_fail_with_any_peer(results, Extent::of(replica.apply.applier())) {
            // A round asks only some peers. Counting it for all keeps the wait of a starting member from growing with the size of
            // the cluster.
            for (_, peer) in peers.iter_mut().filter(|(id, _)| !self.request.peers.contains(id)) {
                if peer.hashes.is_awaited(peer.link.is_some()) && !peer.shares_lineage(&replica.apply.digest)
                {
                    peer.hashes.fail(false, now, took, tick_interval);
                }
            }
        }
        for &(id, boot, link) in &self.peers {
            let Some(peer) = peers.get_mut(&id).filter(|peer| peer.boot() == boot) else { continue };
            let theirs = results.peers.iter().find(|hash| hash.member == id);
            if peer.hashes.last.map(|last| last.hash) != theirs.map(|theirs| theirs.answer.hash) {
                peer.hashes.unchanged_since = now;
            }
            // Without a live key, Go etcd hashes whatever its running compaction has not deleted yet.
            let may_be_compacting = || {
                self.extent.compacted > 0
                    && now < peer.hashes.unchanged_since + EMPTY_STORE_WAIT
                    && boot.is_none()
                    && is_empty_at(replica, revision)
            };
            let both = results.own.zip(theirs).filter(|(own, theirs)| {
                let is_inconclusive = if theirs.differs_from(own) {
                    may_be_compacting()
                } else {
                    // A peer that has not caught up may lack the very entries in which the two differ.
                    boot.is_none() && (self.may_miss_writes_of(theirs) || results.unreachable.contains(&id))
                };
                self.is_comparable(own, theirs) && !is_inconclusive
            });
            let difference = match (both, theirs.map(Extent::of_peer)) {
                (Some((own, theirs)), _) if theirs.differs_from(&own) => Some(Difference::Hash {
                    index: LogIndex(index),
                    revision,
                    own: own.hash,
                    peer: theirs.answer.hash,
                }),
                // It has applied all that this member had.
                (None, Some(theirs)) if results.caught_up.contains(&id) && !theirs.covers(self.extent) => {
                    Some(self.extent.difference(theirs, LogIndex(index)))
                }
                _ => None,
            };
            let schedule = &mut peer.hashes;
            // The hash of a compaction's own revision is from before it, and so hides it.
            let compacted = peer.report.as_ref().and_then(|it| it.compaction).map_or(-1, |it| it.revision);
            let reached =
                theirs.map(Extent::of_peer).map(|it| Extent { compacted: it.compacted.max(compacted), ..it });
            schedule.ahead = reached.filter(|theirs| !self.extent.covers(*theirs));
            if let Some(PeerHash { answer, revision: newest, .. }) = theirs {
                let hash_revision = if both.is_some() { revision } else { *newest };
                schedule.last = Some(HashAnswer { hash_revision, ..*answer });
            }
            if both.is_none() && difference.is_none() {
                let before = schedule.failures;
                schedule.fail(results.unreachable.contains(&id), now, took, tick_interval);
                hopeless.extend((before < logged && schedule.failures >= logged).then_some(id));
                continue;
            }
            let was_suspect = std::mem::replace(&mut schedule.is_suspect, difference.is_some());
            if difference.is_some() && !was_suspect {
                schedule.due_at = now + 2 * tick_interval;
                continue;
            }
            (schedule.due_at, schedule.is_wanted) = (now + INTERVAL.max(PAUSE_FACTOR * took), false);
            if let Some(difference) = difference {
                peer.differ(difference);
                continue;
            }
            schedule.failures = 0;
            peer.agree(index);
            let digest = &mut replica.apply.digest;
            let link = link.filter(|link| link.revision == revision && link.lineage < self.lineage);
            if let Some(link) =
                link.filter(|_| digest.lineage() == self.lineage && peer.difference().is_none())
            {
                digest.adopt(link.lineage, link.offset);
            }
        }
        hopeless
    }
}

fn is_empty_at(replica: &Replica, revision: i64) -> bool {
    let mut first = Vec::new();
    replica.apply.applier().index().range(&KeyRange::all(), revision, 1, &mut first);
    first.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_that_a_compaction_spoils_counts_for_every_peer() {
        let (point, began) =
            (Point { revision: 26, ..Point::default() }, Extent { revision: 26, compacted: 17 });
        let round = Round::new(1, point, began, &Digest::new(Lineage::default(), point), &[], Instant::ZERO);
        let own = HashAnswer { hash: 7, hash_revision: 26, compact_revision: 17 };
        let counts = |peers_compaction: Option<i64>, compacted| {
            let answer = peers_compaction.map(|compact_revision| HashAnswer { compact_revision, ..own });
            let peers = answer.map(|answer| PeerHash { member: MemberId(2), revision: 26, answer });
            let results = round.request.results(Some(own), peers.into_iter().collect());
            round.would_fail_with_any_peer(&results, Extent { compacted, ..began })
        };
        assert!(counts(Some(20), 20));
        assert!(!counts(Some(17), 20), "the hashes are comparable");
        assert!(!counts(Some(20), 17), "only that peer has compacted");
        assert!(!counts(None, 20), "that peer gave no hash");
    }

    #[test]
    fn a_peer_with_an_equal_hash_is_not_awaited() {
        let mut schedule = Schedule::default();
        assert!(schedule.is_awaited(true) && !schedule.is_awaited(false));
        schedule.last = Some(HashAnswer { hash: 7, hash_revision: 2, compact_revision: -1 });
        assert!(!schedule.is_awaited(true));
        schedule.fail(false, Instant::ZERO, Duration::ZERO, Duration::from_nanos(1));
        assert!(schedule.is_awaited(false));
    }
}
