//! Plain HTTP: metrics and health, of the members and of the proxy.

use super::Proxy;
use client::{Error, ServerError, WithoutLeader};
use grpc::{Body, HttpRequest, HttpResponse, text_error};
use http::header::CONTENT_TYPE;
use http::{HeaderValue, StatusCode};
use observe::metrics;
use proto::etcdserverpb as pb;
use std::fmt::Write as _;
use std::io;
use std::rc::Rc;
use std::time::Duration;
use stdx::json::push_string;
use tokio::time::timeout;

const TEXT: &str = "text/plain; version=0.0.4";
/// Bounds of the two questions by which health is known.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
const WATCH_TIMEOUT: Duration = Duration::from_secs(3);

/// Answers a request, with the pages of `--enable-pprof` if `has_profiles`.
pub(super) async fn answer(proxy: Rc<Proxy>, mut request: HttpRequest, has_profiles: bool) -> HttpResponse {
    if let Some(response) = net::normalize_path(&mut request) {
        return response;
    }
    let (path, query) = (request.uri().path(), request.uri().query().unwrap_or_default());
    if has_profiles {
        let command_line: Vec<_> =
            std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
        if let Some(response) = profile::page(path, query, &command_line).await {
            return response.map(Body::from);
        }
    }
    match path {
        "/metrics" => match timeout(WATCH_TIMEOUT, proxy.metrics_of_member()).await {
            Ok(Ok(metrics)) => page(StatusCode::OK, TEXT, metrics),
            _ => text_error(500, "Internal server error"),
        },
        "/proxy/metrics" => page(StatusCode::OK, TEXT, proxy.metrics()),
        "/health" => health(proxy.ask().await),
        "/proxy/health" => health(match proxy.ask().await {
            Ok(()) => proxy.ask_for_watch().await,
            sick => sick,
        }),
        _ => text_error(404, "404 page not found"),
    }
}

fn health(outcome: Result<(), String>) -> HttpResponse {
    let status = if outcome.is_ok() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let mut json = format!("{{\"health\":\"{}\",\"reason\":", outcome.is_ok());
    push_string(&mut json, &outcome.err().unwrap_or_default());
    page(status, "application/json", json + "}")
}

fn page(status: StatusCode, content_type: &'static str, body: String) -> HttpResponse {
    let mut response = http::Response::new(Body::from(body));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

impl Proxy {
    async fn ask(&self) -> Result<(), String> {
        let client = self.client.on_behalf(None, Some(READ_TIMEOUT));
        let key = self.namespace.key(&"a".into());
        match client.range(pb::RangeRequest { key, ..Default::default() }).await {
            // Whoever is refused has been answered all the same.
            Err(error) if !error.is(ServerError::PermissionDenied) => Err(format!("GET ERROR:{error}")),
            _ => Ok(()),
        }
    }

    async fn ask_for_watch(&self) -> Result<(), String> {
        let request = pb::WatchCreateRequest { key: self.namespace.key(&"a".into()), ..Default::default() };
        match timeout(WATCH_TIMEOUT, self.client.watch(request, WithoutLeader::Retry)).await {
            Ok(Ok(_) | Err(Error::WatchCanceled { .. })) => Ok(()),
            _ => Err("WATCH TIMEOUT".to_owned()),
        }
    }

    /// What the proxy counts, with the names that etcd's has.
    fn metrics(&self) -> String {
        let cache = self.cache.borrow();
        let mut text = String::new();
        for (name, kind, help, value) in [
            ("cache_hits_total", "gauge", "Range requests served from the cache.", cache.hits),
            ("cache_keys_total", "gauge", "Responses in the cache.", cache.len() as u64),
            ("cache_misses_total", "gauge", "Range requests that missed the cache.", cache.misses),
            (
                "events_coalescing_total",
                "counter",
                "Events delivered to several clients from one upstream watch.",
                self.watches.events_coalesced(),
            ),
            (
                "watchers_coalescing_total",
                "gauge",
                "Client watchers coalesced into another upstream watch.",
                self.watches.watchers_coalesced() as u64,
            ),
            (
                "catch_up_streams",
                "gauge",
                "Upstream watch streams on which one slow client catches up.",
                self.watches.catching_up() as u64,
            ),
            (
                "memory_used_bytes",
                "gauge",
                "What clients hold of the memory budget.",
                self.budget.used_bytes(),
            ),
        ] {
            let name = format!("etcd_grpc_proxy_{name}");
            let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}");
        }
        self.scrapes.set(self.scrapes.get() + 1);
        let mut page = metrics::Page::default();
        grpc::write_metrics(&mut page, &self.methods.borrow());
        metrics::write_process(&mut page, self.scrapes.get());
        text + &page.into_text()
    }

    async fn metrics_of_member(&self) -> io::Result<String> {
        let endpoints = self.client.endpoints();
        let endpoint = endpoints.first().map(|endpoint| &**endpoint).unwrap_or_default();
        let endpoint = client::Endpoint::parse(endpoint).map_err(io::Error::other)?;
        // Go's proxy fetches them directly, whatever HTTP_PROXY says.
        endpoint.metrics(self.settings.tls.as_deref(), &dial::Proxies::default()).await
    }
}
