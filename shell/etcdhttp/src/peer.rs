//! What members ask each other beside the log.
//!
//! Source: etcd's `etcdhttp` and `leasehttp`; other members match status codes and parts of these texts.

use crate::reply::{CLUSTER_ID, JSON, TEXT, not_allowed, not_get, reply, version};
use bytes::Bytes;
use grpc::HttpConnection;
use http::header::AUTHORIZATION;
use http::{HeaderValue, Method};
use http_body_util::{BodyExt, Limited};
use net::{HttpRequest, HttpResponse, LocalFuture, text_error};
use serde::Deserialize;
use server::shared::LocalMember;
use server::v3rpc;
use server::v3rpc::Local;
use service::peer::{PeerRequest, PeerResponse, Route, members_json, serve};
use std::fmt::Write as _;
use std::rc::Rc;
use std::time::Duration;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use types::MemberId;

/// The route that tells a peer how far this member knows the continuous backup to reach.
pub const BACKUP_PROGRESS_PATH: &str = "/members/backup";
/// Bytes of the largest request, as in etcd.
const REQUEST_BYTES_MAX: usize = 64 << 10;
/// As etcd's default read timeout on the peer port.
const BODY_TIMEOUT: Duration = Duration::from_secs(5);

/// `handle`, with a line in the audit log for a promotion: the only change that a peer asks for outside Raft.
pub fn serve_peer(
    request: HttpRequest,
    connection: Rc<HttpConnection>,
    local: Rc<Local>,
) -> LocalFuture<HttpResponse> {
    Box::pin(async move {
        let respond = |request| handle(request, &local);
        if request.uri().path().starts_with("/members/promote/") {
            Box::pin(v3rpc::audited::http(&local, ("peer", &connection.peer), request, respond)).await
        } else {
            respond(request).await
        }
    })
}

/// Answers a request of another member that is not about consensus itself.
pub(crate) async fn handle(request: HttpRequest, local: &Local) -> HttpResponse {
    let (member, path) = (local.member(), request.uri().path());
    match path {
        "/version" => not_get(&request)
            .unwrap_or_else(|| local.report_v2_store(request.uri(), version(member.view().as_deref()))),
        "/members" if member.is_repairing() => text_error(503, crate::health::REPAIRING),
        // Its list may be from the cluster's first moments, and it is no peer to recover from.
        "/members" if member.condition() == node::Condition::Recovering => {
            not_get(&request).unwrap_or_else(|| signed(member, reply(200, JSON, "[]\n".to_owned())))
        }
        "/members" => {
            not_get(&request).unwrap_or_else(|| signed(member, reply(200, JSON, members_json(local))))
        }
        // Asked by other members to see whether this one is reachable; the body is not looked at.
        "/raft/probing" => reply(200, TEXT, probing()),
        "/members/hashkv" => match not_get(&request) {
            Some(refusal) => refusal,
            None => hash(request, local).await,
        },
        v3rpc::usage::VITALS_PATH => not_get(&request).unwrap_or_else(|| vitals(member)),
        v3rpc::usage::TREND_PATH => not_get(&request)
            .unwrap_or_else(|| signed(member, reply(200, JSON, v3rpc::usage::trend_json(member)))),
        BACKUP_PROGRESS_PATH => not_get(&request).unwrap_or_else(|| backup_progress(member)),
        v3rpc::SEAL_SUPPORT_PATH => not_get(&request)
            .unwrap_or_else(|| signed(member, reply(200, TEXT, v3rpc::seal_support_text(member)))),
        "/downgrade/enabled" => match not_get(&request) {
            Some(refusal) => refusal,
            None => downgrade_is_enabled(local).await,
        },
        "/leases" => lease(Route::Renew, request, local).await,
        "/leases/confirmed" => lease(Route::RenewIfLeader, request, local).await,
        "/leases/internal" => lease(Route::TimeToLive, request, local).await,
        _ => match path.strip_prefix("/members/promote/") {
            Some(_) if request.method() != Method::POST => not_allowed("POST"),
            Some(id) => promote(id, &request, local).await,
            None => text_error(404, "404 page not found"),
        },
    }
}

/// Adds which cluster answers.
fn signed(member: &LocalMember, mut response: HttpResponse) -> HttpResponse {
    let id = HeaderValue::from_str(&member.cluster.to_string()).expect("hex digits are a header value");
    response.headers_mut().insert(CLUSTER_ID, id);
    response
}

/// For the usage reports of other members. It names no key and no client.
fn vitals(member: &LocalMember) -> HttpResponse {
    match v3rpc::usage::vitals_json(member) {
        Some(json) => signed(member, reply(200, JSON, json)),
        None => text_error(503, "the member is starting or being repaired"),
    }
}

fn backup_progress(member: &LocalMember) -> HttpResponse {
    match member.backup.as_ref().and_then(|feed| feed.progress()) {
        Some(progress) => signed(member, reply(200, TEXT, format!("{progress}\n"))),
        None => text_error(404, "this member follows no backup timeline"),
    }
}

/// What a prober reads: that all is well, and the clock, which it compares with its own.
fn probing() -> String {
    let now = i128::from(os::clock::wall_ns());
    let now = OffsetDateTime::from_unix_timestamp_nanos(now).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    let now = now.format(&Rfc3339).unwrap_or_default();
    format!("{{\"OK\":true,\"Now\":\"{now}\"}}\n")
}

async fn body(request: HttpRequest) -> Result<Bytes, HttpResponse> {
    let read =
        tokio::time::timeout(BODY_TIMEOUT, Limited::new(request.into_body(), REQUEST_BYTES_MAX).collect());
    match read.await.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(body) => Ok(body.to_bytes()),
        Err(error) if error.is::<http_body_util::LengthLimitError>() => {
            Err(text_error(413, "http: request body too large"))
        }
        Err(_) => Err(text_error(400, "error reading body")),
    }
}

/// The hash of the history up to a revision, for comparison with that of whoever asks.
async fn hash(request: HttpRequest, local: &Local) -> HttpResponse {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Question {
        revision: i64,
    }
    let member = local.member();
    let asked = request.headers().get(CLUSTER_ID).cloned();
    if asked.is_some_and(|id| !id.is_empty() && id.as_bytes() != member.cluster.to_string().as_bytes()) {
        return text_error(412, "cluster ID mismatch");
    }
    let body = match body(request).await {
        Ok(body) => body,
        Err(refusal) => return refusal,
    };
    let Ok(Question { revision }) = serde_json::from_slice(&body) else {
        return text_error(400, "error unmarshalling request");
    };
    let answer = match local.hash_at(revision).await {
        Ok(answer) => answer,
        Err(refused) => return text_error(400, refused.message.trim_start_matches("etcdserver: ")),
    };
    let current = member.view().map_or(0, |view| view.state.store.revision());
    let mut text = format!("{{\"header\":{{\"revision\":{current}}}");
    let numbers = [
        ("hash", i64::from(answer.hash)),
        ("compact_revision", answer.compact_revision),
        ("hash_revision", answer.hash_revision),
    ];
    for (name, number) in numbers.iter().filter(|(_, number)| *number != 0) {
        // Writing into a string does not fail.
        let _ = write!(text, ",\"{name}\":{number}");
    }
    text.push('}');
    signed(member, reply(200, JSON, text))
}

async fn downgrade_is_enabled(local: &Local) -> HttpResponse {
    let response = match local.linearizable_view().await {
        Ok(view) => reply(200, TEXT, view.state.cluster.downgrade_is_enabled().to_string()),
        Err(error) => text_error(500, &format!("failed linearized read: {}", error.message)),
    };
    signed(local.member(), response)
}

async fn promote(id: &str, request: &HttpRequest, local: &Local) -> HttpResponse {
    let member = local.member();
    let Ok(id) = id.parse() else {
        return signed(member, text_error(404, &format!("member {id} not found in cluster")));
    };
    let token = request.headers().get(AUTHORIZATION).and_then(|token| token.to_str().ok());
    let token = token.map(|token| token.strip_prefix("Bearer ").unwrap_or(token).into());
    let request = PeerRequest { route: Route::Promote(MemberId(id)), token, body: Bytes::new() };
    signed(member, encode(serve(local, request).await, JSON))
}

/// A request about a lease, for a client of another member.
async fn lease(route: Route, request: HttpRequest, local: &Local) -> HttpResponse {
    if request.method() != Method::POST {
        return not_allowed("POST");
    }
    match body(request).await {
        Ok(body) => encode(serve(local, PeerRequest { route, token: None, body }).await, PROTOBUF),
        Err(rejection) => rejection,
    }
}

fn encode(response: PeerResponse, content_type: &'static str) -> HttpResponse {
    match response.status {
        200 => reply(200, content_type, response.body),
        status => text_error(status, &String::from_utf8_lossy(&response.body)),
    }
}

const PROTOBUF: &str = "application/protobuf";
