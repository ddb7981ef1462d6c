//! Comparisons by HashKV, for peers whose digest is missing or of another lineage. Each reads the whole key bucket on
//! both sides, so they are rare and go one round at a time.

use super::Difference;
use super::digest::{Digest, Lineage, Point};
use super::peer::{Link, Peer};
use crate::member::corruption::PeerHash;
use mvcc::HashAnswer;
use std::collections::BTreeMap;
use types::{LogIndex, MemberId};

/// The least time between two comparisons with a peer that sends no reports.
const INTERVAL_NS: u64 = 60_000_000_000;
/// A pause after a result is at least this many times as long as the round took.
const PAUSE_FACTOR: u64 = 200;
/// Rounds in a row without a result after which a starting member stops waiting for one.
const FAILURES_MAX: u32 = 4;
/// The same after one failed round of this length.
const SLOW_NS: u64 = 5_000_000_000;

/// The driver is to fetch the HashKV of `revision` from this member and from each of `peers`, and to report
/// [`HashResults`] whatever happens.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HashRequest {
    /// Identifies the request, also across boots.
    pub id: u64,
    /// The revision to hash; 0 is each member's newest.
    pub revision: i64,
    /// The peers to ask.
    pub peers: Vec<MemberId>,
}

/// The outcome of a [`HashRequest`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct HashResults {
    id: u64,
    own: Option<HashAnswer>,
    peers: Vec<PeerHash>,
}

impl HashRequest {
    /// Its outcome: this member's hash, and those of the peers that gave one.
    pub fn results(&self, own: Option<HashAnswer>, peers: Vec<PeerHash>) -> HashResults {
        HashResults { id: self.id, own, peers }
    }
}

/// The comparisons with one peer.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    due_at: u64,
    failures: u32,
    /// The last hashes differed. A Go member's can for a moment, while it compacts.
    is_suspect: bool,
    /// Its hash in the last round that had a result.
    pub last: Option<HashAnswer>,
    /// It had reached this revision, which this member has not.
    pub ahead: Option<i64>,
}

impl Schedule {
    pub fn is_due(&self, now: u64) -> bool {
        now >= self.due_at
    }

    pub fn hurry(&mut self) {
        self.due_at = 0;
    }

    /// Whether the peer gives no comparable hash, as behind a proxy that passes only Raft.
    pub fn is_hopeless(&self) -> bool {
        self.failures >= FAILURES_MAX && !self.is_suspect
    }

    fn fail(&mut self, now: u64, took: u64, tick_ns: u64) {
        self.failures = self.failures.saturating_add(if took >= SLOW_NS { FAILURES_MAX } else { 1 });
        let pause = tick_ns.saturating_mul(1 << (self.failures - 1).min(9)).min(INTERVAL_NS);
        self.due_at = now + pause.max(if self.is_hopeless() { 10 * took } else { 0 });
    }
}

/// A request in flight.
#[derive(Debug)]
pub(super) struct Round {
    pub request: HashRequest,
    point: Point,
    lineage: Lineage,
    /// Each peer's boot and link when the round began.
    peers: Vec<(MemberId, Option<u64>, Option<Link>)>,
    began_at: u64,
}

impl Round {
    /// A round that compares the state at `point` with `chosen`. The store is compacted at `compacted`.
    pub fn new(
        id: u64,
        point: Point,
        compacted: i64,
        digest: &Digest,
        chosen: &[(MemberId, &Peer)],
        now: u64,
    ) -> Self {
        // For the revision of a compaction a member returns the hash from before it, until it restarts.
        let revision = if point.revision <= compacted { 0 } else { point.revision };
        Self {
            request: HashRequest { id, revision, peers: chosen.iter().map(|(id, _)| *id).collect() },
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

    /// Records the results, and adopts the lineage of an equal peer if that is lower. Returns the peers that have become
    /// hopeless.
    pub fn end(
        self,
        results: &HashResults,
        peers: &mut BTreeMap<MemberId, Peer>,
        digest: &mut Digest,
        now: u64,
        tick_ns: u64,
    ) -> Vec<MemberId> {
        let (took, Point { index, revision, .. }) = (now.saturating_sub(self.began_at), self.point);
        let mut hopeless = Vec::new();
        for &(id, boot, link) in &self.peers {
            let Some(peer) = peers.get_mut(&id).filter(|peer| peer.boot() == boot) else { continue };
            let both = results.own.zip(results.peers.iter().find(|hash| hash.member == id));
            let Some((own, theirs)) = both.filter(|(own, theirs)| self.is_comparable(own, theirs)) else {
                let was_hopeless = peer.hashes.is_hopeless();
                peer.hashes.fail(now, took, tick_ns);
                hopeless.extend((!was_hopeless && peer.hashes.is_hopeless()).then_some(id));
                continue;
            };
            let differs = theirs.differs_from(&own);
            if differs && !peer.hashes.is_suspect {
                peer.hashes = Schedule { due_at: now + 2 * tick_ns, is_suspect: true, ..Schedule::default() };
                continue;
            }
            peer.hashes = Schedule {
                due_at: now + INTERVAL_NS.max(PAUSE_FACTOR * took),
                failures: 0,
                is_suspect: differs,
                last: Some(HashAnswer { hash_revision: revision, ..theirs.answer }),
                ahead: Some(theirs.revision)
                    .filter(|theirs| boot.is_none() && *theirs > digest.head().revision),
            };
            if differs {
                let (index, own, theirs) = (LogIndex(index), own.hash, theirs.answer.hash);
                peer.differ(Difference::Hash { index, revision, own, peer: theirs });
                continue;
            }
            peer.agree(index);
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
