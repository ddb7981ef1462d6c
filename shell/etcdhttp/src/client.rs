//! The listeners for clients and for metrics.

use crate::health::{Checkup, health};
use crate::reply::{not_get, reply, version};
use crate::site::Site;
use crate::vars::vars;
use crate::{dashboard, prometheus, v2http};
use grpc::HttpConnection;
use http::Method;
use net::{HttpRequest, HttpResponse, normalize_path, text_error};
use observe::events::Cause;
use server::v3rpc::{Local, audited};
use std::rc::Rc;
use std::sync::Arc;
use stdx::gostd::Query;

/// Answers a request on a client listener, which came by `connection`.
pub(crate) async fn handle(
    request: HttpRequest,
    connection: Rc<HttpConnection>,
    local: Rc<Local>,
    site: Arc<Site>,
) -> HttpResponse {
    let (via, peer) =
        (if v2http::serves(request.uri().path()) { "v2" } else { "http" }, connection.peer.clone());
    let (uri, routing) = (request.uri().clone(), site.clone());
    let routed = |request| route(request, connection, local.clone(), routing);
    let response = audited::http(&local, (via, &peer), request, routed).await;
    if !response.status().is_success()
        && let Some(cause) = rejection_cause(uri.path(), &response, &site)
    {
        // The rest of a path of the v2 API is a key.
        let api = Vec::from_iter(uri.path().splitn(4, '/').take(3)).join("/");
        net::count_http_rejection(cause, &peer, &api, &response);
    }
    response
}

/// Under which cause an error `response` is counted. `None` if it is the result of a request, or is counted as that of an RPC.
fn rejection_cause(path: &str, response: &HttpResponse, site: &Site) -> Option<Cause> {
    let is_json =
        response.headers().get(http::header::CONTENT_TYPE).is_some_and(|it| it == crate::reply::JSON);
    // `etcdutl cert rotate` asks every port for its members.
    let is_probe = ["/health", "/favicon.ico", "/members"].contains(&path)
        || Checkup::of_path(path).is_some()
        || dashboard::serves(path);
    match response.status().as_u16() {
        _ if is_probe => Some(Cause::Probe),
        _ if site.settings.pages.find(path).is_some() => None,
        status
            if site.settings.has_gateway
                && gateway::serves(path)
                && (is_json || matches!(status, 404 | 405)) =>
        {
            None
        }
        401 => Some(Cause::Permission),
        503 => Some(Cause::Unavailable),
        _ if is_json => None,
        _ => Some(Cause::Http),
    }
}

/// Makes `handle` the HTTP handler of `services`. Its future is compiled here, and not again in the caller's crate.
pub fn serve(services: &mut grpc::Services, local: Rc<Local>, site: Arc<Site>) {
    services.http(move |request, connection| handle(request, connection, local.clone(), site.clone()));
}

async fn route(
    mut request: HttpRequest,
    connection: Rc<HttpConnection>,
    local: Rc<Local>,
    site: Arc<Site>,
) -> HttpResponse {
    let settings = &site.settings;
    if let Some(refusal) = settings.hosts.refuse(request.uri(), request.headers(), &connection.peer) {
        return refusal;
    }
    let unclean = normalize_path(&mut request);
    // Before CORS: no other origin may read it, whatever `--cors` allows.
    if site.has_dashboard && unclean.is_none() && dashboard::serves(request.uri().path()) {
        return Box::pin(dashboard::handle(&request, &connection, &local, &site.dashboard_sessions)).await;
    }
    // The pages of a program that embeds the member are not etcd's API.
    if settings.pages.find(request.uri().path()).is_none()
        && let Some(rejection) = settings.cors.rejection(request.headers())
    {
        return rejection;
    }
    let headers = request.headers().clone();
    let path = request.uri().path();
    if settings.has_gateway && path.starts_with("/v3/") && is_named(&connection, &local) {
        audited::note(|record| record.responded(400, true));
        return text_error(400, NAMED_AT_GATEWAY);
    }
    let mut response = if request.method() == Method::OPTIONS {
        HttpResponse::default()
    } else if let Some(response) = unclean {
        response
    } else if let Some(page) = settings.pages.find(path) {
        page(request).await
    } else if settings.has_gateway && gateway::serves(path) {
        audited::note(service::audit::Record::discard);
        let cluster_version = local.member().view().and_then(|view| view.state.cluster.version());
        gateway::handle(request, connection, cluster_version).await
    } else if site.v2.is_some() && v2http::serves(path) && local.member().is_suspended() {
        text_error(503, crate::health::SUSPENDED)
    } else if site.v2.is_some() && v2http::serves(path) && local.member().is_standby() {
        text_error(503, "this member is a standby, and serves the v2 API only after its promotion")
    } else if let Some(api) = site.v2.as_ref().filter(|_| v2http::serves(path)) {
        let (method, began) = (prometheus::v2::KeyRequests::method_of(&request), std::time::Instant::now());
        let response =
            Box::pin(crate::v2::handle(request, &connection, api, site.v2v3_prefix.as_ref(), &local)).await;
        if let Some(method) = method {
            site.v2_requests
                .lock()
                .entry(method)
                .or_default()
                .count(response.status().as_u16(), began.elapsed());
        }
        response
    } else {
        answer(&request, &local, &site).await
    };
    settings.cors.allow(&headers, &mut response);
    response
}

/// Whether the connection's certificate names a user. A call by the gateway cannot be that user's: who expects it is told
/// so, as in etcd.
fn is_named(connection: &HttpConnection, local: &Local) -> bool {
    let name = connection.peer.common_name.as_ref().is_some_and(|name| !name.is_empty());
    let has_users = || local.view().is_ok_and(|view| view.state.auth.is_enabled());
    name && local.member().logins.are_by_certificate() && has_users()
}

/// Go etcd's text comes first, because APISIX looks for it.
const NAMED_AT_GATEWAY: &str = "CommonName of client sending a request against gateway will be ignored and not used as \
    expected; use a certificate without a CN, as from `etcdutl cert issue --dir DIR --user NAME --no-cn`, and log in with a password";

async fn answer(request: &HttpRequest, local: &Local, site: &Site) -> HttpResponse {
    let member = local.member();
    let (path, settings) = (request.uri().path(), &site.settings);
    let query = request.uri().query().unwrap_or_default();
    if settings.has_profiles
        && let Some(response) = profile::page(path, query, &settings.command_line).await
    {
        return response.map(net::Body::from);
    }
    match path {
        "/debug/requests" | "/debug/events" if settings.has_traces => traces(path),
        "/version" => not_get(request).unwrap_or_else(|| version(member.view().as_deref())),
        "/debug/vars" => not_get(request).unwrap_or_else(|| vars(member, &settings.command_line)),
        _ => monitoring(request, local, site).await,
    }
}

/// Answers a request on a listener for metrics and health alone (`--listen-metrics-urls`).
pub async fn handle_monitoring(mut request: HttpRequest, local: Rc<Local>, site: Arc<Site>) -> HttpResponse {
    if let Some(response) = normalize_path(&mut request) {
        return response;
    }
    monitoring(&request, &local, &site).await
}

/// What is served on both.
async fn monitoring(request: &HttpRequest, local: &Local, site: &Site) -> HttpResponse {
    let (path, query) = (request.uri().path(), Query::new(request.uri().query().unwrap_or_default()));
    if path == "/metrics" {
        return prometheus::respond(request.headers(), local.member(), site);
    }
    let checkup = Checkup::of_path(path);
    if checkup.is_none() && path != "/health" {
        return text_error(404, "404 page not found");
    }
    if let Some(refusal) = not_get(request) {
        return refusal;
    }
    match checkup {
        Some(checkup) => checkup.run(&query, local, site).await,
        None => health(&query, local, site).await,
    }
}

/// `/debug/requests` and `/debug/events`, where Go programs list traces of calls; there are none.
fn traces(path: &str) -> HttpResponse {
    let text = "No traces are kept. Slow RPCs are in the server log; /metrics counts all RPCs.";
    reply(
        200,
        "text/html; charset=utf-8",
        format!("<html>\n<head><title>{path}</title></head>\n<body>{text}</body>\n</html>\n"),
    )
}
