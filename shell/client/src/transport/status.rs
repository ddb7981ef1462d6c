//! How an attempt fails: gRPC statuses, HTTP statuses and HTTP/2 errors.
//!
//! Sources: gRPC's PROTOCOL-HTTP2.md and http-grpc-status-mapping.md; RFC 9113, section 8.7.

use crate::error::Error;
use h2::Reason;
use http::{HeaderMap, StatusCode};
use tonic::Code;

/// A failed attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub error: Error,
    pub cause: Cause,
}

/// What a [`Failure`] tells about its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// HTTP/2 guarantees that the request was not processed.
    NotProcessed,
    /// The connection or the stream broke. The request may have been processed.
    Broken,
    /// The server, or a proxy before it, responded with this error.
    Responded,
}

impl Failure {
    pub(super) fn broken(code: Code, message: impl Into<String>) -> Self {
        Self { error: Error::Status { code, message: message.into() }, cause: Cause::Broken }
    }

    pub(crate) fn responded(error: Error) -> Self {
        Self { error, cause: Cause::Responded }
    }

    pub(super) fn not_processed(error: &h2::Error) -> Self {
        Self { error: Error::unavailable(error.to_string()), cause: Cause::NotProcessed }
    }
}

/// The status that a response ends with, if its headers already tell: they are its trailers, or it is not gRPC.
pub(super) fn of_headers(status: StatusCode, headers: &HeaderMap) -> Option<Result<(), Failure>> {
    if headers.contains_key("grpc-status") {
        return Some(of_trailers(headers));
    }
    let content_type = headers.get(http::header::CONTENT_TYPE).map_or(&[][..], |value| value.as_bytes());
    if status == StatusCode::OK && content_type.starts_with(b"application/grpc") {
        return None;
    }
    let code = match status.as_u16() {
        400 => Code::Internal,
        401 => Code::Unauthenticated,
        403 => Code::PermissionDenied,
        404 => Code::Unimplemented,
        429 | 502..=504 => Code::Unavailable,
        _ => Code::Unknown,
    };
    let message = format!(
        "unexpected HTTP status code received from server: {} ({}); transport: received unexpected content-type {:?}",
        status.as_u16(),
        status.canonical_reason().unwrap_or_default(),
        String::from_utf8_lossy(content_type),
    );
    Some(Err(Failure::responded(Error::Status { code, message })))
}

pub(super) fn of_trailers(trailers: &HeaderMap) -> Result<(), Failure> {
    let Some(code) = trailers.get("grpc-status").map(|value| Code::from_bytes(value.as_bytes())) else {
        return Err(Failure::broken(Code::Internal, "server closed the stream without sending trailers"));
    };
    if code == Code::Ok {
        return Ok(());
    }
    let escaped = trailers.get("grpc-message").map_or(&[][..], |value| value.as_bytes());
    let message = String::from_utf8_lossy(&dial::unescape(&String::from_utf8_lossy(escaped))).into_owned();
    Err(Failure::responded(Error::Status { code, message }))
}

/// `has_response` tells whether the response had begun, which shows that the server had taken the request.
pub(super) fn of_http2(error: &h2::Error, has_response: bool) -> Failure {
    let reset = error.reason().filter(|_| error.is_reset());
    // `h2` gives a received GOAWAY only to the streams after its last stream ID.
    let is_refused = error.is_remote() && (error.is_go_away() || reset == Some(Reason::REFUSED_STREAM));
    if is_refused && !has_response {
        return Failure::not_processed(error);
    }
    let Some(reason) = reset else {
        return Failure::broken(Code::Unavailable, format!("error reading from server: {error}"));
    };
    let code = match reason {
        Reason::REFUSED_STREAM => Code::Unavailable,
        Reason::CANCEL => Code::Cancelled,
        Reason::ENHANCE_YOUR_CALM => Code::ResourceExhausted,
        Reason::INADEQUATE_SECURITY => Code::PermissionDenied,
        _ => Code::Internal,
    };
    Failure::broken(code, format!("stream terminated by RST_STREAM with error code: {reason:?}"))
}
