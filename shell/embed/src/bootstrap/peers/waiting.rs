//! A member that waits for its peers before it boots: it polls them, and tells them and its probes that it has no data.

use crate::configure::descriptors;
use crate::running::listeners::{bind, http_only};
use crate::{Options, StartError};
use futures_util::future::join_all;
use grpc::{HttpRequest, HttpResponse, Listener, NetPool, Services, SocketOptions, text_error};
use membership::bootstrap::{Peer, Status, Waiting};
use net::SocketFile;
use parking_lot::Mutex;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::{Builder, LocalOptions};

/// An unchanged reason is logged this often.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Polls the status of `members`, which are names with peer URLs. Also returns the errors of those that did not respond.
pub(crate) fn poll(
    options: &Options,
    members: &[(String, Vec<String>)],
    timeout: Duration,
) -> Result<(Vec<Peer>, Vec<String>), StartError> {
    let runtime = Builder::new_current_thread().enable_all().build_local(LocalOptions::default())?;
    Ok(runtime.block_on(async {
        let client = &rafthttp::Client::new(options.limits.dialing.clone());
        let ask = async |url: &String| {
            // Pods take over each other's addresses.
            let is_pod = options.stateful_set.is_some();
            let status =
                async { if is_pod { client.confirmed_status(url).await } else { client.status(url).await } };
            tokio::time::timeout(timeout, status).await.unwrap_or(Err(rafthttp::Error::Timeout))
        };
        let responses = join_all(members.iter().map(|(_, urls)| join_all(urls.iter().map(&ask)))).await;
        let (mut peers, mut failures) = (Vec::new(), Vec::new());
        for ((name, urls), responses) in members.iter().zip(responses) {
            let status = responses.iter().flatten().next().cloned();
            if let (None, Some(Err(error))) = (&status, responses.first()) {
                failures.push(format!("{name}: {error}"));
            }
            peers.push(Peer::new(name, urls, status.unwrap_or(Status::Silent)));
        }
        (peers, failures)
    }))
}

struct State {
    /// The peer URLs that the flags give this member.
    urls: Vec<String>,
    waiting: Waiting,
    reason: String,
}

/// Responds on the peer and metrics ports while the member waits. Dropping it frees the ports.
pub(crate) struct WaitingServer {
    state: Arc<Mutex<State>>,
    logged: Option<Instant>,
    pool: NetPool,
    socket_files: Vec<SocketFile>,
}

impl WaitingServer {
    pub fn start(options: &Options, waiting: Waiting) -> Result<Self, StartError> {
        let budget = descriptors::Budget::new(os::process::fd_limit());
        let socket = SocketOptions { reuse_port: options.reuse_port };
        let peers = bind(&options.peer_addresses, options.security.peers.as_ref(), &budget.peers, socket)?;
        let tls = options.security.clients.as_ref().map(|tls| Arc::new(tls.for_metrics()));
        let monitoring = bind(&options.monitoring_addresses, tls.as_ref(), &budget.metrics, socket)?;
        let listed = options.listed.iter().filter(|(name, _)| *name == options.boot.name);
        let urls = listed.flat_map(|(_, urls)| urls).chain(&options.advertise_peer_urls).cloned().collect();
        let server = Self {
            state: Arc::new(Mutex::new(State { urls, waiting, reason: "polling the other members".into() })),
            logged: None,
            pool: NetPool::start(NonZeroUsize::MIN, "waiting")?,
            socket_files: peers.iter().chain(&monitoring).filter_map(Listener::socket_file).collect(),
        };
        server.serve(peers, respond_to_peer)?;
        server.serve(monitoring, respond_to_probe)?;
        Ok(server)
    }

    /// Serves only the metrics ports, for a member that has data. A response on the peer port would tell the peers that it has none.
    pub fn for_probes(options: &Options) -> Result<Self, StartError> {
        let mut options = options.clone();
        options.peer_addresses.clear();
        Self::start(&options, Waiting::ToRejoin)
    }

    fn serve(
        &self,
        listeners: Vec<Listener>,
        respond: fn(&State, &HttpRequest) -> HttpResponse,
    ) -> Result<(), StartError> {
        let state = self.state.clone();
        self.pool.serve(listeners, http_only(), move |_| {
            let (state, mut services) = (state.clone(), Services::new());
            services.http(move |request, _| std::future::ready(respond(&state.lock(), &request)));
            services
        })?;
        Ok(())
    }

    /// Sets the state that is reported to peers.
    pub fn set_waiting(&self, waiting: Waiting) {
        self.state.lock().waiting = waiting;
    }

    /// Sets the reason that is reported to health probes. Returns whether the caller should log it now.
    pub fn set_reason(&mut self, reason: &str) -> bool {
        let is_new = std::mem::replace(&mut self.state.lock().reason, reason.to_owned()) != reason;
        let is_due = is_new || self.logged.is_none_or(|logged| logged.elapsed() >= LOG_INTERVAL);
        if is_due {
            self.logged = Some(Instant::now());
        }
        is_due
    }
}

impl Drop for WaitingServer {
    fn drop(&mut self) {
        self.pool.stop();
        self.socket_files.iter().for_each(SocketFile::remove);
    }
}

fn respond_to_peer(state: &State, request: &HttpRequest) -> HttpResponse {
    // The caller would conclude that the member it has dialled is empty.
    let is_another = |url: &str| !state.urls.iter().any(|own| own == url);
    if let Some(rejection) = rafthttp::reject_misdirected(request.headers(), None, is_another) {
        return rejection;
    }
    let mut response = text_error(503, "this member has no data yet");
    rafthttp::confirm_addressee(request.headers(), &mut response);
    response.headers_mut().insert(rafthttp::WAITING, http::HeaderValue::from_static(state.waiting.name()));
    response
}

fn respond_to_probe(state: &State, request: &HttpRequest) -> HttpResponse {
    // Only peers need to tell these two apart.
    let waiting = if state.waiting == Waiting::ToFound { Waiting::ToBootstrap } else { state.waiting };
    match request.uri().path() {
        "/livez" => text_error(200, "ok"),
        "/metrics" => text_error(
            200,
            &format!(
                "# TYPE etcd_server_has_leader gauge\netcd_server_has_leader 0\n\
                 # HELP oxetcd_member_waiting 1 while the member has no data and waits for its peers.\n\
                 # TYPE oxetcd_member_waiting gauge\noxetcd_member_waiting{{to=\"{}\"}} 1",
                waiting.name()
            ),
        ),
        _ => text_error(503, &state.reason),
    }
}
