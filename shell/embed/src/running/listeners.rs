//! The listeners, and the limits of their connections.

use super::local::local;
use crate::configure::descriptors;
use crate::configure::options::{Address, Options};
use crate::error::StartError;
use etcdhttp::Site;
use grpc::{Listener, NetPool, Protocols, Security, Services, SocketOptions};
use std::sync::Arc;
use std::time::Duration;

/// The listeners of a member.
pub(super) struct Listeners {
    pub clients: Vec<Listener>,
    /// Those of `--listen-client-http-urls`.
    pub http_clients: Vec<Listener>,
    pub monitoring: Vec<Listener>,
    pub peers: Vec<Listener>,
}

impl Listeners {
    pub fn bind(options: &Options) -> Result<Self, StartError> {
        let tls = options.security.clients.as_ref();
        let metrics_tls = tls.map(|tls| Arc::new(tls.for_metrics()));
        let budget = descriptors::Budget::new(os::process::fd_limit());
        let socket = SocketOptions { reuse_port: options.reuse_port };
        Ok(Self {
            clients: bind(&options.client_addresses, tls, &budget.clients, socket)?,
            http_clients: bind(&options.client_http_addresses, tls, &budget.clients, socket)?,
            monitoring: bind(&options.monitoring_addresses, metrics_tls.as_ref(), &budget.metrics, socket)?,
            peers: bind(&options.peer_addresses, options.security.peers.as_ref(), &budget.peers, socket)?,
        })
    }

    pub fn socket_files(&self) -> Vec<net::SocketFile> {
        let all = [&self.clients, &self.http_clients, &self.monitoring, &self.peers];
        all.into_iter().flatten().filter_map(Listener::socket_file).collect()
    }
}

/// Binds `addresses`; `tls` is for those with TLS.
pub(crate) fn bind(
    addresses: &[Address],
    tls: Option<&Arc<tls::Server>>,
    limit: &net::ConnectionLimit,
    socket: SocketOptions,
) -> Result<Vec<Listener>, StartError> {
    let mut listeners = Vec::new();
    for address in addresses {
        let has_twin = addresses.contains(&address.twin());
        if has_twin && address.is_tls() {
            continue;
        }
        let (name, listener) = match address {
            Address::Tcp(address) | Address::TcpTls(address) => {
                (address.to_string(), Listener::tcp(*address, socket))
            }
            Address::Unix(path) | Address::UnixTls(path) => {
                (path.display().to_string(), Listener::unix(path))
            }
        };
        let listen = |reason| StartError::Listen { address: name, reason };
        let security = match tls {
            _ if !has_twin && !address.is_tls() => Security::Plain,
            Some(tls) if has_twin => Security::Either(tls.clone()),
            Some(tls) => Security::Tls(tls.clone()),
            None => {
                return Err(listen(
                    "no TLS certificate is configured; set the certificate and key flags".into(),
                ));
            }
        };
        listeners.push(
            listener.map_err(|error| listen(os::words(&error)))?.secured(security).limited(limit.clone()),
        );
    }
    Ok(listeners)
}

/// Serves metrics and health from the start on, so that operators see a member that does not get ready.
pub(super) fn serve_monitoring(
    net: &NetPool,
    listeners: Vec<Listener>,
    site: &Arc<Site>,
) -> Result<(), StartError> {
    let site = site.clone();
    net.serve(listeners, http_only(), move |_| {
        let (local, site) = (local(), site.clone());
        let mut services = Services::new();
        let member = local.member().clone();
        services.charge_sockets_to(move |peer| {
            let origin = admission::Origin { address: peer.address, ..admission::Origin::default() };
            member.overload.clients.open(origin, member.now())
        });
        services.http(move |request, _| etcdhttp::handle_monitoring(request, local.clone(), site.clone()));
        services
    })?;
    Ok(())
}

pub(super) fn client_limits(options: &Options) -> grpc::Limits {
    let (keepalive_interval, keepalive_timeout) =
        options.keepalive.unwrap_or((NEVER, grpc::Limits::default().keepalive_timeout));
    grpc::Limits {
        keepalive_interval,
        keepalive_timeout,
        protocols: if options.client_http_addresses.is_empty() {
            Protocols::Both
        } else {
            Protocols::GrpcOnly
        },
        message_received_max: options.limits.request_bytes_max + MESSAGE_OVERHEAD_BYTES,
        concurrent_streams_max: options.concurrent_streams_max,
        ping_interval_min: options.ping_interval_min,
        ..grpc::Limits::default()
    }
}

/// Go etcd has a read timeout on the peer port alone.
pub(super) fn peer_limits() -> grpc::Limits {
    grpc::Limits { first_bytes_timeout: Duration::from_secs(10), ..http_only() }
}

pub(crate) fn http_only() -> grpc::Limits {
    grpc::Limits { protocols: Protocols::HttpOnly, ..grpc::Limits::default() }
}

/// Longer than any connection lives.
const NEVER: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

/// How much larger than `--max-request-bytes` a gRPC message may be, as in etcd.
const MESSAGE_OVERHEAD_BYTES: usize = 512 << 10;
