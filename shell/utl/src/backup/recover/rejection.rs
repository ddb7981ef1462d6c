//! What a failed RPC means for a recovery, and what the operator can do about it. No I/O.

use client::{Code, Error};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rejection {
    TooManyOps,
    /// The request, or its response.
    TooLarge,
    /// A later attempt may succeed. A write may have been applied.
    Transient,
    Fatal,
}

impl Rejection {
    pub fn of(error: &Error) -> Self {
        let (code, message) = match error {
            Error::DeadlineExceeded => return Self::Transient,
            Error::Status { code, message } => (*code, message),
            _ => return Self::Fatal,
        };
        let says = |texts: &[&str]| texts.iter().any(|text| message.contains(text));
        match code {
            _ if says(&["too many operations in txn request"]) => Self::TooManyOps,
            _ if says(&["request is too large", "message larger than max", "request less at a time"]) => {
                Self::TooLarge
            }
            Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled => Self::Transient,
            // The next attempt finds that the lease has expired, and plans without it.
            _ if says(&["requested lease not found"]) => Self::Transient,
            // Go etcd sends some of these with the code Unknown.
            _ if says(&["too many requests", "raft proposal dropped", "raft: stopped"]) => Self::Transient,
            _ if says(&["context deadline exceeded", "context canceled", "not a primary lessor"]) => {
                Self::Transient
            }
            _ => Self::Fatal,
        }
    }
}

/// `error` with its remedy, safe for a terminal.
pub(super) fn explain(error: &Error) -> String {
    let text = error.to_string();
    let remedy = REMEDIES.iter().find(|(cause, _)| text.contains(cause)).map(|(_, remedy)| *remedy);
    let text = usage::text::escape(text.as_bytes());
    match remedy {
        Some(remedy) => format!("{text}; {remedy}"),
        None if Rejection::of(error) == Rejection::Transient => format!(
            "the cluster is unavailable: {text}; check --endpoints and the TLS flags with etcdctl endpoint health"
        ),
        None => text,
    }
}

const REMEDIES: &[(&str, &str)] = &[
    (
        "database space exceeded",
        "the cluster has a NOSPACE alarm: compact and defragment it or raise --quota-backend-bytes, then run etcdctl \
         alarm disarm",
    ),
    (
        "permission denied",
        "the user needs read and write permission on the prefix, and on the other keys of its leases",
    ),
    ("user name is empty", "the cluster has auth enabled: give --user NAME:PASSWORD, or --cert and --key"),
    ("authentication failed", "check --user and --password"),
    ("invalid auth token", "give a new --auth-jwt-token, or --user, with which an expired token is renewed"),
    (
        "corrupt cluster",
        "the cluster has a CORRUPT alarm: compare the members with etcdctl doctor, save both sides and choose which to \
         keep, then run etcdctl alarm disarm",
    ),
    ("too many operations", "raise the cluster's --max-txn-ops"),
    ("not supported for learner", "give the endpoint of a voting member"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_can_pass_is_retried() {
        for (code, message, expected) in [
            (Code::Unavailable, "etcdserver: leader changed", Rejection::Transient),
            (Code::Unknown, "raft proposal dropped", Rejection::Transient),
            (Code::NotFound, "etcdserver: requested lease not found", Rejection::Transient),
            (Code::ResourceExhausted, "etcdserver: too many requests", Rejection::Transient),
            (
                Code::ResourceExhausted,
                "grpc: received message larger than max (9 vs. 1)",
                Rejection::TooLarge,
            ),
            (Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded", Rejection::Fatal),
            (Code::Unauthenticated, "etcdserver: invalid auth token", Rejection::Fatal),
        ] {
            assert_eq!(
                Rejection::of(&Error::Status { code, message: message.into() }),
                expected,
                "{message}"
            );
        }
    }
}
