//! The texts of the errors that a member sends, and their parser.
//!
//! etcd's protocol has no error numbers, and a gRPC code is shared by many errors or differs between releases. So only the text
//! identifies an error, in a gRPC status, a watch's `cancel_reason`, `Status.errors` or a response on the peer port.

use std::fmt;

macro_rules! server_errors {
    ($($name:ident = $text:literal;)*) => {
        /// An error that Go etcd 3.4 to 3.7 or oxetcd sends.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum ServerError {
            $(#[doc = $text] $name,)*
        }

        impl ServerError {
            const ALL: &[Self] = &[$(Self::$name),*];

            /// The message that oxetcd sends, or its beginning if that continues with sizes.
            pub const fn text(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)*
                }
            }
        }
    };
}

server_errors! {
    EmptyKey = "etcdserver: key is not provided";
    KeyNotFound = "etcdserver: key not found";
    ValueProvided = "etcdserver: value is provided";
    LeaseProvided = "etcdserver: lease is provided";
    TooManyOps = "etcdserver: too many operations in txn request";
    DuplicateKey = "etcdserver: duplicate key given in txn request";
    InvalidSortOption = "etcdserver: invalid sort option";
    ClientApiVersion = "etcdserver: invalid client api version";
    StreamSorts = "RangeStream does not support custom sort orders";
    StreamFilters = "RangeStream does not support revision filters";
    RequestTooLarge = "etcdserver: request is too large";
    Compacted = "etcdserver: mvcc: required revision has been compacted";
    FutureRevision = "etcdserver: mvcc: required revision is a future revision";
    NoSpace = "etcdserver: mvcc: database space exceeded";
    SentMessageTooLarge = "trying to send message larger than max";
    LeaseNotFound = "etcdserver: requested lease not found";
    LeaseExists = "etcdserver: lease already exists";
    LeaseTtlTooLarge = "etcdserver: too large lease TTL";
    MemberNotFound = "etcdserver: member not found";
    MemberExists = "etcdserver: member ID already exist";
    PeerUrlsExist = "etcdserver: Peer URLs already exists";
    NotALearner = "etcdserver: can only promote a learner member";
    TooManyLearners = "etcdserver: too many learner members in cluster";
    BadMemberUrls = "etcdserver: given member URLs are invalid";
    LearnerNotReady = "etcdserver: can only promote a learner member which is in sync with leader";
    NotEnoughStarted = "etcdserver: re-configuration failed due to not enough started members";
    NotLeader = "etcdserver: not leader";
    BadTransferee = "etcdserver: bad leader transferee";
    DowngradeFormat = "etcdserver: wrong downgrade target version format";
    DowngradeTarget = "etcdserver: invalid downgrade target version";
    DowngradeInProgress = "etcdserver: cluster has a downgrade job in progress";
    NoClusterVersion = "etcdserver: cluster version not found during downgrade";
    UnknownMethod = "etcdserver: unknown method";
    NotCapable = "etcdserver: not capable";
    Corrupt = "etcdserver: corrupt cluster";
    NoLeader = "etcdserver: no leader";
    LeaderChanged = "etcdserver: leader changed";
    Stopped = "etcdserver: server stopped";
    Timeout = "etcdserver: request timed out";
    Unhealthy = "etcdserver: unhealthy cluster";
    TooManyRequests = "etcdserver: too many requests";
    NotPrimary = "not a primary lessor";
    UnknownAlarmAction = "etcdserver: unknown alarm action";
    UnknownHealthService = "unknown service";
    DeadlineExceeded = "context deadline exceeded";
    TimeoutLeaderFailed = "etcdserver: request timed out, possibly due to previous leader failure";
    TimeoutConnectionLost = "etcdserver: request timed out, possibly due to connection lost";
    TimeoutAppliedIndex = "etcdserver: request timed out, waiting for the applied index took too long";
    TimeoutTransfer = "etcdserver: request timed out, leader transfer took too long";
    ProposalDropped = "raft proposal dropped";
    NotForLearners = "etcdserver: rpc not supported for learner";
    ClusterIdMismatch = "etcdserver: cluster ID mismatch";
    NoDowngrade = "etcdserver: no inflight downgrade job";
    WatchCanceled = "etcdserver: watch canceled";
    RequestCanceled = "etcdserver: request canceled";
    PermissionDenied = "etcdserver: permission denied";
    InvalidAuthToken = "etcdserver: invalid auth token";
    OldAuthRevision = "etcdserver: revision of auth store is old";
    AuthenticationFailed = "etcdserver: authentication failed, invalid user ID or password";
    InvalidAuthManagement = "etcdserver: invalid auth management";
    AuthNotEnabled = "etcdserver: authentication is not enabled";
    RootUserMissing = "etcdserver: root user does not exist";
    RootRoleMissing = "etcdserver: root user does not have root role";
    EmptyUser = "etcdserver: user name is empty";
    UserExists = "etcdserver: user name already exists";
    UserNotFound = "etcdserver: user name not found";
    EmptyRole = "etcdserver: role name is empty";
    RoleExists = "etcdserver: role name already exists";
    RoleNotFound = "etcdserver: role name not found";
    RoleNotGranted = "etcdserver: role is not granted to the user";
    EmptyPermission = "etcdserver: permission not given";
    PermissionNotGranted = "etcdserver: permission is not granted to the role";
    NameTooLong = "etcdserver: user or role name is too long; use at most 32768 bytes";
    PasswordNotWanted = "auth: authentication failed, password was given for no password user";
    TokenNotSigned = "auth: token signing attempted with verify-only key";
    PasswordTooLong = "bcrypt: password length exceeds 72 bytes";

    // Only Go etcd sends these.
    ContextCanceled = "context canceled";
    RaftStopped = "raft: stopped";

    // These continue with sizes.
    ReceivedMessageTooLarge = "grpc: received message larger than max";
    ExceedsMemoryShare = "etcdserver: the request needs more than the";
    PrefixQuota = "etcdserver: prefix quota exceeded";
    PrefixHistory = "etcdserver: prefix quota exceeded by history";

    ClientBlocked = "etcdserver: this client is blocked by the member's rules file; ask the cluster's operator";

    // States of an oxetcd member, which `Status.errors` also lists.
    Suspended = "etcdserver: no quorum agrees with this member's history";
    Sealed = "etcdserver: this cluster is sealed for a switchover; run etcdctl standby switchover to finish it, or \
              with --abort to lift the seal";
    HandedOver = "etcdserver: this cluster is sealed for good, and its standby takes over; use the other site";
}

/// Go's internal errors. They reach a client from handlers that map no errors, such as those of the Cluster service and the peer port.
const OTHER_TEXTS: [(&str, ServerError); 10] = [
    ("auth: authentication failed, invalid user ID or password", ServerError::AuthenticationFailed),
    ("auth: invalid auth token", ServerError::InvalidAuthToken),
    ("auth: permission denied", ServerError::PermissionDenied),
    ("auth: revision in header is old", ServerError::OldAuthRevision),
    ("auth: user name is empty", ServerError::EmptyUser),
    ("auth: user not found", ServerError::UserNotFound),
    ("etcdserver: context deadline exceeded", ServerError::DeadlineExceeded),
    ("lease not found", ServerError::LeaseNotFound),
    ("membership: ID not found", ServerError::MemberNotFound),
    ("membership: can only promote a learner member", ServerError::NotALearner),
];

/// The beginnings of the messages that continue with sizes.
const BEGINNINGS: [(&str, ServerError); 6] = [
    (ServerError::PrefixHistory.text(), ServerError::PrefixHistory),
    (ServerError::PrefixQuota.text(), ServerError::PrefixQuota),
    (ServerError::SentMessageTooLarge.text(), ServerError::SentMessageTooLarge),
    ("grpc: trying to send message larger than max", ServerError::SentMessageTooLarge),
    (ServerError::ReceivedMessageTooLarge.text(), ServerError::ReceivedMessageTooLarge),
    (ServerError::ExceedsMemoryShare.text(), ServerError::ExceedsMemoryShare),
];

impl ServerError {
    /// The error that `message` names. It may end with a line feed, as an HTTP body does, and may be a status as Go formats it:
    /// `rpc error: code = CODE desc = TEXT`.
    pub fn parse(message: &str) -> Option<Self> {
        let mut text = message.trim_end();
        while let Some((_, inner)) =
            text.strip_prefix("rpc error: code = ").and_then(|it| it.split_once(" desc = "))
        {
            text = inner;
        }
        let other = || OTHER_TEXTS.iter().find(|(other, _)| *other == text);
        let sized = || BEGINNINGS.iter().find(|(beginning, _)| text.starts_with(beginning));
        let own = Self::ALL.iter().copied().find(|error| error.text() == text);
        own.or_else(|| other().or_else(sized).map(|(_, error)| *error))
    }

    /// Whether it is one of the forms of `etcdserver: request timed out`. A write may still be applied then (contract C26).
    pub fn is_timeout(self) -> bool {
        matches!(
            self,
            Self::Timeout
                | Self::TimeoutLeaderFailed
                | Self::TimeoutConnectionLost
                | Self::TimeoutAppliedIndex
                | Self::TimeoutTransfer
        )
    }

    /// Whether a login has failed because of its user name or password.
    pub fn is_failed_login(self) -> bool {
        matches!(self, Self::AuthenticationFailed | Self::PasswordNotWanted)
    }

    /// Whether a switchover has sealed the cluster.
    pub fn is_seal(self) -> bool {
        matches!(self, Self::Sealed | Self::HandedOver)
    }
}

/// An alarm in `Status.errors`, such as `memberID:42 alarm:NOSPACE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StatusAlarm<'a> {
    /// The member that has raised it, or 0.
    pub member: u64,
    /// The name of its `AlarmType`, or the number if that has no name. Empty for `NONE`.
    pub kind: &'a str,
}

impl<'a> StatusAlarm<'a> {
    /// The alarm `kind` of `member`.
    pub fn new(member: u64, kind: &'a str) -> Self {
        Self { member, kind }
    }

    /// The alarm that `error` names. Go's releases differ in the spaces around the fields.
    pub fn parse(error: &'a str) -> Option<Self> {
        let field = |name| error.split_whitespace().find_map(|word| word.strip_prefix(name));
        let member = field("memberID:").and_then(|id| id.parse().ok()).unwrap_or(0);
        Some(Self { member, kind: field("alarm:")? })
    }
}

/// Writes an `AlarmMember` as Go does: fields that are zero are left out.
impl fmt::Display for StatusAlarm<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.member, self.kind) {
            (0, "") => Ok(()),
            (0, kind) => write!(f, "alarm:{kind}"),
            (member, "") => write!(f, "memberID:{member}"),
            (member, kind) => write!(f, "memberID:{member} alarm:{kind}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_error_is_parsed_from_each_form_of_its_texts() {
        let own = ServerError::ALL.iter().map(|error| (error.text(), *error));
        for (text, error) in own.chain(OTHER_TEXTS).chain(BEGINNINGS) {
            let status = format!("rpc error: code = Unknown desc = {text}");
            let proxied = format!("rpc error: code = Unavailable desc = {status}");
            for message in [text, &format!("{text}\n"), &status, &proxied] {
                assert_eq!(ServerError::parse(message), Some(error), "{message}");
            }
        }
    }

    #[test]
    fn sizes_may_follow() {
        for (beginning, error) in BEGINNINGS {
            assert_eq!(ServerError::parse(&format!("{beginning} (9 vs. 1)")), Some(error));
        }
    }

    #[test]
    fn a_message_that_only_quotes_an_error_is_another_error() {
        for message in
            ["", "open /backup: permission denied", "etcdserver: no leader yet", "rpc error: code = "]
        {
            assert_eq!(ServerError::parse(message), None, "{message}");
        }
    }

    #[test]
    fn every_form_of_the_timeout_is_one() {
        for error in ServerError::ALL {
            assert_eq!(
                error.is_timeout(),
                error.text().starts_with(ServerError::Timeout.text()),
                "{error:?}"
            );
        }
    }

    #[test]
    fn alarms_are_parsed_as_they_are_written() {
        for alarm in
            [StatusAlarm::new(0, "NOSPACE"), StatusAlarm::new(u64::MAX, "CORRUPT"), StatusAlarm::new(1, "7")]
        {
            assert_eq!(StatusAlarm::parse(&alarm.to_string()), Some(alarm));
        }
        assert_eq!(StatusAlarm::parse("memberID:27  alarm:NOSPACE "), Some(StatusAlarm::new(27, "NOSPACE")));
        assert!(ServerError::ALL.iter().all(|error| StatusAlarm::parse(error.text()).is_none()));
    }
}
