//! Counts every error that a client gets, under a cause.

use admission::Account;
use grpc::{Code, Status};
use observe::events::{Cause, count_rejection};
use std::cell::Cell;
use types::ServerError;

thread_local! {
    /// The user of the login that has just failed on this thread. Its error follows in the same poll, and does not name it.
    static LOGIN: Cell<Option<String>> = const { Cell::new(None) };
}

pub(crate) fn note_failed_login(user: &str) {
    LOGIN.set(Some(user.to_owned()));
}

/// Whether a read of `key` is a health check, for which a denial shows that the member works. `etcdctl endpoint health` reads
/// `health`. grpc-proxy, which is no user, reads and watches `a` in its namespace, and Go's also watches `__lostleader`.
pub(crate) fn is_health_check(account: &Account, key: &[u8]) -> bool {
    key == b"health"
        || ((key == b"a" || key.ends_with(b"/a") || key.ends_with(b"__lostleader"))
            && account.user().is_none()
            && account.common_name().is_none())
}

/// Counts that the RPC `path` of `account`, or one request on its stream, has failed.
#[cold]
pub(crate) fn count(account: &Account, path: &str, status: &Status) {
    let Some(cause) = cause(path, status) else { return };
    let message = std::fmt::from_fn(|f| {
        f.write_str(path.rsplit('/').next().unwrap_or_default())?;
        if let Some(user) = LOGIN.take().filter(|_| cause == Cause::Login) {
            write!(f, " as {user}")?;
        }
        if let Some(address) = account.address() {
            write!(f, " from {}", address.ip().to_canonical())?;
        }
        write!(f, ": {}", status.message)
    });
    count_rejection(cause, account.client().name(), &message);
    LOGIN.set(None);
}

/// `None` if the client has ended the RPC itself.
fn cause(path: &str, status: &Status) -> Option<Cause> {
    use ServerError as E;
    let method = path.rsplit('/').next().unwrap_or_default();
    // Tools try these without a login first, and on members in any state.
    let is_inspection = matches!(method, "Status" | "MemberList" | "HashKV") || path.starts_with("/oxetcd.");
    Some(match (ServerError::parse(&status.message), status.code) {
        (_, Code::Cancelled) => return None,
        // A stream may have a deadline by design.
        (_, Code::DeadlineExceeded) if !path.starts_with("/etcdserverpb.KV/") => return None,
        _ if status.is_expected || is_inspection => Cause::Probe,
        (Some(E::AuthNotEnabled), _) => Cause::Probe,
        (Some(E::AuthenticationFailed | E::PasswordNotWanted | E::TokenNotSigned), _) => Cause::Login,
        (Some(E::InvalidAuthToken | E::OldAuthRevision), _) => Cause::Token,
        (Some(E::PermissionDenied | E::EmptyUser), _) => Cause::Permission,
        (Some(E::PrefixQuota | E::PrefixHistory), _) => Cause::Quota,
        (
            Some(E::RequestTooLarge | E::TooManyOps | E::SentMessageTooLarge | E::ReceivedMessageTooLarge),
            _,
        ) => Cause::TooLarge,
        (Some(E::Compacted | E::FutureRevision), _) => Cause::Revision,
        (Some(E::LeaseNotFound), _) => Cause::Lease,
        (
            Some(
                E::NoSpace | E::Corrupt | E::NotForLearners | E::Sealed | E::HandedOver | E::ProposalDropped,
            ),
            _,
        ) => Cause::Unavailable,
        (Some(E::TooManyRequests | E::ClientBlocked | E::ExceedsMemoryShare), _)
        | (_, Code::ResourceExhausted) => Cause::Limit,
        (_, Code::Unavailable | Code::DeadlineExceeded) => Cause::Unavailable,
        _ => Cause::Other,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v3rpc::local::status;
    use service::api::error;

    #[test]
    fn every_error_has_a_cause_unless_the_client_has_ended_the_rpc() {
        const PUT: &str = "/etcdserverpb.KV/Put";
        for (path, status, expected) in [
            (PUT, status(error::PERMISSION_DENIED), Some(Cause::Permission)),
            (PUT, status(error::NO_SPACE), Some(Cause::Unavailable)),
            (PUT, status(admission::Rejection::Blocked), Some(Cause::Limit)),
            (PUT, Status::new(Code::Internal, "an error of a later release"), Some(Cause::Other)),
            (PUT, Status::deadline_exceeded(), Some(Cause::Unavailable)),
            (PUT, Status::cancelled(), None),
            ("/etcdserverpb.Watch/Watch", Status::deadline_exceeded(), None),
            ("/etcdserverpb.Maintenance/Status", status(error::EMPTY_USER), Some(Cause::Probe)),
        ] {
            assert_eq!(cause(path, &status), expected, "{path} {status}");
        }
    }
}
