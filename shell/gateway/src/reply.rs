//! Responses of HTTP for answers and errors of gRPC.

use bytes::Bytes;
use grpc::{Body, Code, HttpResponse, Status};
use http::header::{CONTENT_TYPE, WWW_AUTHENTICATE};
use http::{HeaderMap, HeaderValue, Response, StatusCode};

use crate::metadata;

/// A response with status 200 to a call that was answered with `metadata`.
pub(crate) fn success(metadata: &HeaderMap, body: Body) -> HttpResponse {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, JSON);
    metadata::into_response(metadata, response.headers_mut());
    response
}

/// The response to a call that ended with `status` and without an answer.
pub(crate) fn error(status: &Status) -> HttpResponse {
    let mut response = Response::new(Body::from(Bytes::from(error_json(status))));
    *response.status_mut() = http_status(status.code);
    response.headers_mut().insert(CONTENT_TYPE, JSON);
    if status.code == Code::Unauthenticated
        && let Ok(message) = HeaderValue::from_str(&status.message)
    {
        response.headers_mut().insert(WWW_AUTHENTICATE, message);
    }
    response
}

/// The response to a stream that ended with `status` before its first answer.
pub(crate) fn stream_error(status: &Status) -> HttpResponse {
    let mut response = Response::new(Body::from(Bytes::from(last_line(status))));
    *response.status_mut() = http_status(status.code);
    response.headers_mut().insert(CONTENT_TYPE, JSON);
    response
}

/// What a stream says at last that ended with `status`.
pub(crate) fn last_line(status: &Status) -> String {
    format!("{{\"error\":{}}}\n", error_json(status))
}

/// `{"code":5,"message":"Not Found"}`
fn error_json(status: &Status) -> String {
    let message = serde_json::Value::from(&*status.message);
    format!("{{\"code\":{},\"message\":{message}}}", status.code.number())
}

/// Source: docs/internals/formats/gateway.md.
fn http_status(code: Code) -> StatusCode {
    let number = match code {
        Code::Ok => 200,
        Code::Cancelled => 499,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => 400,
        Code::Unauthenticated => 401,
        Code::PermissionDenied => 403,
        Code::NotFound => 404,
        Code::Aborted | Code::AlreadyExists => 409,
        Code::ResourceExhausted => 429,
        Code::Unknown | Code::Internal | Code::DataLoss => 500,
        Code::Unimplemented => 501,
        Code::Unavailable => 503,
        Code::DeadlineExceeded => 504,
    };
    StatusCode::from_u16(number).expect("these are all in range")
}

const JSON: HeaderValue = HeaderValue::from_static("application/json");
