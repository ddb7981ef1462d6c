//! Runs the `etcd` program as a v2 proxy instead of a member.

use crate::bootstrap::founders::srv_discovery;
use crate::configure::security::ProxySecurity;
use crate::configure::{descriptors, from_config};
use crate::running::listeners::{bind, http_only};
use config::Config;
use etcdhttp::v2proxy::{ClusterFile, Proxy, Settings};
use grpc::{NetPool, Services};
use os::unwind::Scope;
use std::cell::RefCell;
use std::convert::Infallible;
use std::num::NonZeroUsize;
use std::rc::Rc;
use std::sync::mpsc::channel;
use std::time::Duration;

thread_local! {
    static PROXY: RefCell<Option<Rc<Proxy>>> = const { RefCell::new(None) };
}

/// Whether to start as a proxy. The data directory takes precedence over `--proxy`.
pub(crate) fn is_selected(config: &Config) -> bool {
    let has = |name| config.data_path().join(name).is_dir();
    !has("member") && (has("proxy") || config.settings.text("proxy") != "off")
}

/// Whether a member becomes a proxy if the cluster at its discovery URL is full.
pub(crate) fn is_fallback(config: &Config) -> bool {
    config.settings.text("discovery-fallback") == "proxy"
}

/// Serves until a signal ends the process; returns only why it failed.
pub(crate) fn run(config: &Config) -> String {
    let Err(error) = Scope::default().catch(|| serve(config)).flatten();
    error
}

fn serve(config: &Config) -> Result<Infallible, String> {
    tracing::info!("v2 API proxy starting");
    if !config.settings.text("audit-log").is_empty() {
        tracing::warn!("--audit-log has no effect on a v2 proxy; set it on the members");
    }
    let file = ClusterFile::open(&config.data_path())?;
    let security = ProxySecurity::new(config)?;
    let milliseconds = |flag| Duration::from_millis(config.settings.uint(flag));
    let client = |tls| net::client::Options {
        tls,
        proxies: None,
        dial_timeout: milliseconds("proxy-dial-timeout"),
        read_timeout: milliseconds("proxy-read-timeout"),
        write_timeout: milliseconds("proxy-write-timeout"),
    };
    let settings = Settings {
        is_read_only: config.settings.text("proxy") == "readonly",
        failure_wait: milliseconds("proxy-failure-wait"),
        refresh_interval: milliseconds("proxy-refresh-interval"),
        to_clients: client(Some(security.to_clients)),
        to_peers: client(Some(security.to_peers)),
        cors: etcdhttp::Cors::new(config.settings.list("cors")),
        peer_urls: peer_urls(config, &file)?,
        file,
    };
    let pool = NetPool::start(NonZeroUsize::MIN, "proxy").map_err(|error| error.to_string())?;
    let (started, outcomes) = channel();
    let failed = started.clone();
    Scope::current().on_panic(move |panic| drop(failed.send(Err(panic.to_owned()))));
    pool.run_on(0, move || {
        os::unwind::spawn_local(async move {
            PROXY.set(Some(Proxy::start(settings).await));
            drop(started.send(Ok(())));
        });
    });
    let wait = || outcomes.recv().map_err(|error| error.to_string())?;
    wait()?;
    let addresses = from_config::addresses(&config.listen_client_urls)?;
    let limit = descriptors::v2_proxy_clients(os::process::fd_limit());
    let socket = grpc::SocketOptions { reuse_port: config.settings.bool("socket-reuse-port") };
    let listeners =
        bind(&addresses, security.listener.as_ref(), &limit, socket).map_err(|error| error.to_string())?;
    pool.serve(listeners, http_only(), |_| services()).map_err(|error| error.to_string())?;
    for url in &config.listen_client_urls {
        tracing::info!(host = %url, "v2 proxy started listening on client requests");
    }
    if let Err(error) = os::notify::ready() {
        tracing::warn!(%error, "failed to notify init daemon");
    }
    loop {
        wait()?;
    }
}

fn services() -> Services {
    let mut services = Services::new();
    let proxy = || PROXY.with_borrow(Clone::clone).expect("the proxy starts before it listens");
    services.charge_sockets_to(move |peer| proxy().account(peer));
    services.http(move |request, connection| async move { proxy().handle(request, &connection).await });
    services
}

/// The saved peer URLs, or else those of the bootstrap flags.
fn peer_urls(config: &Config, file: &ClusterFile) -> Result<Vec<String>, String> {
    let saved = file.read()?;
    if !saved.is_empty() {
        tracing::info!("peer-urls" = ?saved, "proxy using peer URLS from cluster file");
        return Ok(saved);
    }
    let members = if let Some(discovery) = etcdhttp::v2discovery::Discovery::of(config) {
        discovery.observe().map_err(|error| error.to_string())?
    } else {
        let has_srv = !config.settings.text("discovery-srv").is_empty();
        let cluster =
            if has_srv { srv_discovery::records(config)?.join(",") } else { config.initial_cluster() };
        config::parse_members(&cluster).map_err(|error| error.to_string())?
    };
    let urls: Vec<_> = members.values().flatten().map(ToString::to_string).collect();
    if urls.is_empty() {
        return Err(
            "the v2 proxy knows no member: set --initial-cluster, --discovery or --discovery-srv".into()
        );
    }
    tracing::info!("peer-urls" = ?urls, "proxy using peer URLS");
    Ok(urls)
}
