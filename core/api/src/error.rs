//! Every error that a client can see: code and text. Client libraries match the texts.
//!
//! Source: `docs/internals/formats/grpc.md 4`; docs/compat.md.

use apply::Refusal;

/// The gRPC status codes that the server uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Code {
    /// Cancelled by the caller.
    Cancelled = 1,
    /// An error that etcd returns without mapping it to a code.
    Unknown = 2,
    /// The request is wrong, whatever the state.
    InvalidArgument = 3,
    /// The client's deadline has expired.
    DeadlineExceeded = 4,
    /// The lease, member or service does not exist.
    NotFound = 5,
    /// The user lacks the permission.
    PermissionDenied = 7,
    /// A quota or limit is exceeded.
    ResourceExhausted = 8,
    /// The state does not allow it.
    FailedPrecondition = 9,
    /// A compacted or future revision, or a TTL that is too large.
    OutOfRange = 11,
    /// Not served.
    Unimplemented = 12,
    /// A defect of the server.
    Internal = 13,
    /// Try again later or elsewhere.
    Unavailable = 14,
    /// The cluster has a CORRUPT alarm.
    DataLoss = 15,
    /// The auth token is invalid.
    Unauthenticated = 16,
}

/// An error as it goes to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ApiError {
    /// Its code.
    pub code: Code,
    /// The complete status message.
    pub text: &'static str,
}

macro_rules! errors {
    ($($name:ident = $code:ident, $text:literal;)*) => {
        $(#[doc = $text] pub const $name: ApiError = ApiError { code: Code::$code, text: $text };)*
    };
}

errors! {
    EMPTY_KEY = InvalidArgument, "etcdserver: key is not provided";
    KEY_NOT_FOUND = InvalidArgument, "etcdserver: key not found";
    VALUE_PROVIDED = InvalidArgument, "etcdserver: value is provided";
    LEASE_PROVIDED = InvalidArgument, "etcdserver: lease is provided";
    TOO_MANY_OPS = InvalidArgument, "etcdserver: too many operations in txn request";
    DUPLICATE_KEY = InvalidArgument, "etcdserver: duplicate key given in txn request";
    INVALID_SORT_OPTION = InvalidArgument, "etcdserver: invalid sort option";
    CLIENT_API_VERSION = InvalidArgument, "etcdserver: invalid client api version";
    STREAM_SORTS = Unimplemented, "RangeStream does not support custom sort orders";
    STREAM_FILTERS = Unimplemented, "RangeStream does not support revision filters";
    REQUEST_TOO_LARGE = InvalidArgument, "etcdserver: request is too large";
    COMPACTED = OutOfRange, "etcdserver: mvcc: required revision has been compacted";
    FUTURE_REVISION = OutOfRange, "etcdserver: mvcc: required revision is a future revision";
    NO_SPACE = ResourceExhausted, "etcdserver: mvcc: database space exceeded";
    ANSWER_TOO_LONG = ResourceExhausted, "trying to send message larger than max";
    LEASE_NOT_FOUND = NotFound, "etcdserver: requested lease not found";
    LEASE_EXISTS = FailedPrecondition, "etcdserver: lease already exists";
    LEASE_TTL_TOO_LARGE = OutOfRange, "etcdserver: too large lease TTL";
    MEMBER_NOT_FOUND = NotFound, "etcdserver: member not found";
    MEMBER_EXISTS = FailedPrecondition, "etcdserver: member ID already exist";
    PEER_URLS_EXIST = FailedPrecondition, "etcdserver: Peer URLs already exists";
    NOT_A_LEARNER = FailedPrecondition, "etcdserver: can only promote a learner member";
    TOO_MANY_LEARNERS = FailedPrecondition, "etcdserver: too many learner members in cluster";
    BAD_MEMBER_URLS = InvalidArgument, "etcdserver: given member URLs are invalid";
    LEARNER_NOT_READY =
        FailedPrecondition, "etcdserver: can only promote a learner member which is in sync with leader";
    // etcd defines this as FAILED_PRECONDITION, but its server returns it as UNKNOWN.
    NOT_ENOUGH_STARTED = Unknown, "etcdserver: re-configuration failed due to not enough started members";
    NOT_LEADER = FailedPrecondition, "etcdserver: not leader";
    BAD_TRANSFEREE = FailedPrecondition, "etcdserver: bad leader transferee";
    DOWNGRADE_FORMAT = InvalidArgument, "etcdserver: wrong downgrade target version format";
    DOWNGRADE_TARGET = InvalidArgument, "etcdserver: invalid downgrade target version";
    DOWNGRADE_UNDER_WAY = FailedPrecondition, "etcdserver: cluster has a downgrade job in progress";
    NO_CLUSTER_VERSION = FailedPrecondition, "etcdserver: cluster version not found during downgrade";
    // etcd's server maps this error to no code either.
    UNKNOWN_METHOD = Unknown, "etcdserver: unknown method";
    NOT_CAPABLE = FailedPrecondition, "etcdserver: not capable";
    CORRUPT = DataLoss, "etcdserver: corrupt cluster";
    NO_LEADER = Unavailable, "etcdserver: no leader";
    LEADER_CHANGED = Unavailable, "etcdserver: leader changed";
    STOPPED = Unavailable, "etcdserver: server stopped";
    TIMEOUT = Unavailable, "etcdserver: request timed out";
    UNHEALTHY = Unavailable, "etcdserver: unhealthy cluster";
    // etcd defines this as RESOURCE_EXHAUSTED, but its server returns it as UNKNOWN.
    TOO_MANY_REQUESTS = Unknown, "etcdserver: too many requests";
    // The lessor's error, which etcd's server returns unmapped.
    NOT_PRIMARY = Unknown, "not a primary lessor";
    // Go etcd crashes on an unknown action; oxetcd returns this error.
    UNKNOWN_ALARM_ACTION = InvalidArgument, "etcdserver: unknown alarm action";
    UNKNOWN_HEALTH_SERVICE = NotFound, "unknown service";

    // Timeouts, members and streams.
    TIMEOUT_WITHOUT_LEADER = DeadlineExceeded, "context deadline exceeded";
    TIMEOUT_LEADER_FAILED =
        Unavailable, "etcdserver: request timed out, possibly due to previous leader failure";
    TIMEOUT_CONNECTION_LOST = Unavailable, "etcdserver: request timed out, possibly due to connection lost";
    TIMEOUT_APPLIED_INDEX =
        Unavailable, "etcdserver: request timed out, waiting for the applied index took too long";
    TIMEOUT_TRANSFER = Unknown, "etcdserver: request timed out, leader transfer took too long";
    PROPOSAL_DROPPED = Unknown, "raft proposal dropped";
    NOT_FOR_LEARNERS = FailedPrecondition, "etcdserver: rpc not supported for learner";
    CLUSTER_ID_MISMATCH = FailedPrecondition, "etcdserver: cluster ID mismatch";
    NO_DOWNGRADE = FailedPrecondition, "etcdserver: no inflight downgrade job";
    WATCH_CANCELED = Cancelled, "etcdserver: watch canceled";
    REQUEST_CANCELED = Cancelled, "etcdserver: request canceled";

    // Authentication and RBAC.
    PERMISSION_DENIED = PermissionDenied, "etcdserver: permission denied";
    INVALID_AUTH_TOKEN = Unauthenticated, "etcdserver: invalid auth token";
    OLD_AUTH_REVISION = InvalidArgument, "etcdserver: revision of auth store is old";
    AUTHENTICATION_FAILED =
        InvalidArgument, "etcdserver: authentication failed, invalid user ID or password";
    INVALID_AUTH_MANAGEMENT = InvalidArgument, "etcdserver: invalid auth management";
    AUTH_NOT_ENABLED = FailedPrecondition, "etcdserver: authentication is not enabled";
    ROOT_USER_MISSING = FailedPrecondition, "etcdserver: root user does not exist";
    ROOT_ROLE_MISSING = FailedPrecondition, "etcdserver: root user does not have root role";
    EMPTY_USER = InvalidArgument, "etcdserver: user name is empty";
    USER_EXISTS = FailedPrecondition, "etcdserver: user name already exists";
    USER_NOT_FOUND = FailedPrecondition, "etcdserver: user name not found";
    EMPTY_ROLE = InvalidArgument, "etcdserver: role name is empty";
    ROLE_EXISTS = FailedPrecondition, "etcdserver: role name already exists";
    ROLE_NOT_FOUND = FailedPrecondition, "etcdserver: role name not found";
    ROLE_NOT_GRANTED = FailedPrecondition, "etcdserver: role is not granted to the user";
    EMPTY_PERMISSION = InvalidArgument, "etcdserver: permission not given";
    PERMISSION_NOT_GRANTED = FailedPrecondition, "etcdserver: permission is not granted to the role";
    // Not one of etcd's, whose members exit instead.
    NAME_TOO_LONG = InvalidArgument, "etcdserver: user or role name is too long; use at most 32768 bytes";
    // etcd's server maps these to no code.
    PASSWORD_NOT_WANTED = Unknown, "auth: authentication failed, password was given for no password user";
    TOKEN_NOT_SIGNED = Unknown, "auth: token signing attempted with verify-only key";
    PASSWORD_TOO_LONG = Unknown, "bcrypt: password length exceeds 72 bytes";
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
        use auth::Refusal;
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
