//! The client's errors, with the messages of Go's client.

use proto::etcdserverpb::ResponseHeader;
use tonic::{Code, Status};
use types::ServerError;

/// The result of a client operation.
pub type Result<T> = std::result::Result<T, Error>;

/// Why a client operation failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The RPC timed out. A write may or may not have taken effect.
    #[error("context deadline exceeded")]
    DeadlineExceeded,
    /// The configuration names no endpoint.
    #[error("etcdclient: no available endpoints")]
    NoEndpoints,
    /// The endpoint is malformed.
    #[error("etcdclient: bad endpoint {0:?}")]
    BadEndpoint(String),
    /// The endpoint lacks the TLS that [`crate::Config::credentials_need_tls`] asks for.
    #[error("etcdclient: {0} has no TLS, and these credentials are sent only over TLS; use an https:// URL")]
    NoTls(String),
    /// The token has characters that cannot be sent.
    #[error("etcdclient: the auth token must be printable ASCII")]
    BadToken,
    /// TLS could not be set up, for example because there are no CA certificates.
    #[error(transparent)]
    Tls(#[from] tls::Error),
    /// The server rejected or canceled a watch. No more events follow.
    #[error("{}", canceled_text(*.compact_revision, .reason))]
    WatchCanceled {
        /// The header of the last response; `None` if the server rejected the watch at creation.
        header: Option<ResponseHeader>,
        /// The compacted revision, if a compaction canceled the watch; otherwise 0.
        compact_revision: i64,
        /// The server's `cancel_reason`, which may be empty.
        reason: String,
    },
    /// The session's lease has expired or its key was deleted, so it has lost its place in the lock or election.
    #[error("mutex: session is expired")]
    SessionExpired,
    /// The candidate is not the leader of the election.
    #[error("election: not leader")]
    NotLeader,
    /// A snapshot ended without its trailing SHA-256 digest. Holds the number of bytes received.
    #[error("sha256 checksum not found [bytes: {0}]")]
    SnapshotWithoutDigest(u64),
    /// A snapshot does not match its SHA-256 digest. Holds the number of bytes received.
    #[error("snapshot is corrupt: its sha256 checksum does not match [bytes: {0}]")]
    SnapshotDamaged(u64),
    /// A gRPC error status, from the server or the transport.
    #[error("{}", status_text(*.code, .message))]
    Status {
        /// The gRPC status code.
        code: Code,
        /// The status message.
        message: String,
    },
}

impl Error {
    /// Creates an error with code `Unavailable`.
    pub(crate) fn unavailable(message: impl Into<String>) -> Self {
        Self::Status { code: Code::Unavailable, message: message.into() }
    }

    /// Whether the code is `Unavailable`, so that a retry may succeed.
    pub(crate) fn is_unavailable(&self) -> bool {
        matches!(self, Self::Status { code: Code::Unavailable, .. })
    }

    /// Which of the known errors the server has rejected an RPC or a watch with.
    pub fn server_error(&self) -> Option<ServerError> {
        match self {
            Self::Status { message: text, .. } | Self::WatchCanceled { reason: text, .. } => {
                ServerError::parse(text)
            }
            _ => None,
        }
    }

    /// Whether the server has rejected an RPC or a watch with `error`.
    pub fn is(&self, error: ServerError) -> bool {
        self.server_error() == Some(error)
    }

    /// Whether this is a status that a member has made, known or not, and not one of gRPC or the connection.
    pub fn is_from_member(&self) -> bool {
        matches!(self, Self::Status { message, .. } if is_from_member(message))
    }

    /// Whether the credentials are missing, wrong or insufficient.
    pub fn is_access_denied(&self) -> bool {
        use ServerError::{EmptyUser, InvalidAuthToken, PermissionDenied, UserNotFound};
        let is_denial = |error: ServerError| {
            error.is_failed_login()
                || matches!(error, PermissionDenied | EmptyUser | InvalidAuthToken | UserNotFound)
        };
        matches!(self, Self::Status { code, .. } if *code != Code::Unavailable)
            && self.server_error().is_some_and(is_denial)
    }

    /// Whether the server does not accept the auth token.
    pub fn is_invalid_token(&self) -> bool {
        self.is(ServerError::InvalidAuthToken)
    }

    /// Whether this is a gRPC status with exactly this message. [`Error::is`] also knows the texts of other releases.
    pub fn is_message(&self, text: &str) -> bool {
        matches!(self, Self::Status { message, .. } if message == text)
    }
}

impl From<Status> for Error {
    fn from(status: Status) -> Self {
        let message = status.message().to_owned();
        // A status from the server has no source. One with a source means that the connection was lost.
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
    types::Code::from_number(code as u32).name()
}

fn is_from_member(message: &str) -> bool {
    message.starts_with("etcdserver: ")
}

/// Formats a status as Go's client does: etcd's own errors as the message alone, any other with its code.
fn status_text(code: Code, message: &str) -> String {
    if is_from_member(message) {
        return message.to_owned();
    }
    format!("rpc error: code = {} desc = {message}", code_name(code))
}

fn canceled_text(compact_revision: i64, reason: &str) -> &str {
    match reason {
        "" if compact_revision != 0 => ServerError::Compacted.text(),
        "" => ServerError::FutureRevision.text(),
        reason => reason,
    }
}

/// Translates tonic's error for an oversized response into grpc-go's message. tonic gives the sizes only as text.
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

    #[tokio::test]
    async fn tonic_reports_an_oversized_message_with_the_expected_text() {
        struct Unread;
        impl tonic::codec::Decoder for Unread {
            type Item = ();
            type Error = Status;

            fn decode(
                &mut self,
                _: &mut tonic::codec::DecodeBuf<'_>,
            ) -> std::result::Result<Option<()>, Status> {
                Ok(Some(()))
            }
        }
        let body = http_body_util::Full::new(bytes::Bytes::from_static(b"\0\0\0\0\x03abc"));
        let status = tonic::Streaming::new_request(Unread, body, None, Some(2)).message().await.unwrap_err();
        assert!(Error::from(status).is(ServerError::ReceivedMessageTooLarge));
    }

    #[test]
    fn only_a_denial_by_the_auth_store_is_one() {
        for (code, message, expected) in [
            (Code::PermissionDenied, "etcdserver: permission denied", true),
            (Code::Unknown, "auth: user not found", true),
            (Code::Unknown, "auth: authentication failed, password was given for no password user", true),
            (Code::Unavailable, "etcdserver: invalid auth token", false),
            (Code::Unknown, "open db.tmp: permission denied", false),
        ] {
            assert_eq!(Error::from(Status::new(code, message)).is_access_denied(), expected, "{message}");
        }
    }
}
