//! Responses of HTTP for answers and errors of gRPC.

use bytes::Bytes;
use grpc::{Body, Code, HttpResponse, Status, text_error};
use http::header::{CONTENT_TYPE, WWW_AUTHENTICATE};
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use serde_json::json;

use crate::dialect::Dialect;
use crate::metadata;

/// A response with status 200 to a call that was answered with `metadata`.
pub(crate) fn success(metadata: &HeaderMap, body: Body) -> HttpResponse {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, JSON);
    metadata::into_response(metadata, response.headers_mut());
    response
}

/// The response to a path that has no route.
pub(crate) fn not_found(dialect: Dialect) -> HttpResponse {
    match dialect {
        Dialect::V3_5 => text_error(404, "Not Found"),
        Dialect::V3_7 => error(&Status::new(Code::NotFound, "Not Found"), dialect),
    }
}

/// The response to a method other than POST.
pub(crate) fn method_not_allowed(dialect: Dialect) -> HttpResponse {
    match dialect {
        Dialect::V3_5 => text_error(405, "Method Not Allowed"),
        Dialect::V3_7 => error(&Status::new(Code::Unimplemented, "Method Not Allowed"), dialect),
    }
}

/// The response to an RPC that failed with `status`.
///
/// Only etcd 3.5 has the field `error`. Both dialects have it, because clients such as Patroni before 4.1.5 need it and
/// outlive the upgrade of their cluster (docs/internals/differences.md).
pub(crate) fn error(status: &Status, dialect: Dialect) -> HttpResponse {
    let message = &*status.message;
    let body = json!({ "error": message, "code": status.code.number(), "message": message });
    let mut response = failure(status, body.to_string(), dialect);
    if status.code == Code::Unauthenticated
        && dialect == Dialect::V3_7
        && let Ok(message) = HeaderValue::from_str(message)
    {
        response.headers_mut().insert(WWW_AUTHENTICATE, message);
    }
    response
}

/// The response to a stream that ended with `status` before its first message.
pub(crate) fn stream_error(status: &Status, dialect: Dialect) -> HttpResponse {
    failure(status, last_line(status, dialect), dialect)
}

/// The response to a stream that ended without a message or an error.
pub(crate) fn empty_stream(dialect: Dialect) -> HttpResponse {
    match dialect {
        Dialect::V3_5 => success(&HeaderMap::new(), Body::from(Bytes::new())),
        Dialect::V3_7 => HttpResponse::default(),
    }
}

/// The last line of a stream that ended with `status`.
///
/// Both dialects have the fields of etcd 3.5: Patroni before 4.1.5 reads `grpc_code`, and lua-resty-etcd `http_code`.
pub(crate) fn last_line(status: &Status, dialect: Dialect) -> String {
    let http = http_status(status.code, Dialect::V3_5);
    let mut error = json!({
        "grpc_code": status.code.number(),
        "http_code": http.as_u16(),
        "message": &*status.message,
        "http_status": http.canonical_reason(),
    });
    match dialect {
        Dialect::V3_5 => format!("{{\"error\":{error}}}"),
        Dialect::V3_7 => {
            error["code"] = status.code.number().into();
            format!("{{\"error\":{error}}}\n")
        }
    }
}

fn failure(status: &Status, json: String, dialect: Dialect) -> HttpResponse {
    let mut response = Response::new(Body::from(Bytes::from(json)));
    *response.status_mut() = http_status(status.code, dialect);
    response.headers_mut().insert(CONTENT_TYPE, JSON);
    response
}

/// Source: docs/internals/formats/gateway.md.
fn http_status(code: Code, dialect: Dialect) -> StatusCode {
    let number = match code {
        Code::Ok => 200,
        Code::Cancelled if dialect == Dialect::V3_5 => 408,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_of_a_cancelled_rpc_follows_the_dialect() {
        let status = Status::new(Code::Cancelled, "context canceled");
        for (dialect, expected) in [(Dialect::V3_5, 408), (Dialect::V3_7, 499)] {
            assert_eq!(error(&status, dialect).status(), expected);
            assert_eq!(stream_error(&status, dialect).status(), expected);
            assert!(last_line(&status, dialect).contains(r#""http_code":408"#));
        }
    }
}
