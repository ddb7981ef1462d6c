//! What the request path reports for metrics and the server log.

use crate::Error;
use crate::api::Command;
use proto::etcdserverpb::{RangeRequest, TxnRequest, WatchCreateRequest};
use std::time::Duration;
use types::MemberId;

/// An event for the metrics or the server log. No decision depends on one.
#[derive(Clone, Copy, Debug)]
pub enum Event<'a> {
    /// A proposal waits for its result.
    ProposalPending,
    /// A proposal is no longer pending: it has a result, has timed out or was cancelled.
    ProposalDone,
    /// A proposal had no result before the request timeout, or before its client cancelled.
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
        /// The duration, including the wait for the read index.
        took: Duration,
    },
    /// A read-only transaction has ended.
    ReadTxn {
        /// The request.
        request: &'a TxnRequest,
        /// Whether it succeeded.
        is_ok: bool,
        /// The duration, including the wait for the read index.
        took: Duration,
    },
    /// The store was read.
    Read {
        /// Whether it succeeded.
        is_ok: bool,
        /// The duration, without the wait for the read index.
        took: Duration,
    },
    /// The number of ranges that were read together without being timed.
    TxnReads(usize),
    /// A request of the client with this name was not admitted.
    Rejected(&'a str, admission::Rejection),
    /// A write of the client with this name was rejected for the quota of a prefix.
    OverQuota(&'a str, &'a Error),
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
    /// The duration of hashing the backend file.
    FileHashed(Duration),
    /// The duration of hashing the history.
    HistoryHashed(Duration),
    /// A request carried an invalid token.
    InvalidToken,
    /// A wrong password was given for this user.
    WrongPassword(&'a str),
    /// A login named a user who does not exist or has no password.
    LoginRejected(&'a str, &'a Error),
    /// A leadership transfer to the given member begins.
    TransferStarted(MemberId),
    /// A leadership transfer has finished: the new leader and the duration.
    TransferFinished(MemberId, Duration),
}

/// What the server log and the audit log say beyond an [`Event`]; see [`crate::Host::describe`].
#[derive(Clone, Copy)]
pub enum Detail<'a> {
    /// The request, result and duration of an [`Event::Range`].
    Range(&'a RangeRequest, &'a crate::Result<crate::kv::FoundRange>, Duration),
    /// The same of an [`Event::ReadTxn`].
    ReadTxn(&'a TxnRequest, &'a crate::Result<crate::kv::Response>, Duration),
    /// The token of an [`Event::InvalidToken`]. Only its fingerprint may be logged.
    InvalidToken(&'a str),
    /// The request runs as this user, who need not exist in this auth store.
    User(&'a str, &'a apply::auth::Auth),
    /// The error behind an HTTP status of 500.
    Cause(&'a Error),
    /// A watcher was created at this revision, or rejected.
    Watcher(&'a WatchCreateRequest, Result<i64, &'a Error>),
}
