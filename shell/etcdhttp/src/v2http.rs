//! Serves the v2 API over HTTP: reads bodies, streams watches and runs bcrypt. `v2api` makes the decisions.

mod passwords;

pub(crate) use v2api::{Backend, serves};

use admission::{Account, Hold, Incoming, Rejection, Reservation};
use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use http_body_util::BodyExt;
use net::{Body, HttpConnection, HttpRequest, HttpResponse};
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

/// How long a client may stall while it sends a body or receives a response.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A request's body, its decoded form, its Raft entry and the WAL batch.
const BODY_COPIES: u64 = 4;

/// The v2 API of one member.
#[derive(Debug)]
pub(crate) struct Api {
    client_cert_auth: bool,
    state: v2api::State,
    logins: passwords::SharedLogins,
}

impl Api {
    /// With `client_cert_auth`, the CN of a client certificate names a v2 user.
    pub fn new(client_cert_auth: bool) -> Self {
        Self { client_cert_auth, state: v2api::State::default(), logins: passwords::new_logins() }
    }
}

/// Handles a request for a path that [`serves`] accepts, within the memory budget of the client of `account`.
/// A large request or response waits for its turn.
///
/// # Errors
/// It would never fit. Nothing was changed.
pub(crate) async fn handle(
    account: &Rc<Account>,
    mut request: HttpRequest,
    connection: &HttpConnection,
    api: &Api,
    backend: &dyn Backend,
) -> Result<HttpResponse, Rejection> {
    let (mut memory, limit) = (Reservation::new(account), v2api::body_limit(request.uri().path()) as u64);
    // Meanwhile the body waits with the client. One of unknown length is counted as it arrives.
    let announced = http_body::Body::size_hint(request.body()).lower().min(limit);
    memory.wait_for((BODY_COPIES * announced).min(account.budget().share_bytes())).await?;
    let mut incoming = Incoming::new(account.clone());
    let body = read_body(&mut request, &mut incoming, announced).await?;
    let header = |name| request.headers().get(name).map(HeaderValue::as_bytes).unwrap_or_default();
    let content_type = String::from_utf8_lossy(header(CONTENT_TYPE));
    let is_repeatable =
        request.method() == http::Method::GET && !request.uri().query().is_some_and(|it| it.contains("wait"));
    let request = || v2api::HttpRequest {
        method: request.method().as_str(),
        path: request.uri().path(),
        query: request.uri().query().unwrap_or_default(),
        content_type: &content_type,
        authorization: header(AUTHORIZATION),
        common_name: connection.peer.common_name.as_deref().filter(|_| api.client_cert_auth),
        body: body.as_deref().map_err(String::as_str),
        now: os::clock::wall_ns().cast_signed(),
    };
    let passwords = &passwords::Bcrypt { logins: &api.logins, connection };
    let reply = loop {
        let exchange = v2api::Exchange { request: request(), backend, passwords, state: &api.state };
        let reply = tokio::select! {
            biased;
            reply = exchange.respond() => reply,
            never = end_with_client_if_leaderless(connection, backend) => match never {},
        };
        let bytes = reply.body.len() as u64;
        if !is_repeatable || memory.try_cover(bytes) != Err(Rejection::Memory) {
            memory.force(bytes);
            memory.shrink_to(bytes);
            break reply;
        }
        drop(reply);
        memory.wait_for(bytes).await?;
    };
    if let Some(failure) = &reply.failure {
        tracing::warn!("internal-server-error" = failure.as_str(), "v2 response error");
    }
    connection.set_write_timeout(STALL_TIMEOUT);
    let body = match reply.events {
        None if memory.bytes() == 0 => reply.body.into(),
        None => Bytes::from_owner(Reserved { bytes: reply.body.into(), _memory: memory.into_hold() }).into(),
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
    Ok(response.body(body).unwrap_or_else(|error| net::text_error(500, &error.to_string())))
}

/// etcd responds to a v2 client that has closed only its side, as `nc` does, and that looks like a hang-up. So a request ends
/// with its client only once it waits for a leader, which might apply it after that client's next write.
async fn end_with_client_if_leaderless(connection: &HttpConnection, backend: &dyn Backend) -> Infallible {
    loop {
        tokio::time::sleep(LEADER_POLL_INTERVAL).await;
        if backend.status().leader == 0 {
            connection.end_with_client();
        }
    }
}

/// A response body that counts against the budget until the connection has sent it.
struct Reserved {
    bytes: Bytes,
    _memory: Hold,
}

impl AsRef<[u8]> for Reserved {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// The inner error is for the v2 API to report. `incoming` counts what exceeds the `reserved` bytes.
async fn read_body(
    request: &mut HttpRequest,
    incoming: &mut Incoming,
    reserved: u64,
) -> Result<Result<Vec<u8>, String>, Rejection> {
    let limit = v2api::body_limit(request.uri().path());
    let mut body = Vec::new();
    loop {
        let data = match tokio::time::timeout(STALL_TIMEOUT, request.body_mut().frame()).await {
            Err(_) => return Ok(Err("timed out reading the request body".to_owned())),
            Ok(None) => return Ok(Ok(body)),
            Ok(Some(Err(error))) => return Ok(Err(error.to_string())),
            Ok(Some(Ok(frame))) => frame.into_data().unwrap_or_default(),
        };
        if body.len() + data.len() > limit {
            return Ok(Err("http: POST too large".to_owned()));
        }
        incoming.try_set(((body.len() + data.len()) as u64).saturating_sub(reserved))?;
        body.extend_from_slice(&data);
    }
}
