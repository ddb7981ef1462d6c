//! Serves the v2 API over HTTP: reads bodies, streams watches and runs bcrypt. `v2api` makes the decisions.

mod passwords;

pub use v2api::{Backend, Member, MemberError, Pending, Status, Watch, serves};

use http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use http_body_util::BodyExt;
use net::{Body, HttpConnection, HttpRequest, HttpResponse};
use std::time::Duration;

/// How long a client may stall while it sends a body or receives a response.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// The v2 API of one member.
#[derive(Debug)]
pub struct Api {
    client_cert_auth: bool,
    state: v2api::State,
    passwords: passwords::Bcrypt,
}

impl Api {
    /// With `client_cert_auth`, the CN of a client certificate names a v2 user.
    pub fn new(client_cert_auth: bool) -> Self {
        Self { client_cert_auth, state: v2api::State::default(), passwords: passwords::Bcrypt::new() }
    }
}

/// Handles a request for a path that [`serves`] accepts.
pub async fn handle(
    mut request: HttpRequest,
    connection: &HttpConnection,
    api: &Api,
    backend: &dyn Backend,
) -> HttpResponse {
    let body = read_body(&mut request).await;
    let header = |name| request.headers().get(name).map(HeaderValue::as_bytes).unwrap_or_default();
    let content_type = String::from_utf8_lossy(header(CONTENT_TYPE));
    let request = v2api::HttpRequest {
        method: request.method().as_str(),
        path: request.uri().path(),
        query: request.uri().query().unwrap_or_default(),
        content_type: &content_type,
        authorization: header(AUTHORIZATION),
        common_name: connection.peer.common_name.as_deref().filter(|_| api.client_cert_auth),
        body: body.as_deref().map_err(String::as_str),
        now: os::clock::wall_ns().cast_signed(),
    };
    let reply =
        v2api::Exchange { request, backend, passwords: &api.passwords, state: &api.state }.respond().await;
    if let Some(failure) = &reply.failure {
        tracing::warn!("internal-server-error" = failure.as_str(), "v2 response error");
    }
    connection.set_write_timeout(STALL_TIMEOUT);
    let body = match reply.events {
        None => reply.body.into(),
        Some(mut events) => {
            connection.end_with_client();
            Body::written(|writer| async move {
                while let Some(line) = events.next_line().await {
                    writer.write(line.into()).await;
                }
                Ok(())
            })
        }
    };
    let mut response = http::Response::builder().status(reply.status);
    for (name, value) in reply.headers {
        response = response.header(name, value);
    }
    response.body(body).unwrap_or_else(|error| net::text_error(500, &error.to_string()))
}

async fn read_body(request: &mut HttpRequest) -> Result<Vec<u8>, String> {
    let limit = v2api::body_limit(request.uri().path());
    let mut body = Vec::new();
    loop {
        let frame = tokio::time::timeout(STALL_TIMEOUT, request.body_mut().frame()).await;
        let Some(frame) = frame.map_err(|_| "timed out reading the request body")? else { return Ok(body) };
        let data = frame.map_err(|error| error.to_string())?.into_data().unwrap_or_default();
        if body.len() + data.len() > limit {
            return Err("http: POST too large".to_owned());
        }
        body.extend_from_slice(&data);
    }
}
