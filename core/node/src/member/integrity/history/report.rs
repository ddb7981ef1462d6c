//! What oxetcd members tell each other about their history; see `docs/internals/formats/history.md`.

use super::Difference;
use super::digest::{Lineage, Point};
use types::{LogIndex, MemberId};

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Report {
    /// Changes whenever the sender's state may have been replaced.
    #[prost(fixed64, tag = 1)]
    pub boot: u64,
    #[prost(message, required, tag = 2)]
    pub lineage: Lineage,
    /// The sender's last applied entry; none from a fenced member.
    #[prost(message, optional, tag = 3)]
    pub head: Option<Point>,
    /// Its points and marks around its head, and around the index that was asked for.
    #[prost(message, repeated, tag = 4)]
    pub points: Vec<Point>,
    /// The index whose point the receiver is to report back; none in such a response.
    #[prost(uint64, optional, tag = 5)]
    pub asks_for: Option<u64>,
    #[prost(message, repeated, tag = 6)]
    pub agreements: Vec<Agreement>,
    /// The end of the sender's Raft log.
    #[prost(uint64, tag = 7)]
    pub last_index: u64,
    #[prost(message, optional, tag = 8)]
    pub compaction: Option<Compaction>,
    #[prost(message, repeated, tag = 9)]
    pub conflicts: Vec<Conflict>,
    /// Those in which only the digests differ. Release 0.4.0 sends none.
    #[prost(message, repeated, tag = 10)]
    pub digest_conflicts: Vec<Conflict>,
}

impl Report {
    /// How the sender has found the Raft log of this boot of `member` to differ from its own.
    pub fn conflict_with(&self, member: MemberId, boot: u64) -> Option<Difference> {
        let index_in = |conflicts: &[Conflict]| {
            conflicts.iter().find(|it| (it.member, it.boot) == (member.0, boot)).map(|it| LogIndex(it.index))
        };
        let of_terms = index_in(&self.conflicts).map(|index| Difference::Log { index });
        of_terms.or(index_in(&self.digest_conflicts).map(|index| Difference::Digest { index }))
    }
}

/// The sender ignores this boot of `member`, whose Raft log conflicts with its own. Often only one side has the evidence.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Conflict {
    #[prost(fixed64, tag = 1)]
    pub member: u64,
    #[prost(fixed64, tag = 2)]
    pub boot: u64,
    #[prost(uint64, tag = 3)]
    pub index: u64,
}

/// The hash that the sender's last compaction computed. It covers the stored keys, which the digest does not.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Compaction {
    #[prost(int64, tag = 1)]
    pub revision: i64,
    #[prost(int64, tag = 2)]
    pub previous: i64,
    #[prost(fixed32, tag = 3)]
    pub hash: u32,
}

impl From<&backend::CompactionHash> for Compaction {
    fn from(kept: &backend::CompactionHash) -> Self {
        Self { revision: kept.revision, previous: kept.compact_revision, hash: kept.hash }
    }
}

impl Compaction {
    pub fn contradicts(self, other: Self) -> bool {
        (self.revision, self.previous) == (other.revision, other.previous) && self.hash != other.hash
    }
}

/// The sender had the same history as `member` at `index`.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Agreement {
    #[prost(fixed64, tag = 1)]
    pub member: u64,
    #[prost(uint64, tag = 2)]
    pub index: u64,
}
