//! How two histories were found to differ, and what the server log says about it.

use std::fmt;
use types::{LogIndex, MemberId};

/// A difference between this member and a peer. `index` is an entry at or before which they parted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Difference {
    /// Their entries differ, or one has committed entries that the other, as leader, lacks.
    Log { index: LogIndex },
    /// Their digests differ: they began from different states, or applied different entries long ago.
    Digest { index: LogIndex },
    /// The same entry left them at different revisions.
    Revision { index: LogIndex, own: i64, peer: i64 },
    /// The same entry left them compacted at different revisions.
    Compaction { index: LogIndex, own: i64, peer: i64 },
    /// Their HashKV at `revision` differs.
    Hash { index: LogIndex, revision: i64, own: u32, peer: u32 },
    /// The peer's snapshot has another change at `revision`.
    Snapshot { index: LogIndex, revision: i64 },
    /// The same entry left them with different users, roles or leases, or with auth enabled on only one.
    Access { index: LogIndex },
}

impl Difference {
    pub(super) fn index(self) -> LogIndex {
        match self {
            Self::Log { index }
            | Self::Digest { index }
            | Self::Revision { index, .. }
            | Self::Compaction { index, .. }
            | Self::Hash { index, .. }
            | Self::Snapshot { index, .. }
            | Self::Access { index } => index,
        }
    }

    /// Whether the two must not replicate to each other. A member that only has a wrong state still has a valid Raft log.
    pub(super) fn is_of_log(self) -> bool {
        matches!(self, Self::Log { .. } | Self::Digest { .. })
    }

    /// Whether HashKV covers it.
    pub(super) fn is_of_keys(self) -> bool {
        !self.is_of_log() && !matches!(self, Self::Access { .. })
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Log { index } => write!(
                f,
                "the committed Raft logs conflict around index {index}, as after restoring volume snapshots of different age"
            ),
            Self::Digest { index } => write!(
                f,
                "the history digests at index {index} differ, as after restoring from different snapshots or backups"
            ),
            Self::Revision { index, own, peer } => {
                write!(f, "after index {index} this member is at revision {own} and the peer at {peer}")
            }
            Self::Compaction { index, own, peer } => {
                write!(
                    f,
                    "after index {index} this member is compacted at revision {own} and the peer at {peer}"
                )
            }
            Self::Hash { revision, own, peer, .. } => {
                write!(f, "HashKV at revision {revision} is {own} on this member and {peer} on the peer")
            }
            Self::Snapshot { revision, .. } => {
                write!(
                    f,
                    "the peer's snapshot has another change at revision {revision}, and was not installed"
                )
            }
            Self::Access { index } => {
                write!(
                    f,
                    "after index {index} the users, roles or leases differ, or only one has auth enabled"
                )
            }
        }
    }
}

/// What the comparison of histories has found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HistoryEvent {
    /// This peer has another history.
    PeerDiffers(MemberId, Difference),
    /// This peer gives no comparable HashKV, so its history stays unverified for now.
    PeerUnverified(MemberId),
    /// The keys equal a peer's, whose digest this member continues from now on.
    Linked,
    /// No quorum agrees with this member, which stops serving.
    Suspended,
    /// A quorum differs from this member, which stops serving and leaves the rest to etcd's corruption checks.
    AwaitsAlarm(String),
    /// This peer had applied the entry, which a candidate lacks. The member does not help to elect that candidate.
    AwaitsEntry(MemberId, LogIndex),
    /// It serves again.
    Resumed,
}
