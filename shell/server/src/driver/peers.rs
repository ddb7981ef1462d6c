//! The peer transport and the peer port, on the Raft thread.

use crate::shared::{LocalMember, ToNode};
use crate::v3rpc::Local;
use grpc::{HttpConnection, HttpRequest, HttpResponse, Listener, LocalFuture, NetPool, Server, Services};
use node::{Input, View};
use os::unwind;
use rafthttp::{PeerReleases, Settings, Transport, lowest_release};
use std::cell::RefCell;
use std::num::NonZeroUsize;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use types::{MemberId, Version};

/// How often a leader polls its peers' versions, as in etcd.
const RELEASES_PAUSE: Duration = Duration::from_secs(4);
/// How often every member polls them until the cluster version is decided.
const UNSETTLED_PAUSE: Duration = Duration::from_millis(200);
/// How often the polling task checks whether this member has become the leader.
const LOOK_PAUSE: Duration = Duration::from_millis(250);

thread_local! {
    static PODS: RefCell<Option<membership::stateful_set::Pods>> = const { RefCell::new(None) };
    static TRANSPORT: RefCell<Option<Rc<Transport>>> = const { RefCell::new(None) };
    static RELEASES: RefCell<PeerReleases> = RefCell::default();
    /// `--hold-cluster-version`, for the leader to respect.
    static HOLD: RefCell<Option<http::HeaderValue>> = const { RefCell::new(None) };
}

/// The transport; only on the Raft thread.
pub(crate) fn transport() -> Rc<Transport> {
    TRANSPORT.with_borrow(Clone::clone).expect("it is there before anything is served")
}

/// Passes the releases that peers have reported to `node`. Call it only on the Raft thread.
pub(crate) fn tell_releases(node: &mut node::Node) {
    RELEASES.with_borrow(|releases| node.set_peer_releases(releases.as_slice()));
}

/// What the peer transport is started with.
pub struct PeerSettings {
    pub transport: Settings,
    /// `--hold-cluster-version`.
    pub hold: Option<Version>,
    pub snapshot_bytes_per_second: u64,
    pub index_file: Option<bolt::IndexPolicy>,
    pub pods: Option<membership::stateful_set::Pods>,
}

/// Responds to the requests on the peer port that are not Raft's.
pub(crate) type PeerApi = fn(HttpRequest, Rc<HttpConnection>, Rc<Local>) -> LocalFuture<HttpResponse>;

/// The Raft thread, with the peer transport.
pub struct Peers {
    pub pool: NetPool,
}

impl Peers {
    /// Starts the thread.
    pub fn start(settings: PeerSettings, member: Arc<LocalMember>) -> Result<Self, grpc::Error> {
        let pool = NetPool::start(NonZeroUsize::MIN, "raft")?;
        let PeerSettings { transport, hold, snapshot_bytes_per_second, index_file, pods } = settings;
        let hold = hold.and_then(|version| version.to_string().try_into().ok());
        pool.run_on(0, move || {
            PODS.set(pods);
            HOLD.set(hold);
            let queue = member.clone();
            let deliver = move |input, permit| queue.proposer.push(ToNode::Input(input, permit));
            let transport = Transport::new(transport, Box::new(deliver));
            transport.limit_snapshots(snapshot_bytes_per_second);
            transport.index_snapshots(index_file);
            unwind::spawn_local(transport.expire_transfers());
            TRANSPORT.set(Some(transport.clone()));
            unwind::spawn_local(crate::v3rpc::usage::sample_vitals(member.clone()));
            unwind::spawn_local(watch_releases(transport, member));
        });
        Ok(Self { pool })
    }

    /// Serves peer requests on `listeners`; `local` is the thread's access to the member.
    pub fn serve(
        &self,
        listeners: Vec<Listener>,
        limits: grpc::Limits,
        local: fn() -> Rc<Local>,
        peer_api: PeerApi,
    ) -> Result<Server, grpc::Error> {
        self.pool.serve(listeners, limits, move |_| {
            let mut services = Services::new();
            services.http(move |request, connection| answer(request, connection, local(), peer_api));
            services
        })
    }
}

async fn answer(
    mut request: HttpRequest,
    connection: Rc<HttpConnection>,
    local: Rc<Local>,
    peer_api: PeerApi,
) -> HttpResponse {
    if let Some(response) = net::normalize_path(&mut request)
        .or_else(|| PODS.with_borrow(|pods| transport().reject_misdirected(&request, pods.as_ref())))
    {
        transport().limit_writes(&connection);
        response
    } else if rafthttp::serves(request.uri().path()) {
        let news = RELEASES.with_borrow_mut(|releases| releases.record(&transport(), request.headers()));
        if let Some((peer, membership::PeerRelease::Etcd(release))) = news
            && let Some(warning) = node::preflight::peer_warning(release)
        {
            tracing::warn!(
                "remote-member-id" = %peer,
                "remote-member-version" = %release,
                detail = warning.text,
                "a peer runs an etcd release that may apply some requests differently"
            );
        }
        let response = transport().answer(request, &connection).await;
        net::count_http_rejection(observe::events::Cause::Peer, &connection.peer, "/raft", &response);
        response
    } else {
        transport().limit_writes(&connection);
        let hold = HOLD.with_borrow(Clone::clone).filter(|_| request.uri().path() == "/version");
        let mut response = peer_api(request, connection, local).await;
        response.headers_mut().extend(hold.map(|hold| (rafthttp::HOLD, hold)));
        response
    }
}

/// Polls the peers' versions until the cluster version is decided, and after that while this member leads.
async fn watch_releases(transport: Rc<Transport>, member: Arc<LocalMember>) {
    let mut asked_at: Option<tokio::time::Instant> = None;
    let mut is_settled = false;
    loop {
        tokio::time::sleep(if is_settled { LOOK_PAUSE } else { UNSETTLED_PAUSE / 10 }).await;
        let Some(view) = member.view() else { continue };
        is_settled = view.state.cluster.version().is_some_and(|version| version > Version::new(3, 0, 0));
        let leads = view.leader == Some(member.id);
        let pause = if is_settled { RELEASES_PAUSE } else { UNSETTLED_PAUSE };
        let others = others(&view, member.id);
        if others.is_empty() || (is_settled && !leads) {
            asked_at = None;
            continue;
        }
        if asked_at.is_some_and(|at| at.elapsed() < pause) {
            continue;
        }
        drop(view);
        let urls = others.iter().map(|(_, urls)| urls.clone()).collect();
        let failed = |position: usize, error: &rafthttp::Error| {
            // Until the cluster has a version, peers are expected to be missing and are polled often.
            if is_settled {
                let (id, urls) = &others[position];
                let address = urls.last().map(|url| format!("{url}/version"));
                tracing::warn!(address, "remote-member-id" = %id, %error, "failed to reach the peer URL");
                tracing::warn!("remote-member-id" = %id, %error, "failed to get version");
            }
        };
        let (lowest, is_complete) = lowest_release(transport.client(), urls, failed).await;
        // If no peer responded, use the versions that peers have sent with their own requests.
        let lowest = lowest.or_else(|| transport.lowest_caller());
        if let Some(lowest) = lowest {
            member.proposer.push(Input::Releases { lowest, is_complete });
        }
        asked_at = Some(tokio::time::Instant::now());
    }
}

/// The peer URLs of each other member.
fn others(view: &View, own: MemberId) -> Vec<(MemberId, Vec<String>)> {
    let others = view.state.cluster.members().filter(|member| member.id != own);
    others.map(|member| (member.id, member.peer_urls.clone())).collect()
}
