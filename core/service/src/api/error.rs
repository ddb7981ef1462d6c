//! The errors that Go etcd returns too: code and text. The texts are in [`ServerError`], which clients share.
//!
//! Source: `docs/internals/formats/grpc.md 4`; docs/internals/differences.md.

use apply::{Refusal, auth};
use types::{Code, ServerError};

/// An error as it goes to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ApiError {
    /// Its code.
    pub code: Code,
    /// The complete status message.
    pub text: &'static str,
}

impl ApiError {
    /// Whether this is `error`, whatever its code.
    pub fn is(self, error: ServerError) -> bool {
        self.text == error.text()
    }
}

macro_rules! errors {
    ($($name:ident = $code:ident, $error:ident;)*) => {
        $(
            #[doc = concat!("[`ServerError::", stringify!($error), "`] with [`Code::", stringify!($code), "`].")]
            pub const $name: ApiError = ApiError { code: Code::$code, text: ServerError::$error.text() };
        )*
    };
}

errors! {
    EMPTY_KEY = InvalidArgument, EmptyKey;
    KEY_NOT_FOUND = InvalidArgument, KeyNotFound;
    VALUE_PROVIDED = InvalidArgument, ValueProvided;
    LEASE_PROVIDED = InvalidArgument, LeaseProvided;
    TOO_MANY_OPS = InvalidArgument, TooManyOps;
    DUPLICATE_KEY = InvalidArgument, DuplicateKey;
    INVALID_SORT_OPTION = InvalidArgument, InvalidSortOption;
    CLIENT_API_VERSION = InvalidArgument, ClientApiVersion;
    STREAM_SORTS = Unimplemented, StreamSorts;
    STREAM_FILTERS = Unimplemented, StreamFilters;
    REQUEST_TOO_LARGE = InvalidArgument, RequestTooLarge;
    COMPACTED = OutOfRange, Compacted;
    FUTURE_REVISION = OutOfRange, FutureRevision;
    NO_SPACE = ResourceExhausted, NoSpace;
    ANSWER_TOO_LONG = ResourceExhausted, SentMessageTooLarge;
    LEASE_NOT_FOUND = NotFound, LeaseNotFound;
    LEASE_EXISTS = FailedPrecondition, LeaseExists;
    LEASE_TTL_TOO_LARGE = OutOfRange, LeaseTtlTooLarge;
    MEMBER_NOT_FOUND = NotFound, MemberNotFound;
    MEMBER_EXISTS = FailedPrecondition, MemberExists;
    PEER_URLS_EXIST = FailedPrecondition, PeerUrlsExist;
    NOT_A_LEARNER = FailedPrecondition, NotALearner;
    TOO_MANY_LEARNERS = FailedPrecondition, TooManyLearners;
    BAD_MEMBER_URLS = InvalidArgument, BadMemberUrls;
    LEARNER_NOT_READY = FailedPrecondition, LearnerNotReady;
    // etcd defines this as FAILED_PRECONDITION, but its server returns it as UNKNOWN.
    NOT_ENOUGH_STARTED = Unknown, NotEnoughStarted;
    NOT_LEADER = FailedPrecondition, NotLeader;
    BAD_TRANSFEREE = FailedPrecondition, BadTransferee;
    DOWNGRADE_FORMAT = InvalidArgument, DowngradeFormat;
    DOWNGRADE_TARGET = InvalidArgument, DowngradeTarget;
    DOWNGRADE_UNDER_WAY = FailedPrecondition, DowngradeInProgress;
    NO_CLUSTER_VERSION = FailedPrecondition, NoClusterVersion;
    // etcd's server maps this error to no code either.
    UNKNOWN_METHOD = Unknown, UnknownMethod;
    NOT_CAPABLE = FailedPrecondition, NotCapable;
    CORRUPT = DataLoss, Corrupt;
    NO_LEADER = Unavailable, NoLeader;
    LEADER_CHANGED = Unavailable, LeaderChanged;
    STOPPED = Unavailable, Stopped;
    TIMEOUT = Unavailable, Timeout;
    UNHEALTHY = Unavailable, Unhealthy;
    // etcd defines this as RESOURCE_EXHAUSTED, but its server returns it as UNKNOWN.
    TOO_MANY_REQUESTS = Unknown, TooManyRequests;
    // The lessor's error, which etcd's server returns unmapped.
    NOT_PRIMARY = Unknown, NotPrimary;
    // Go etcd crashes on an unknown action; oxetcd returns this error.
    UNKNOWN_ALARM_ACTION = InvalidArgument, UnknownAlarmAction;
    UNKNOWN_HEALTH_SERVICE = NotFound, UnknownHealthService;

    // Timeouts, members and streams.
    TIMEOUT_WITHOUT_LEADER = DeadlineExceeded, DeadlineExceeded;
    TIMEOUT_LEADER_FAILED = Unavailable, TimeoutLeaderFailed;
    TIMEOUT_CONNECTION_LOST = Unavailable, TimeoutConnectionLost;
    TIMEOUT_APPLIED_INDEX = Unavailable, TimeoutAppliedIndex;
    TIMEOUT_TRANSFER = Unknown, TimeoutTransfer;
    PROPOSAL_DROPPED = Unknown, ProposalDropped;
    NOT_FOR_LEARNERS = FailedPrecondition, NotForLearners;
    CLUSTER_ID_MISMATCH = FailedPrecondition, ClusterIdMismatch;
    NO_DOWNGRADE = FailedPrecondition, NoDowngrade;
    WATCH_CANCELED = Cancelled, WatchCanceled;
    REQUEST_CANCELED = Cancelled, RequestCanceled;

    // Authentication and RBAC.
    PERMISSION_DENIED = PermissionDenied, PermissionDenied;
    INVALID_AUTH_TOKEN = Unauthenticated, InvalidAuthToken;
    OLD_AUTH_REVISION = InvalidArgument, OldAuthRevision;
    AUTHENTICATION_FAILED = InvalidArgument, AuthenticationFailed;
    INVALID_AUTH_MANAGEMENT = InvalidArgument, InvalidAuthManagement;
    AUTH_NOT_ENABLED = FailedPrecondition, AuthNotEnabled;
    ROOT_USER_MISSING = FailedPrecondition, RootUserMissing;
    ROOT_ROLE_MISSING = FailedPrecondition, RootRoleMissing;
    EMPTY_USER = InvalidArgument, EmptyUser;
    USER_EXISTS = FailedPrecondition, UserExists;
    USER_NOT_FOUND = FailedPrecondition, UserNotFound;
    EMPTY_ROLE = InvalidArgument, EmptyRole;
    ROLE_EXISTS = FailedPrecondition, RoleExists;
    ROLE_NOT_FOUND = FailedPrecondition, RoleNotFound;
    ROLE_NOT_GRANTED = FailedPrecondition, RoleNotGranted;
    EMPTY_PERMISSION = InvalidArgument, EmptyPermission;
    PERMISSION_NOT_GRANTED = FailedPrecondition, PermissionNotGranted;
    // Not one of etcd's, whose members exit instead.
    NAME_TOO_LONG = InvalidArgument, NameTooLong;
    // etcd's server maps these to no code.
    PASSWORD_NOT_WANTED = Unknown, PasswordNotWanted;
    TOKEN_NOT_SIGNED = Unknown, TokenNotSigned;
    PASSWORD_TOO_LONG = Unknown, PasswordTooLong;
}

impl From<Refusal> for ApiError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Compacted => COMPACTED,
            Refusal::FutureRevision => FUTURE_REVISION,
            Refusal::KeyNotFound => KEY_NOT_FOUND,
            Refusal::LeaseNotFound => LEASE_NOT_FOUND,
            Refusal::LeaseExists => LEASE_EXISTS,
            Refusal::LeaseTtlTooLarge => LEASE_TTL_TOO_LARGE,
            Refusal::NoSpace => NO_SPACE,
            Refusal::Corrupt => CORRUPT,
            Refusal::AnswerTooLong => ANSWER_TOO_LONG,
            Refusal::UnknownAlarmAction => UNKNOWN_ALARM_ACTION,
            Refusal::MemberNotFound => MEMBER_NOT_FOUND,
            Refusal::MemberExists => MEMBER_EXISTS,
            Refusal::PeerUrlsExist => PEER_URLS_EXIST,
            Refusal::NotALearner => NOT_A_LEARNER,
            Refusal::TooManyLearners => TOO_MANY_LEARNERS,
            Refusal::Auth(refusal) => refusal.into(),
        }
    }
}

impl From<auth::Refusal> for ApiError {
    fn from(refusal: auth::Refusal) -> Self {
        use apply::auth::Refusal;
        match refusal {
            // etcd has the same error for a request without credentials and for an empty user name.
            Refusal::NoIdentity | Refusal::EmptyUser => EMPTY_USER,
            Refusal::OldRevision => OLD_AUTH_REVISION,
            Refusal::Denied => PERMISSION_DENIED,
            Refusal::Failed => AUTHENTICATION_FAILED,
            Refusal::HasNoPassword => PASSWORD_NOT_WANTED,
            Refusal::NotEnabled => AUTH_NOT_ENABLED,
            Refusal::NoRootUser => ROOT_USER_MISSING,
            Refusal::NoRootRole => ROOT_ROLE_MISSING,
            Refusal::InvalidManagement => INVALID_AUTH_MANAGEMENT,
            Refusal::UserExists => USER_EXISTS,
            Refusal::UserNotFound => USER_NOT_FOUND,
            Refusal::EmptyRole => EMPTY_ROLE,
            Refusal::RoleExists => ROLE_EXISTS,
            Refusal::RoleNotFound => ROLE_NOT_FOUND,
            Refusal::RoleNotGranted => ROLE_NOT_GRANTED,
            Refusal::NoPermission => EMPTY_PERMISSION,
            Refusal::PermissionNotGranted => PERMISSION_NOT_GRANTED,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_that_clients_match() {
        assert_eq!(ApiError::from(Refusal::Compacted).code, Code::OutOfRange);
        assert_eq!(NO_SPACE.text, "etcdserver: mvcc: database space exceeded");
        assert_eq!(TOO_MANY_REQUESTS.code, Code::Unknown);
    }
}
