//! `/dashboard`: a read-only page of the usage report (`--enable-dashboard`).
//!
//! The page's files are public and hold no data. Its script gets `trends` and polls `report`, with a name from `session` if
//! auth is enabled. Scripts get a token from `token`. The login form polls `leader`, which is public.

mod sessions;

pub(crate) use sessions::Sessions;

use crate::reply::{JSON, not_allowed, reply};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use grpc::{Code, HttpConnection, Peer, Status};
use http::header::{AUTHORIZATION, LOCATION, WWW_AUTHENTICATE};
use http::{HeaderMap, HeaderValue, Method};
use net::{HttpRequest, HttpResponse, text_error};
use percent_encoding::percent_decode_str;
use prost::Message;
use proto::etcdserverpb::{AuthenticateRequest, AuthenticateResponse};
use serde::Serialize;
use serde_json::json;
use server::v3rpc;
use server::v3rpc::Local;
use service::{Authenticator as _, Credentials};
use std::rc::Rc;
use types::ServerError;

/// Whether requests for `path` are for [`handle`].
pub(crate) fn serves(path: &str) -> bool {
    path.strip_prefix(ROOT).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

pub(crate) async fn handle(
    request: &HttpRequest,
    connection: &HttpConnection,
    local: &Rc<Local>,
    sessions: &Sessions,
) -> HttpResponse {
    let headers = request.headers();
    let shown = credentials(headers, &connection.peer, local.member().logins.are_by_certificate());
    let name = if let Credentials::Token(name) = &shown { &**name } else { "" };
    let caller =
        || sessions.token(name).map_or_else(|| shown.clone(), |token| Credentials::Token(token.into()));
    let mut response = match request.uri().path().strip_prefix(ROOT).unwrap_or_default() {
        "/session" if request.method() == Method::DELETE => {
            sessions.end(name);
            json_reply(Ok(json!({})))
        }
        _ if ![Method::GET, Method::HEAD].contains(request.method()) => not_allowed("GET, HEAD"),
        "/report" => json_reply(v3rpc::usage::usage_report(local, caller()).await),
        "/trends" => json_reply(v3rpc::usage::cluster_trends(local, caller()).await),
        "/leader" => json_reply(Ok(json!({ "has_leader": v3rpc::usage::has_leader(local.member()) }))),
        "/token" => json_reply(log_in(headers, connection).await.map(|token| json!({ "token": token }))),
        "/session" => json_reply(log_in(headers, connection).await.and_then(|token| {
            let name = local.new_token_prefix().map_err(|error| internal(error.message))?;
            sessions.begin(name.clone(), token);
            Ok(json!({ "token": name }))
        })),
        // The page's links are relative, so that it works below a reverse proxy's prefix.
        "/" => {
            let mut response = text_error(308, "the dashboard is at /dashboard");
            response.headers_mut().insert(LOCATION, HeaderValue::from_static("../dashboard"));
            response
        }
        path => match FILES.iter().find(|(name, ..)| *name == path) {
            Some((_, content_type, content)) => reply(200, content_type, *content),
            None => text_error(404, "404 page not found"),
        },
    };
    for (name, value) in SECURITY_HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

/// By the rules of gRPC: a token comes before the certificate, and the certificate of a gateway names no user.
fn credentials(headers: &HeaderMap, peer: &Peer, is_by_certificate: bool) -> Credentials {
    match (headers.get("token").or_else(|| headers.get(AUTHORIZATION)), &peer.common_name) {
        (Some(value), _) => {
            let text = String::from_utf8_lossy(value.as_bytes());
            Credentials::Token(text.strip_prefix("Bearer ").unwrap_or(&text).into())
        }
        (None, Some(name)) if is_by_certificate && !headers.contains_key("grpcgateway-accept") => {
            Credentials::Certificate(name.as_str().into())
        }
        (None, _) => Credentials::None,
    }
}

/// Calls the Authenticate RPC as the gateway would, so that its limits and log lines apply.
async fn log_in(headers: &HeaderMap, connection: &HttpConnection) -> Result<String, Status> {
    let request = basic_credentials(headers).ok_or_else(|| {
        Status::new(Code::Unauthenticated, "send the user and password as HTTP Basic credentials")
    })?;
    v3rpc::audited::note(service::audit::Record::discard);
    // A login that nobody waits for must not keep its place in the queue for bcrypt.
    connection.end_with_client();
    // Only a leader can confirm that the password is current. Without one, fail with that cause and not with a timeout.
    let mut metadata = HeaderMap::new();
    metadata.insert("hasleader", HeaderValue::from_static("true"));
    let (requests, mut responses) = connection.call("/etcdserverpb.Auth/Authenticate", metadata).await?;
    requests.send_only(&request.encode_to_vec())?;
    responses.head().await?;
    let length = responses.message().await?.ok_or_else(|| internal("the RPC ended without a response"))?;
    let mut message = Vec::new();
    while message.len() < length {
        message.extend(responses.bytes().await?);
    }
    responses.message().await?;
    Ok(AuthenticateResponse::decode(&*message).map_err(internal)?.token)
}

/// The user name is percent-encoded, because etcd's may contain a colon.
fn basic_credentials(headers: &HeaderMap) -> Option<AuthenticateRequest> {
    let encoded = headers.get(AUTHORIZATION)?.as_bytes().strip_prefix(b"Basic ")?;
    let text = String::from_utf8(STANDARD.decode(encoded).ok()?).ok()?;
    let (name, password) = text.split_once(':')?;
    Some(AuthenticateRequest {
        name: percent_decode_str(name).decode_utf8().ok()?.into(),
        password: password.into(),
    })
}

fn json_reply(outcome: Result<impl Serialize, Status>) -> HttpResponse {
    let status = match outcome.and_then(|body| serde_json::to_vec(&body).map_err(internal)) {
        Ok(body) => return reply(200, JSON, body),
        Err(status) => status,
    };
    let mut response = reply(http_status(&status), JSON, json!({ "error": status.message }).to_string());
    if response.status() == 401 {
        // Not `Basic`, for which a browser would show its own dialog and keep the password.
        response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    response
}

/// The page asks for a login on 401 and 403. etcd's gRPC codes do not tell those cases from others.
fn http_status(status: &Status) -> u16 {
    let error = ServerError::parse(&status.message);
    let is = |errors: &[ServerError]| error.is_some_and(|error| errors.contains(&error));
    match status.code {
        _ if is(&[
            ServerError::EmptyUser,
            ServerError::OldAuthRevision,
            ServerError::AuthenticationFailed,
            ServerError::PasswordNotWanted,
        ]) =>
        {
            401
        }
        _ if is(&[ServerError::UserNotFound]) => 403,
        Code::Unauthenticated => 401,
        Code::PermissionDenied => 403,
        Code::InvalidArgument | Code::FailedPrecondition => 400,
        Code::ResourceExhausted => 429,
        Code::Unavailable | Code::DeadlineExceeded => 503,
        _ => 500,
    }
}

fn internal(cause: impl ToString) -> Status {
    Status::new(Code::Internal, cause.to_string())
}

const ROOT: &str = "/dashboard";
const SCRIPT: &str = "text/javascript; charset=utf-8";

/// Path below [`ROOT`], content type, content.
const FILES: [(&str, &str, &str); 11] = [
    ("", "text/html; charset=utf-8", include_str!("../dashboard/index.html")),
    ("/style.css", "text/css; charset=utf-8", include_str!("../dashboard/style.css")),
    ("/icon.svg", "image/svg+xml", include_str!("../dashboard/icon.svg")),
    ("/main.js", SCRIPT, include_str!("../dashboard/main.js")),
    ("/api.js", SCRIPT, include_str!("../dashboard/api.js")),
    ("/dom.js", SCRIPT, include_str!("../dashboard/dom.js")),
    ("/format.js", SCRIPT, include_str!("../dashboard/format.js")),
    ("/history.js", SCRIPT, include_str!("../dashboard/history.js")),
    ("/health.js", SCRIPT, include_str!("../dashboard/health.js")),
    ("/plots.js", SCRIPT, include_str!("../dashboard/plots.js")),
    ("/tables.js", SCRIPT, include_str!("../dashboard/tables.js")),
];

const SECURITY_HEADERS: [(&str, &str); 7] = [
    // Trusted Types without a policy make every assignment of markup throw.
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
         form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
    ),
    ("cache-control", "no-store"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "no-referrer"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
];

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        pairs
            .iter()
            .map(|(name, value)| (http::HeaderName::from_static(name), value.parse().unwrap()))
            .collect()
    }

    #[test]
    fn a_certificate_names_the_user_only_where_grpc_would_take_it() {
        let peer = Peer { common_name: Some("root".to_owned()), ..Peer::default() };
        let of = |pairs, is_by_certificate| {
            format!("{:?}", credentials(&headers(pairs), &peer, is_by_certificate))
        };
        assert_eq!(of(&[], true), "Certificate(\"root\")");
        assert_eq!(of(&[], false), "None");
        assert_eq!(of(&[("grpcgateway-accept", "*/*")], true), "None");
        assert_eq!(of(&[("authorization", "Bearer t.1")], true), "Token(\"t.1\")");
        assert_eq!(of(&[("token", "t.1")], false), "Token(\"t.1\")");
    }

    #[test]
    fn basic_credentials_carry_any_name_and_password() {
        let of = |text: &[u8]| {
            let request = basic_credentials(&headers(&[(
                "authorization",
                &format!("Basic {}", STANDARD.encode(text)),
            )]))?;
            Some([request.name, request.password])
        };
        assert_eq!(of("a%3Ab:ü:%41".as_bytes()).unwrap(), ["a:b", "ü:%41"]);
        assert_eq!([of(b"root"), of(b"root:\xff"), of(b"%ff:x")], [None, None, None]);
        assert_eq!(basic_credentials(&headers(&[("authorization", "Basic !")])), None);
    }
}
