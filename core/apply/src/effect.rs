//! What applied entries ask of the rest of the member.

use proto::leasepb::Lease;
use proto::raftpb::ConfChange;
use types::{LeaseId, RequestId};

/// Work that an applied entry requires from the rest of the member.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// A compaction was accepted: freeze the write buffer, compact the key index, then delete the records from the backend. The reply to
    /// `waits` is sent after the deletes.
    Compact {
        /// The revision compacted at.
        revision: i64,
        /// The revision compacted at before, -1 if never.
        previous: i64,
        /// The request that waits for the deletes, if one does.
        waits: Option<RequestId>,
    },
    /// The quota was exceeded: propose a NOSPACE alarm for this member.
    RaiseNoSpace,
    /// A configuration change must be reported to Raft. Its `node_id` is 0 if apply rejected it.
    ConfApplied(ConfChange),
    /// A lease was granted.
    LeaseGranted(Lease),
    /// A lease was revoked, and its keys deleted.
    LeaseRevoked(LeaseId),
    /// The revocation of a lease was rejected.
    LeaseKept(LeaseId),
    /// The remaining TTL of a lease was checkpointed.
    LeaseCheckpointed(Lease),
    /// A user has logged in.
    TokenGiven {
        /// The prefix of the user's new simple token.
        letters: String,
        /// The user's name.
        user: String,
    },
    /// These simple tokens were invalidated.
    TokensTaken(TokensOf),
}

/// Whose simple tokens are invalidated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TokensOf {
    /// A user who was deleted, or whose password has changed.
    User(String),
    /// All: authentication is off.
    Everybody,
}
