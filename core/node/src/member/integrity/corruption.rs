//! What the hashes of several members say about their data.
//!
//! Source: etcd's `corrupt.go`. Members compact at the same log entry, so their histories at one revision are equal as soon
//! as their compacted revisions are.

use mvcc::HashAnswer;
use std::collections::BTreeMap;
use types::{MemberId, Voters};

/// A peer's response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerHash {
    /// The member.
    pub member: MemberId,
    /// Its newest revision.
    pub revision: i64,
    /// The hash that it was asked for.
    pub answer: HashAnswer,
}

/// Why a member's data is wrong; in etcd's words.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Contradiction {
    /// The follower's revision is ahead of the leader's.
    #[error("revision from follower must be less than or equal to leader's")]
    Ahead,
    /// The follower's compacted revision is ahead of the leader's.
    #[error("compact revision from follower must be less than or equal to leader's")]
    CompactedAhead,
    /// It has another history.
    #[error("same compact revision then hashes must match")]
    Hash,
}

impl PeerHash {
    /// Compares with the leader: its `hash` of the same revision from before this member was asked, and its newest revision
    /// and compacted revision from after a linearizable read since.
    pub fn contradicts(
        &self,
        hash: &HashAnswer,
        revision: i64,
        compact_revision: i64,
    ) -> Option<Contradiction> {
        if self.revision > revision {
            Some(Contradiction::Ahead)
        } else if self.answer.compact_revision > compact_revision {
            Some(Contradiction::CompactedAhead)
        } else {
            self.differs_from(hash).then_some(Contradiction::Hash)
        }
    }

    /// Whether this is another hash of what has to be the same history.
    pub fn differs_from(&self, hash: &HashAnswer) -> bool {
        self.answer.compact_revision == hash.compact_revision && self.answer.hash != hash.hash
    }
}

/// Returns the members whose hash of a compaction differs from the quorum's. If the hashes differ and no quorum agrees, returns member 0,
/// which means the whole cluster.
///
/// `hashes` has an item for each member that reported one, including the leader. `members` is the size of the cluster.
pub fn minority(hashes: &[(MemberId, u32)], members: usize) -> Vec<MemberId> {
    let mut by_hash: BTreeMap<u32, Vec<MemberId>> = BTreeMap::new();
    for (member, hash) in hashes {
        by_hash.entry(*hash).or_default().push(*member);
    }
    if by_hash.len() <= 1 {
        return Vec::new();
    }
    // As in etcd, every member that has a hash counts, also a learner.
    let majority =
        by_hash.iter().find(|(_, with)| with.len() >= Voters::quorum_of(members)).map(|(hash, _)| *hash);
    match majority {
        Some(majority) => {
            by_hash.into_iter().filter(|(hash, _)| *hash != majority).flat_map(|(_, with)| with).collect()
        }
        None => vec![MemberId(0)],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(hash: u32, compact_revision: i64) -> HashAnswer {
        HashAnswer { hash, compact_revision, hash_revision: 9 }
    }

    #[test]
    fn only_equal_histories_are_compared() {
        let peer = |revision, hash, compact_revision| PeerHash {
            member: MemberId(2),
            revision,
            answer: answer(hash, compact_revision),
        };
        let check = |peer: PeerHash| peer.contradicts(&answer(7, 5), 10, 6);
        assert_eq!(check(peer(9, 7, 5)), None);
        assert_eq!(check(peer(9, 8, 4)), None, "it has not compacted yet");
        assert_eq!(check(peer(9, 8, 6)), None, "the leader had not when it was asked first");
        assert_eq!(check(peer(9, 8, 5)), Some(Contradiction::Hash));
        assert_eq!(check(peer(11, 7, 5)), Some(Contradiction::Ahead));
        assert_eq!(check(peer(9, 7, 7)), Some(Contradiction::CompactedAhead));
    }

    #[test]
    fn the_majority_is_right() {
        let of = |hashes: &[u32], members| {
            let hashes: Vec<_> = (1..).map(MemberId).zip(hashes.iter().copied()).collect();
            minority(&hashes, members).into_iter().map(|id| id.0).collect::<Vec<_>>()
        };
        assert_eq!(of(&[1, 1, 1], 3), [0; 0]);
        assert_eq!(of(&[1, 2, 1], 3), [2]);
        assert_eq!(of(&[2, 1, 1], 3), [1], "the leader itself");
        assert_eq!(of(&[1, 2], 3), [0], "one is missing");
        assert_eq!(of(&[1, 2, 3], 3), [0]);
        assert_eq!(of(&[1, 1, 1, 2, 3], 5), [4, 5]);
    }
}
