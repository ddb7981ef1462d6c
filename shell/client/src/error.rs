//! What a call can fail with, and the words that etcd's own client finds for it.

use proto::etcdserverpb::ResponseHeader;
use tonic::{Code, Status};

/// `Result` of a call.
pub type Result<T> = std::result::Result<T, Error>;

/// Why a call has no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The time given to the call has passed; whether a write took effect is not known.
    #[error("context deadline exceeded")]
    DeadlineExceeded,
    /// The configuration names no endpoint.
    #[error("etcdclient: no available endpoints")]
    NoEndpoints,
    /// The endpoint is not an address.
    #[error("etcdclient: bad endpoint {0:?}")]
    BadEndpoint(String),
    /// The token has characters that cannot be sent.
    #[error("etcdclient: the auth token must be printable ASCII")]
    BadToken,
    /// No certificates to verify the server by.
    #[error(transparent)]
    Tls(#[from] tls::Error),
    /// The server has refused a watch or ended it; nothing more comes.
    #[error("{}", canceled_text(*.compact_revision, .reason))]
    WatchCanceled {
        /// The header of its last word; `None` if the watch was refused.
        header: Option<ResponseHeader>,
        /// The revision below which history is gone, if that was the reason; otherwise 0.
        compact_revision: i64,
        /// Its words, if it found any.
        reason: String,
    },
    /// The lease of a session has ended, and with it the lock or the place among the candidates.
    #[error("mutex: session is expired")]
    SessionExpired,
    /// Somebody else leads, or nobody.
    #[error("election: not leader")]
    NotLeader,
    /// A snapshot has ended without the digest that belongs behind it.
    #[error("sha256 checksum not found [bytes: {0}]")]
    SnapshotWithoutDigest(u64),
    /// A snapshot is not what the server has sent.
    #[error("snapshot is corrupt: its sha256 checksum does not match [bytes: {0}]")]
    SnapshotDamaged(u64),
    /// The server, or the transport to it, answered with an error.
    #[error("{}", status_text(*.code, .message))]
    Status {
        /// Code of the status.
        code: Code,
        /// Its words.
        message: String,
    },
}

impl Error {
    /// A server that cannot be reached.
    pub(crate) fn unavailable(message: impl Into<String>) -> Self {
        Self::Status { code: Code::Unavailable, message: message.into() }
    }

    /// Whether another connection, or a little time, may help.
    pub(crate) fn is_unavailable(&self) -> bool {
        matches!(self, Self::Status { code: Code::Unavailable, .. })
    }

    /// Whether the server refused a call or a watch for this reason.
    pub(crate) fn says(&self, text: &str) -> bool {
        match self {
            Self::Status { message, .. } => message == text,
            // The reason is a whole status in words.
            Self::WatchCanceled { reason, .. } => reason.ends_with(text),
            _ => false,
        }
    }

    /// Whether the credentials are missing, wrong or insufficient.
    pub fn is_access_denied(&self) -> bool {
        // Go's Cluster service returns some of these with code Unknown and the prefix `auth:`.
        let causes = [
            "permission denied",
            "user name is empty",
            "authentication failed",
            "invalid auth token",
            "user name not found",
            "user not found",
        ];
        let Self::Status { code, message } = self else { return false };
        *code != Code::Unavailable && causes.iter().any(|cause| message.contains(cause))
    }

    /// Whether the server answered with exactly this text.
    pub fn is_message(&self, text: &str) -> bool {
        matches!(self, Self::Status { message, .. } if message == text)
    }
}

impl From<Status> for Error {
    fn from(status: Status) -> Self {
        let message = status.message().to_owned();
        // What the server says has no source; what has one is the end of the connection.
        let is_lost = std::error::Error::source(&status).is_some();
        match received_too_large(&message) {
            Some(message) => Self::Status { code: Code::ResourceExhausted, message },
            None if is_lost => Self::unavailable(message),
            None => Self::Status { code: status.code(), message },
        }
    }
}

/// The name of `code` as gRPC's Go library prints it.
pub fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "Canceled",
        Code::Unknown => "Unknown",
        Code::InvalidArgument => "InvalidArgument",
        Code::DeadlineExceeded => "DeadlineExceeded",
        Code::NotFound => "NotFound",
        Code::AlreadyExists => "AlreadyExists",
        Code::PermissionDenied => "PermissionDenied",
        Code::ResourceExhausted => "ResourceExhausted",
        Code::FailedPrecondition => "FailedPrecondition",
        Code::Aborted => "Aborted",
        Code::OutOfRange => "OutOfRange",
        Code::Unimplemented => "Unimplemented",
        Code::Internal => "Internal",
        Code::Unavailable => "Unavailable",
        Code::DataLoss => "DataLoss",
        Code::Unauthenticated => "Unauthenticated",
    }
}

/// etcd's own errors are known by their words and shown bare; any other status names its code.
fn status_text(code: Code, message: &str) -> String {
    if message.starts_with("etcdserver: ") {
        return message.to_owned();
    }
    format!("rpc error: code = {} desc = {message}", code_name(code))
}

fn canceled_text(compact_revision: i64, reason: &str) -> &str {
    match reason {
        "" if compact_revision != 0 => "etcdserver: mvcc: required revision has been compacted",
        "" => "etcdserver: mvcc: required revision is a future revision",
        reason => reason,
    }
}

/// Puts the transport's complaint about a large answer into gRPC's usual words.
fn received_too_large(message: &str) -> Option<String> {
    let rest = message.strip_prefix("Error, decoded message length too large: found ")?;
    let (found, rest) = rest.split_once(" bytes, the limit is: ")?;
    let limit = rest.strip_suffix(" bytes")?;
    Some(format!("grpc: received message larger than max ({found} vs. {limit})"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_etcd_are_bare_and_others_name_their_code() {
        let text = |code, message: &str| Error::from(Status::new(code, message)).to_string();
        assert_eq!(text(Code::NotFound, "etcdserver: member not found"), "etcdserver: member not found");
        assert_eq!(
            text(Code::Unimplemented, "unknown service x"),
            "rpc error: code = Unimplemented desc = unknown service x"
        );
        assert_eq!(
            text(
                Code::OutOfRange,
                "Error, decoded message length too large: found 47 bytes, the limit is: 10 bytes"
            ),
            "rpc error: code = ResourceExhausted desc = grpc: received message larger than max (47 vs. 10)"
        );
    }
}
