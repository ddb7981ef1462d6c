//! What the request path reports for metrics and the server log.

use crate::Error;
use api::Command;
use proto::etcdserverpb::{RangeRequest, TxnRequest};
use std::time::Duration;
use types::MemberId;

/// Something that operators count or search for. No decision depends on one.
#[derive(Clone, Copy, Debug)]
pub enum Event<'a> {
    /// A proposal waits for its result.
    ProposalPending,
    /// It waits no longer, also if its client cancelled.
    ProposalDone,
    /// It had no result within the request timeout, or before its client gave up.
    ProposalTimedOut,
    /// A proposal has its result.
    Proposal {
        /// The kind of request.
        command: Command,
        /// Whether it was applied, successfully or not.
        is_applied: bool,
        /// How long it waited.
        took: Duration,
    },
    /// A Range RPC has ended.
    Range {
        /// The request.
        request: &'a RangeRequest,
        /// Whether it succeeded.
        is_ok: bool,
        /// Including the read index.
        took: Duration,
    },
    /// A read-only transaction has ended.
    ReadTxn {
        /// The request.
        request: &'a TxnRequest,
        /// Whether it succeeded.
        is_ok: bool,
        /// Including the read index.
        took: Duration,
    },
    /// The store was read.
    Read {
        /// Whether it succeeded.
        is_ok: bool,
        /// Without the read index.
        took: Duration,
    },
    /// So many ranges were read together, untimed.
    TxnReads(usize),
    /// A request of the client with this name was not admitted.
    Rejected(&'a str, admission::Rejection),
    /// A read index failed.
    ReadIndexFailed,
    /// A read index timed out.
    ReadIndexTimedOut,
    /// A lease with this TTL, in seconds, was granted through this member.
    LeaseGranted(i64),
    /// This member, as leader, renewed a lease.
    LeaseRenewed,
    /// A learner was promoted, or why not.
    Promotion(Option<&'a Error>),
    /// Hashing the backend file took so long.
    FileHashed(Duration),
    /// Hashing the history took so long.
    HistoryHashed(Duration),
    /// A request carried an invalid token.
    InvalidToken,
    /// A wrong password was given for this user.
    WrongPassword(&'a str),
    /// A login named a user who does not exist or has no password.
    LoginRejected(&'a str, &'a Error),
    /// A leadership transfer to this member begins.
    TransferStarted(MemberId),
    /// That member leads, after so long.
    TransferFinished(MemberId, Duration),
}
