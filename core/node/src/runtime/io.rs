//! What goes between a [`Runtime`](super::Runtime) and its driver, besides the member's own inputs and outputs.

use crate::member::durability::wal_turn::WalTurn;
use crate::member::event::Event;
use crate::member::integrity::history::{HashRequest, HashResults};
use crate::member::io::Output;
use crate::recovery::boot::{BootError, BootInfo};
use crate::recovery::repair::RepairEvent;
use backend::Writer;
use std::time::Duration;
use types::MemberId;

/// What the driver is to do, in this order.
pub enum Action {
    /// Perform this output. Outputs that end a member never appear here.
    Output(Output),
    /// A member has booted: drive its writer, and its scrub if there is one.
    Booted(Box<Writer>, BootInfo),
    /// Start or stop serving clients, according to this standing.
    Standing(Standing),
    /// Fetch these hashes, and report [`Completion::Hashes`].
    CompareHashes(HashRequest),
    /// Stop the writer and the scrub, drop what they have reported, and call [`Runtime::recover`](super::Runtime::recover),
    /// which blocks. Requests in flight get no response, and their outcome is unknown.
    Recover(Recovery),
    /// The runtime has ended; this is the last action.
    End(End),
    /// Fetch the member list of this peer, and report [`Completion::MemberList`].
    AskSender(MemberId),
    /// Run this turn, and report [`Completion::WalTurn`]. Only with [`crate::Features::runs_wal_turns`].
    Wal(WalTurn),
}

/// What [`Action::Recover`] is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recovery {
    /// A snapshot from the leader replaces the state (decision 7).
    Install,
    /// A step in the repair of a corrupt backend (decision 16).
    Repair,
    /// The data directory's fence is written or lifted.
    Fence,
    /// A base from the archive replaces the state of a standby (decision 23).
    Base,
}

/// Whether a member serves clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Standing {
    /// It has not yet caught up and compared its history.
    #[default]
    Starting,
    /// It serves clients.
    Serving,
    /// No quorum agrees with its history. Its views serve only to compare it with its peers.
    Suspended,
    /// Its backend is corrupt: withdraw its view.
    Repairing,
}

/// Why a runtime has ended.
#[derive(Clone, Debug)]
pub enum End {
    /// A graceful shutdown has completed, and everything is durable.
    Stopped,
    /// The member was removed from its cluster.
    Removed,
    /// The directory was fenced, because the WAL lost acknowledged entries or the history differs from the quorum's. Holds a one-line
    /// reason.
    Fenced(String),
    /// The directory had a fence, and the peers gave no reason to lift it.
    StillFenced(BootError),
    /// An I/O error or another fatal error, with a one-line reason.
    Failed(String),
}

/// The result of work that the driver has done on another thread.
#[derive(Debug)]
pub enum Completion {
    /// The result of [`Output::PerformLog`].
    Wal(vfs::Result<()>),
    /// The result of [`Action::CompareHashes`].
    Hashes(HashResults),
    /// The backend writer has failed for this reason.
    WriterFailed(String),
    /// A reader or the scrub has marked a file as corrupt.
    CorruptionFound,
    /// A standby's follower has read these entries of the primary, and wrapped them.
    PrimaryEntries(Vec<bytes::Bytes>),
    /// A standby's follower has prepared this base.
    Base(Box<crate::standby::Base>),
    /// The memory limit has changed, and with it these settings, also for later boots.
    Resized {
        /// [`crate::BootConfig::limits`].
        buffer: backend::Limits,
        /// [`crate::Features::raft_cache_bytes_max`].
        raft_cache_bytes_max: u64,
    },
    /// The client of a proposal or membership change has left. If the request has reached no leader yet, it never will:
    /// it could overwrite what that client writes next. This may arrive before the request itself.
    Withdrawn(types::RequestId),
    /// The result of [`Action::AskSender`].
    MemberList {
        /// The peer that the action named.
        sender: MemberId,
        /// Its members, if it has responded as a member of this cluster.
        members: Option<Vec<membership::Member>>,
    },
    /// The turn of [`Action::Wal`] has ended. A driver that gets [`Action::Recover`] or [`Action::End`] meanwhile reports or
    /// drops the turn first, because it holds the WAL's locks.
    WalTurn(WalTurn),
}

/// What a runtime reports for the server log.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub enum RuntimeEvent {
    /// An event of the running member.
    Member(Event),
    /// The backend is corrupt or missing; its repair begins.
    BackendUnusable(BootError),
    /// An event of the backend's repair.
    Repair(RepairEvent),
    /// The member has booted on the repaired backend.
    Repaired { source: RepairSource, took: Duration },
    /// See [`crate::Booted::drops_v2_keys`].
    V2StoreEmptied,
    /// The directory is fenced; the member asks its peers whether that finding still holds.
    ReviewsFence,
    /// The fence was lifted: its finding no longer holds, or the member can recover its Raft log.
    FenceLifted,
    /// The member was bootstrapped on an empty directory, but its cluster has run without it, so it recovers from its peers. Any
    /// files with more than the bootstrap were set aside here.
    FounderReset(Option<std::path::PathBuf>),
    /// The member's WAL is missing, short or corrupt, and its files were set aside here.
    FilesSetAside(std::path::PathBuf),
    /// The Raft log does not tell how this entry was applied, so the member takes the state of a peer that has applied it.
    TakesPeersState(types::LogIndex),
    /// The supervisor's state has changed.
    Condition(crate::Condition),
    /// Writing the fence failed. The member must not be started on this directory again, but nothing prevents that.
    FenceNotWritten(vfs::Error),
}

/// Where a repaired backend came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairSource {
    /// This peer's snapshot.
    Peer(MemberId),
    /// The member's own WAL.
    Wal,
    /// The backend itself, with changes outside its data undone.
    Checksums,
}

impl std::fmt::Display for RepairSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Peer(peer) => write!(f, "member {peer}"),
            Self::Wal => f.write_str("WAL"),
            Self::Checksums => f.write_str("checksums"),
        }
    }
}
