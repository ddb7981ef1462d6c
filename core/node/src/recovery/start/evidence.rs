//! The three kinds of evidence from which a start is decided.

use crate::error::BootError;

/// What the data directory holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Directory {
    /// No WAL and no data.
    Empty,
    /// The same, but the member has begun to set its files aside, or to recover, here.
    Cleared,
    /// Data that boot has not checked yet.
    Data,
    /// Data of a member at other peer URLs than this process advertises.
    Moved,
    /// Data, and a note that a peer has reported the member's removal.
    Dismissed,
    /// The member's removal, applied.
    Removed,
    /// A WAL, and a backend that is corrupt or missing.
    BackendLost,
    /// A WAL that is missing, corrupt, or ends before the backend.
    WalLost,
    /// A backend with data, and nothing in `--wal-dir`, as when that volume is not mounted.
    WalDirEmpty,
    /// The fence of a sole voter, before its review.
    FencedAlone,
    /// A fence that the peers can disprove.
    Disputed,
    /// Such a fence, after the peers have failed to.
    Upheld,
    /// A fence that no review can lift.
    Fenced,
    /// A fence, and a restored snapshot that has never served.
    Restored,
    /// Anything else that boot rejects, such as a lock, an I/O error or a later version.
    Rejected,
    /// Any of these, until the process knows that its peer URLs are not another's.
    Unclaimed,
}

impl Directory {
    /// What boot's rejection shows about the directory.
    pub fn after(rejection: &BootError) -> Self {
        use wal::Error::{Corrupt, NoSegment, SnapshotMismatch};
        match rejection {
            BootError::Log(Corrupt { .. } | NoSegment { .. } | SnapshotMismatch { .. })
            | BootError::NoWal { .. }
            | BootError::ShortWal { .. } => Self::WalLost,
            BootError::Backend(bolt::Error::Corrupt { .. } | bolt::Error::NotBolt { .. })
            | BootError::BadBackend { .. } => Self::BackendLost,
            BootError::WalDirEmpty { .. } => Self::WalDirEmpty,
            BootError::Removed { .. } => Self::Removed,
            BootError::Fenced { .. } => Self::Fenced,
            BootError::FenceUpheld { .. } => Self::Upheld,
            _ => Self::Rejected,
        }
    }
}

/// What the operator has asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flag {
    /// `--force-new-cluster`.
    Force,
    /// `--initial-cluster-state=existing`, or `--auto-rejoin` on a member that `--initial-cluster` does not list.
    Existing,
    /// `--initial-cluster` names only this member, and there is no discovery.
    Sole,
    /// `--standby-url`.
    Standby,
    /// `--initial-restore-url`.
    Backup,
    /// `--auto-rejoin`, with a way to find peers.
    Rejoin,
    /// That, and `--auto-rejoin-removed`.
    RejoinRemoved,
    /// That, and `--auto-rejoin-survivor` with this member's name.
    Survivor,
    /// That, and `--stateful-set` with `--initial-cluster-state=new`.
    Pod,
    /// The member is embedded in a program, which may start the peers only afterwards.
    Embedded,
    /// `--backup-url`.
    Archives,
}

/// What the peers say.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Peers {
    /// Nothing yet.
    NotAsked,
    /// There are none, or they are not this member's.
    Absent,
    /// Too few have responded to tell anything.
    Silent,
    /// All have reported that they have no data, and none of them is to act first.
    AllEmpty,
    /// Some list the member as never started, but others may know better.
    Unconfirmed,
    /// All that would know list the member as never started.
    NeverRan,
    /// One knows that the member has run, or does not await it as a founder.
    HasRun,
    /// The member has run, and enough voters are up to recover its Raft log from.
    Quorum,
    /// The member has run as one of two voters, and the other one is up.
    Partner,
    /// Their members match `--initial-cluster`.
    Listed,
    /// They have failed to replace the member.
    Stalled,
    /// So many have reported the loss of their data that the rest are no quorum.
    QuorumLost,
    /// The member of this directory runs at its recorded peer URLs.
    Original,
    /// They dial this pod with another scheme or port.
    OtherPort,
}
