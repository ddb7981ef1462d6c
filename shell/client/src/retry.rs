//! The one retry policy of unary RPCs and of the start of streams.
//!
//! A request that is not repeatable is sent again only if it was certainly not processed. That is known in three cases:
//! HTTP/2 says so (RFC 9113, section 8.7, and gRPC's "transparent retries"), a learner rejected it, or a member without a
//! leader rejected it because the request required one. Members make both checks before they look at the request.

use crate::error::Error;
use crate::transport::{Cause, Failure};
use tonic::Code;
use types::ServerError;

/// As in clientv3.
const ATTEMPTS_MAX: usize = 100;
/// After this many attempts, an unprocessed request is retried only after a pause.
const IMMEDIATE_ATTEMPTS_MAX: usize = 10;

/// Why an attempt required a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Leader {
    NotRequired,
    /// The client would rather try another endpoint than wait at this one. The caller must not see the rejection.
    ToChooseEndpoint,
    ByCaller,
}

/// A failed attempt and its circumstances.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempt<'a> {
    pub failure: &'a Failure,
    /// Counted from 1.
    pub number: usize,
    pub is_repeatable: bool,
    pub leader: Leader,
    /// How many endpoints the client has.
    pub endpoints: usize,
    /// How many of them have failed this RPC, this attempt included.
    pub tried: usize,
    /// Whether one of the others is connected.
    pub has_untried: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    Fail,
    Retry,
    RetryAfterPause,
}

pub(crate) fn decide(attempt: Attempt<'_>) -> Next {
    let Failure { error, cause } = attempt.failure;
    let elsewhere = if attempt.has_untried { Next::Retry } else { Next::RetryAfterPause };
    let lacks_leader = error.is(ServerError::NoLeader);
    if lacks_leader && attempt.leader == Leader::ToChooseEndpoint {
        // Once each endpoint is tried, the request waits for an election at one of them.
        return Next::Retry;
    }
    if attempt.number >= ATTEMPTS_MAX {
        return Next::Fail;
    }
    if *cause == Cause::NotProcessed {
        return if attempt.number < IMMEDIATE_ATTEMPTS_MAX { Next::Retry } else { Next::RetryAfterPause };
    }
    if lacks_leader && attempt.leader == Leader::ByCaller {
        // The caller wants to fail fast. Try one more endpoint, in case only this member is partitioned from the leader.
        return if attempt.has_untried && attempt.tried == 1 { Next::Retry } else { Next::Fail };
    }
    if is_from_learner(error) {
        return if attempt.endpoints > 1 { elsewhere } else { Next::Fail };
    }
    let may_pass = *cause == Cause::Broken || error.is_unavailable();
    if attempt.is_repeatable && may_pass { elsewhere } else { Next::Fail }
}

/// Whether other RPCs would fare no better at that endpoint. A GOAWAY or a refused stream says nothing about the member.
pub(crate) fn shows_trouble(failure: &Failure) -> bool {
    let Failure { error, cause } = failure;
    *cause != Cause::NotProcessed && (error.is_unavailable() || is_from_learner(error))
}

/// Whether a watch or keep-alive stream that has ended with `error` is worth reopening, by a client with so many `endpoints`.
pub(crate) fn is_transient(error: &Error, endpoints: usize) -> bool {
    // Proxies reset streams with INTERNAL_ERROR or CANCEL when their backend goes away.
    matches!(error, Error::Status { code: Code::Unavailable | Code::Internal | Code::Cancelled, .. })
        || (is_from_learner(error) && endpoints > 1)
}

fn is_from_learner(error: &Error) -> bool {
    error.is(ServerError::NotForLearners)
}
