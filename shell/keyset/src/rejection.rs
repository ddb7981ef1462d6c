//! What a failed RPC means for a transfer of keys, and what the operator can do about it. No I/O.

use client::{Code, Error, ServerError};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rejection {
    TooManyOps,
    /// The request, or its response.
    TooLarge,
    /// A later attempt may succeed. Nothing was applied.
    Throttled,
    /// A later attempt may succeed. A write may have been applied.
    Transient,
    /// The prefix has no room for more live keys or bytes. Nothing was applied.
    Full,
    /// Every error that is not known to pass.
    Fatal,
}

impl Rejection {
    pub fn of(error: &Error) -> Self {
        use ServerError as E;
        let code = match error {
            Error::DeadlineExceeded => return Self::Transient,
            Error::Status { code, .. } => *code,
            _ => return Self::Fatal,
        };
        match error.server_error() {
            Some(E::TooManyOps) => Self::TooManyOps,
            Some(E::TooManyRequests) => Self::Throttled,
            Some(E::PrefixQuota) => Self::Full,
            Some(
                E::RequestTooLarge
                | E::SentMessageTooLarge
                | E::ReceivedMessageTooLarge
                | E::ExceedsMemoryShare,
            ) => Self::TooLarge,
            _ if matches!(code, Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled) => {
                Self::Transient
            }
            // The next attempt finds that the lease has expired, and plans without it.
            Some(E::LeaseNotFound) => Self::Transient,
            // Go etcd sends some of these with the code Unknown.
            Some(E::ProposalDropped | E::RaftStopped) => Self::Transient,
            Some(E::DeadlineExceeded | E::ContextCanceled | E::NotPrimary) => Self::Transient,
            _ => Self::Fatal,
        }
    }
}

/// `error` with its remedy, safe for a terminal.
pub(crate) fn explain(error: &Error) -> String {
    let text = extapi::usage::text::escape(error.to_string().as_bytes());
    match error.server_error().and_then(remedy) {
        Some(remedy) => format!("{text}; {remedy}"),
        None if Rejection::of(error) == Rejection::Transient => format!(
            "the cluster is unavailable: {text}; check --endpoints and the TLS flags with etcdctl endpoint health"
        ),
        None => text,
    }
}

fn remedy(error: ServerError) -> Option<&'static str> {
    Some(match error {
        ServerError::NoSpace => {
            "the cluster has a NOSPACE alarm: etcdctl doctor says what takes the space; free it or raise \
             --quota-backend-bytes, then run etcdctl alarm disarm"
        }
        ServerError::PermissionDenied => {
            "the user needs read and write permission on the prefix, and on the other keys of its leases"
        }
        ServerError::EmptyUser => {
            "the cluster has auth enabled: give --user NAME:PASSWORD, or --cert and --key"
        }
        _ if error.is_failed_login() => "check --user and --password",
        ServerError::InvalidAuthToken => {
            "give a new --auth-jwt-token, or --user, with which an expired token is renewed"
        }
        ServerError::Corrupt => {
            "the cluster has a CORRUPT alarm: compare the members with etcdctl doctor, save both sides and choose which to \
             keep, then run etcdctl alarm disarm"
        }
        ServerError::TooManyRequests => {
            "the cluster is overloaded or limits this client; raise --retry-timeout"
        }
        ServerError::TooManyOps => "raise the cluster's --max-txn-ops",
        ServerError::NotForLearners => "give the endpoint of a voting member",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_can_pass_is_retried() {
        for (code, message, expected) in [
            (Code::Unavailable, "etcdserver: leader changed", Rejection::Transient),
            (Code::Unknown, "raft proposal dropped", Rejection::Transient),
            (Code::NotFound, "etcdserver: requested lease not found", Rejection::Transient),
            (Code::ResourceExhausted, "etcdserver: too many requests", Rejection::Throttled),
            (Code::ResourceExhausted, "etcdserver: prefix quota exceeded: /app/", Rejection::Full),
            (
                Code::ResourceExhausted,
                "etcdserver: prefix quota exceeded by history: /app/",
                Rejection::Fatal,
            ),
            (Code::PermissionDenied, "etcdserver: this client is blocked", Rejection::Fatal),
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
