//! The JSON gateway: etcd's API for those who speak plain HTTP, below `/v3/`.
//!
//! Layer: shell. It translates and decides nothing: each request becomes a gRPC call of the same server
//! ([`HttpConnection::call`]), with the same checks and limits as any other.
//!
//! * `routes`: which path calls which method.
//! * `from_json`, `to_json`: messages, by the table in `proto::schema`. Neither builds a message in memory.
//! * `dialect`, `reply`: errors in the form of etcd 3.5 or 3.7, by cluster version.
//! * `call`: one request and its answer, or as many as there are; `websocket`: the same for browsers.
//!
//! Source: `docs/internals/formats/gateway.md`.

mod call;
mod dialect;
mod from_json;
mod metadata;
mod number;
mod reply;
mod requests;
mod routes;
mod to_json;
mod unicode;
mod websocket;

pub use from_json::encode;
pub use to_json::{JsonWriter, Malformed};

use grpc::{HttpConnection, HttpRequest, HttpResponse};
use http_body_util::BodyExt;
use std::rc::Rc;
use types::Version;

use crate::dialect::Dialect;

/// Whether requests for `path` are for [`handle`].
pub fn serves(path: &str) -> bool {
    path.starts_with("/v3/") || path.starts_with(BETA)
}

/// Responds to a request that [`serves`] is true for, which came by `connection`. Where the gateways of etcd 3.5 and 3.7
/// conflict, `cluster_version` decides; `None` counts as the newest.
pub async fn handle(
    request: HttpRequest,
    connection: Rc<HttpConnection>,
    cluster_version: Option<Version>,
) -> HttpResponse {
    let dialect = Dialect::of(cluster_version);
    let (head, body) = request.into_parts();
    let path = percent_encoding::percent_decode_str(head.uri.path()).decode_utf8_lossy();
    // etcd 3.5 reads a final colon as an empty custom verb.
    let path = path.strip_suffix(':').unwrap_or(&path);
    let path = path.strip_prefix(BETA).map_or_else(|| path.to_owned(), |rest| format!("/v3/{rest}"));
    if websocket::is_asked_for(&head.headers) {
        return websocket::accept(path, head, &connection, dialect);
    }
    let body = body.map_err(|_| requests::Gone).boxed_unsync();
    call::answer(&path, &head, body, connection, dialect).await
}

/// What the paths began with in etcd 3.3.
const BETA: &str = "/v3beta/";
