//! The v2 proxy of etcd 3.5 (`--proxy`): an HTTP reverse proxy that follows a cluster's membership.
//!
//! A [`Proxy`] lives on one network thread.

mod cluster_file;
mod forward;
mod refresh;
mod stats;

pub use cluster_file::ClusterFile;

use admission::{Account, ClientRules, Clients, MemoryBudget, Origin};
use config::v2edge::Endpoints;
use http::header::{ALLOW, CONTENT_TYPE};
use http::{HeaderValue, Method, StatusCode};
use net::client::Client;
use net::{HttpConnection, HttpRequest, HttpResponse};
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

/// What a proxy is started with.
#[derive(Clone)]
pub struct Settings {
    /// `--proxy=readonly`.
    pub is_read_only: bool,
    /// `--proxy-failure-wait`.
    pub failure_wait: Duration,
    /// `--proxy-refresh-interval`.
    pub refresh_interval: Duration,
    /// For forwarded requests.
    pub to_clients: net::client::Options,
    /// For the member list.
    pub to_peers: net::client::Options,
    /// `--cors`.
    pub cors: net::Cors,
    /// Where the peer URLs are saved.
    pub file: ClusterFile,
    /// The peers to ask first.
    pub peer_urls: Vec<String>,
}

/// A running proxy.
pub struct Proxy {
    settings: Settings,
    client: Rc<Client>,
    /// The memory budget for request bodies and for the socket buffers of clients.
    clients: Clients,
    endpoints: RefCell<Endpoints>,
    stats: RefCell<stats::Stats>,
}

impl Proxy {
    /// Tries once to fetch the member list, and keeps refreshing it on this thread.
    pub async fn start(settings: Settings) -> Rc<Self> {
        let client = Client::new(settings.to_clients.clone());
        let budget_bytes = MemoryBudget::default_bytes(os::memory::limit_bytes());
        let clients = Clients::new(Some(budget_bytes), ClientRules::default(), None);
        let proxy = Rc::new(Self {
            settings,
            client,
            clients,
            endpoints: RefCell::default(),
            stats: RefCell::default(),
        });
        refresh::start(proxy.clone()).await;
        proxy
    }

    /// The share of the memory budget that belongs to the address of `peer`.
    pub fn account(&self, peer: &net::Peer) -> Rc<Account> {
        // Only rate limits need the time.
        self.clients.open(Origin { address: peer.address, ..Origin::default() }, stdx::Instant::ZERO)
    }

    /// Responds to a client's request.
    pub async fn handle(&self, mut request: HttpRequest, connection: &HttpConnection) -> HttpResponse {
        const CONFIG: &str = "/v2/config/local/proxy";
        if let Some(response) = net::normalize_path(&mut request) {
            return response;
        }
        if let Some(rejection) = self.settings.cors.rejection(request.headers()) {
            return rejection;
        }
        let headers = request.headers().clone();
        // The page is this proxy's client, not the member's.
        request.headers_mut().remove(http::header::ORIGIN);
        let mut response = match (request.method(), request.uri().path()) {
            (_, "/metrics") => {
                reply(StatusCode::OK, "text/plain; version=0.0.4; charset=utf-8", self.stats.borrow().page())
            }
            (method, _) if self.settings.is_read_only && method != Method::GET => {
                let mut response = HttpResponse::default();
                *response.status_mut() = StatusCode::NOT_IMPLEMENTED;
                response
            }
            (&Method::OPTIONS, _) => HttpResponse::default(),
            (&Method::GET, CONFIG) => {
                let config = serde_json::json!({ "endpoints": self.endpoints.borrow().available(now()) });
                reply(StatusCode::OK, "text/plain; charset=utf-8", format!("{config}\n"))
            }
            (_, CONFIG) => {
                let mut response = net::text_error(405, "Method Not Allowed");
                response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET"));
                response
            }
            _ => self.forward(request, connection).await.unwrap_or_else(|(status, message)| {
                tracing::info!("{message}");
                let body = serde_json::json!({ "message": format!("httpproxy: {message}") });
                reply(status, "application/json", body.to_string())
            }),
        };
        self.settings.cors.allow(&headers, &mut response);
        response
    }
}

fn reply(status: StatusCode, content_type: &'static str, body: String) -> HttpResponse {
    let mut response = HttpResponse::new(body.into());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

fn now() -> Duration {
    Duration::from_nanos(os::clock::monotonic().as_nanos())
}
