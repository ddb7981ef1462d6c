//! What a member is started with.

use crate::bootstrap::discovery::Discovery;
use crate::configure::security::Security;
use crate::embedded::Extensions;
use crate::tasks::corruption::CorruptionChecks;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

/// Where to listen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    /// TCP, without TLS.
    Tcp(SocketAddr),
    /// A unix socket; an existing file of that name is replaced.
    Unix(PathBuf),
    /// TCP with TLS. With [`Address::Tcp`] of the same address beside it, clients choose.
    TcpTls(SocketAddr),
    /// A unix socket with TLS.
    UnixTls(PathBuf),
}

impl Address {
    /// The same place, with TLS if this is without, and the reverse.
    pub(crate) fn twin(&self) -> Self {
        match self.clone() {
            Self::Tcp(address) => Self::TcpTls(address),
            Self::TcpTls(address) => Self::Tcp(address),
            Self::Unix(path) => Self::UnixTls(path),
            Self::UnixTls(path) => Self::Unix(path),
        }
    }

    pub(crate) fn is_tls(&self) -> bool {
        matches!(self, Self::TcpTls(_) | Self::UnixTls(_))
    }
}

/// Everything that [`crate::start`] needs, checked by the caller.
#[derive(Clone, Debug)]
pub struct Options {
    /// The data directory and what is known about the member.
    pub boot: node::BootConfig,
    /// Where other members reach this one (`--initial-advertise-peer-urls`).
    pub advertise_peer_urls: Vec<String>,
    /// How the members of a new cluster find each other, if that is not said in [`node::BootConfig::initial_cluster`], which
    /// has this one alone then.
    pub discovery: Option<Discovery>,
    /// `--initial-cluster-state existing`: a new member asks the others who it is.
    pub joins_existing: bool,
    /// Client listeners.
    pub client_addresses: Vec<Address>,
    /// Listeners for clients that speak HTTP (`--listen-client-http-urls`); the others serve gRPC only if there are any.
    pub client_http_addresses: Vec<Address>,
    /// Listeners for metrics and health alone.
    pub monitoring_addresses: Vec<Address>,
    /// Peer listeners.
    pub peer_addresses: Vec<Address>,
    /// For listeners with TLS.
    pub security: Security,
    /// `--socket-reuse-port` and `--socket-reuse-address`.
    pub reuse_port: bool,
    /// What requests are checked against.
    pub limits: shared::Limits,
    /// When streams with other members are given up (`--raft-read-timeout`, `--raft-write-timeout`).
    pub peer_timeouts: rafthttp::PeerTimeouts,
    /// How clients say who they are.
    pub logins: shared::LoginSettings,
    /// Who may use the client listeners, and what they tell.
    pub site: etcdhttp::SiteSettings,
    /// Further gRPC services, and oxetcd-only flags.
    pub extensions: Extensions,
    /// Silence after which a client is asked whether it is there (`--grpc-keepalive-interval`), and how long its response may
    /// take (`--grpc-keepalive-timeout`); none never asks.
    pub keepalive: Option<(Duration, Duration)>,
    /// Least time between pings of a client (`--grpc-keepalive-min-time`).
    pub ping_interval_min: Duration,
    /// Whether calls are timed (`--metrics=extensive`).
    pub times_calls: bool,
    /// Who is told of calls (`--enable-distributed-tracing`).
    pub tracing: Option<spans::Options>,
    /// Streams that one connection may have open (`--max-concurrent-streams`).
    pub concurrent_streams_max: u32,
    /// Looks for corruption.
    pub corruption_checks: CorruptionChecks,
    /// Bytes that a defragmentation at the start must give back (`--bootstrap-defrag-threshold-megabytes`); 0: none is made.
    pub defragments_from: u64,
    /// Pause between two batches of a compaction (`--compaction-sleep-interval`).
    pub compaction_pause: Duration,
    /// Threads that serve the network.
    pub net_threads: NonZeroUsize,
    /// `--unsafe-no-fsync`.
    pub never_sync: bool,
    /// Keep the pages of the database in memory once they were read.
    pub locks_pages: bool,
}
