//! What a member is started with.

use crate::bootstrap::directory::restore::Restore;
use crate::bootstrap::founders::discovery::Discovery;
use crate::bootstrap::replace::Rejoin;
use crate::configure::overload::ClientLimits;
use crate::configure::security::Security;
use crate::embedded::Extensions;
use crate::stateful_set::StatefulSet;
use crate::tasks::audit_log::AuditFlags;
use crate::tasks::backup::BackupFlags;
use crate::tasks::corruption::CorruptionChecks;
use crate::tasks::standby::StandbyFlags;
use server::shared;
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
    /// TCP with TLS. If the same address is also listed as [`Address::Tcp`], the port accepts both TLS and plain text.
    TcpTls(SocketAddr),
    /// A unix socket with TLS.
    UnixTls(PathBuf),
}

impl Address {
    /// Returns the same address with TLS toggled.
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
#[derive(Clone)]
pub struct Options {
    /// The data directory, the member's name and initial cluster, and the Raft and storage settings.
    pub boot: node::BootConfig,
    /// Where other members reach this one (`--initial-advertise-peer-urls`).
    pub advertise_peer_urls: Vec<String>,
    /// v3 discovery. If set, [`node::BootConfig::initial_cluster`] lists only this member, and discovery finds the others.
    pub discovery: Option<Discovery>,
    /// `--initial-cluster-state existing`: a new member gets its ID and the cluster's from its peers.
    pub joins_existing: bool,
    /// Client listeners.
    pub client_addresses: Vec<Address>,
    /// HTTP-only client listeners (`--listen-client-http-urls`). If there are any, `client_addresses` serve only gRPC.
    pub client_http_addresses: Vec<Address>,
    /// Listeners that serve only metrics and health checks (`--listen-metrics-urls`).
    pub monitoring_addresses: Vec<Address>,
    /// Peer listeners.
    pub peer_addresses: Vec<Address>,
    /// The TLS configuration of the listeners.
    pub security: Security,
    /// Whether listeners set `SO_REUSEPORT` (`--socket-reuse-port`).
    pub reuse_port: bool,
    /// Request size limits, timeouts and the backend quota.
    pub limits: shared::Limits,
    /// The timeouts of peer streams (`--raft-read-timeout`, `--raft-write-timeout`).
    pub peer_timeouts: rafthttp::PeerTimeouts,
    /// How clients authenticate: the token type, the bcrypt cost and client certificates.
    pub logins: shared::LoginSettings,
    /// The HTTP settings of the client listeners: CORS, allowed hosts, the gRPC gateway, debug pages and custom handlers.
    pub site: etcdhttp::SiteSettings,
    /// The application's gRPC services.
    pub extensions: Extensions,
    /// How long a client may be silent before it is pinged (`--grpc-keepalive-interval`), and the timeout of that ping
    /// (`--grpc-keepalive-timeout`). `None` disables pings.
    pub keepalive: Option<(Duration, Duration)>,
    /// The minimum interval between a client's pings (`--grpc-keepalive-min-time`).
    pub ping_interval_min: Duration,
    /// Whether RPC latency histograms are recorded (`--metrics=extensive`).
    pub times_calls: bool,
    /// Where RPC traces are exported (`--enable-distributed-tracing`); `None` disables tracing.
    pub tracing: Option<crate::spans::Options>,
    /// Streams that one connection may have open (`--max-concurrent-streams`).
    pub concurrent_streams_max: u32,
    /// Which corruption checks run.
    pub corruption_checks: CorruptionChecks,
    /// The member defragments at startup if that frees at least this many bytes (`--bootstrap-defrag-threshold-megabytes`). 0 disables it.
    pub defragments_from: u64,
    /// Pause between two batches of a compaction (`--compaction-sleep-interval`).
    pub compaction_pause: Duration,
    /// The number of threads that serve clients (`--network-threads`).
    pub net_threads: NonZeroUsize,
    /// Disables fsync, so a power failure can lose acknowledged writes (`--unsafe-no-fsync`).
    pub never_sync: bool,
    /// Whether backend pages are locked in memory once they have been read (`--memory-mlock`).
    pub locks_pages: bool,
    /// The names and peer URLs in `--initial-cluster`, if it parses. `BootConfig` has them only for an empty directory.
    pub listed: Vec<(String, Vec<String>)>,
    /// Why the member must not found a cluster if it has no data. See [`config::Config::obstacle_to_founding`].
    pub(crate) obstacle_to_founding: Option<String>,
    /// `--auto-rejoin`.
    pub rejoin: Option<Rejoin>,
    /// `--stateful-set`.
    pub stateful_set: Option<StatefulSet>,
    /// Whether the member may wait for its peers before it starts. A program that embeds several starts them one by one.
    pub waits_for_peers: bool,
    /// `--initial-restore-url` and its companions.
    pub restore: Option<Restore>,
    /// `--root-password-file`.
    pub root_password: Option<client::PasswordFile>,
    /// `--backup-url` and its companions.
    pub backup: Option<BackupFlags>,
    /// `--standby-url` and its companions.
    pub standby: Option<StandbyFlags>,
    /// `--audit-log` and its companions.
    pub audit: Option<AuditFlags>,
    /// `--discovery`.
    pub url_discovery: Option<etcdhttp::v2discovery::Discovery>,
    /// `--memory-budget-bytes`, `--max-leases` and `--client-rate-limits`.
    pub client_limits: ClientLimits,
    /// `--rules-file`.
    pub(crate) rules_file: Option<crate::tasks::rules_file::RulesFile>,
    /// `--snapshot-bytes-per-second`.
    pub snapshot_bytes_per_second: u64,
    /// `--enable-dashboard`.
    pub enables_dashboard: bool,
    /// What serves the v2 API.
    pub v2: V2Api,
    /// The files that are read only at the start, by flag. `etcdctl doctor` reports a later change.
    pub read_at_start: Vec<(&'static str, String)>,
    /// The settings that `etcdctl doctor` judges, by name.
    pub examined: Vec<(&'static str, String)>,
    /// The effective and the ignored settings, as the member reports them.
    pub facts: extapi::facts::MemberFacts,
}

impl std::fmt::Debug for Options {
    /// Leaves out the settings that may hold credentials.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Options")
            .field("boot", &self.boot)
            .field("advertise_peer_urls", &self.advertise_peer_urls)
            .field("client_addresses", &self.client_addresses)
            .field("peer_addresses", &self.peer_addresses)
            .field("limits", &self.limits)
            .finish_non_exhaustive()
    }
}

/// What serves the v2 API.
#[derive(Clone, Default, PartialEq, Eq)]
pub enum V2Api {
    /// Nothing.
    #[default]
    Off,
    /// `--enable-v2`.
    V2Store,
    /// The same with this prefix in `--experimental-enable-v2v3`.
    V3Store(Vec<u8>),
}
