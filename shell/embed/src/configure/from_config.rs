//! From the flags to what [`crate::start`] needs.

use crate::bootstrap::directory::restore::Restore;
use crate::bootstrap::founders::discovery::Discovery;
use crate::bootstrap::replace::Rejoin;
use crate::configure::boot::boot_config;
use crate::configure::options::{Address, Options, V2Api};
use crate::configure::overload::ClientLimits;
use crate::configure::security::Security;
use crate::embedded::Extensions;
use crate::spans;
use crate::stateful_set::StatefulSet;
use crate::tasks::audit_log::AuditFlags;
use crate::tasks::backup::BackupFlags;
use crate::tasks::corruption::CorruptionChecks;
use crate::tasks::rules_file::RulesFile;
use crate::tasks::standby::StandbyFlags;
use apply::auth;
use config::{ClusterState, Config, Scheme, Url};
use etcdhttp::{Cors, Feature, Hosts, SiteSettings};
use server::shared::{LoginSettings, TokenKind};
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;
use stdx::gostd::arg::to_path;

/// Builds the options from parsed flags. It loads the TLS and JWT files, and creates the certificates of auto-TLS. The hosts of
/// the initial cluster are resolved only for a member without data.
///
/// # Errors
/// A message for the operator, for example about an invalid listen URL, an unusable TLS file or an inconsistent initial cluster.
pub fn options(config: &Config) -> Result<Options, String> {
    let mut boot = boot_config(config)?;
    let (security, to_peers) = Security::new(config)?;
    let stateful_set = StatefulSet::of(config)?;
    let rejoin = Rejoin::of(config, stateful_set.as_ref())?;
    boot.auto_rejoin = rejoin.is_some();
    let listed = membership::InitialCluster::parse(&config.initial_cluster());
    let listed = listed.iter().flat_map(membership::InitialCluster::iter);
    let count = |value: u64| usize::try_from(value).unwrap_or(usize::MAX);
    let advertise_peer_urls = config.initial_advertise_peer_urls.iter().map(|url| url.as_str().to_owned());
    Ok(Options {
        boot,
        advertise_peer_urls: advertise_peer_urls.collect(),
        discovery: discovery(config)?,
        joins_existing: config.initial_cluster_state == ClusterState::Existing || config.joins_unlisted(),
        client_addresses: addresses(&config.listen_client_urls)?,
        client_http_addresses: addresses(&config.listen_client_http_urls)?,
        monitoring_addresses: addresses(&config.listen_metrics_urls)?,
        peer_addresses: addresses(&config.listen_peer_urls)?,
        security,
        reuse_port: config.settings.bool("socket-reuse-port"),
        limits: server::shared::Limits {
            // The length of a gRPC message has 32 bits.
            request_bytes_max: count(config.max_request_bytes.min(u32::MAX.into())),
            txn_ops_max: count(config.max_txn_ops),
            request_timeout: Duration::from_secs(5) + 2 * config.election_timeout,
            dialing: rafthttp::Dialing {
                timeout: Duration::from_secs(1) + config.election_timeout,
                source: source(config),
                tls: to_peers,
            },
            election_timeout: config.election_timeout,
            slow_call: slow_call(config),
            slow_read: config.settings.duration("warning-apply-duration").as_duration(),
            view: mvcc::ViewBudget::default(),
            quota: apply::Quota::from_flag(quota_flag(config)),
            has_auto_maintenance: config.settings.bool("auto-maintenance"),
            progress_interval: progress_interval(config),
        },
        peer_timeouts: rafthttp::PeerTimeouts {
            read: config.settings.duration("raft-read-timeout").as_duration(),
            write: config.settings.duration("raft-write-timeout").as_duration(),
        },
        logins: logins(config)?,
        site: site(config),
        times_calls: config.settings.text("metrics") == "extensive",
        extensions: Extensions::default(),
        keepalive: keepalive(config),
        ping_interval_min: config.settings.duration("grpc-keepalive-min-time").as_duration(),
        concurrent_streams_max: u32::try_from(config.settings.uint("max-concurrent-streams"))
            .ok()
            .filter(|streams| *streams > 0)
            .unwrap_or(u32::MAX),
        tracing: tracing(config),
        corruption_checks: corruption_checks(config),
        defragments_from: config
            .settings
            .uint("bootstrap-defrag-threshold-megabytes")
            .saturating_mul(1 << 20),
        compaction_pause: config.compaction_sleep_interval,
        net_threads: net_threads(config),
        never_sync: config.unsafe_no_fsync,
        locks_pages: config.settings.bool("memory-mlock"),
        listed: listed.map(|(name, urls)| (name.to_owned(), urls.to_vec())).collect(),
        obstacle_to_founding: config.obstacle_to_founding(|dir| to_path(dir).join("member").is_dir()),
        rejoin,
        stateful_set,
        waits_for_peers: false,
        restore: Restore::of(config)?,
        root_password: crate::tasks::root_user::password(config)?,
        backup: BackupFlags::of(config)?,
        standby: StandbyFlags::of(config)?,
        audit: AuditFlags::of(config)?,
        url_discovery: etcdhttp::v2discovery::Discovery::of(config),
        client_limits: ClientLimits::of(config)?,
        rules_file: RulesFile::of(config)?,
        read_at_start: config::files_read_at_start(config),
        examined: config::examined_settings(config),
        facts: extapi::facts::MemberFacts {
            settings: config::effective_settings(config),
            ignored: config.ignored.clone(),
            ..Default::default()
        },
        snapshot_bytes_per_second: config.settings.uint("snapshot-bytes-per-second"),
        enables_dashboard: config.settings.bool("enable-dashboard"),
        v2: v2_api(config),
    })
}

/// Rejects the values of oxetcd's own flags that [`options`] would reject, without its side effects.
pub(crate) fn check_own_flags(config: &Config) -> Result<(), String> {
    ClientLimits::of(config)?;
    RulesFile::of(config)?;
    Rejoin::of(config, StatefulSet::of(config)?.as_ref())?;
    Restore::of(config)?;
    crate::tasks::root_user::password(config)?;
    BackupFlags::of(config)?;
    StandbyFlags::of(config)?;
    AuditFlags::of(config)?;
    Ok(())
}

fn v2_api(config: &Config) -> V2Api {
    let prefix = to_path(config.settings.text("experimental-enable-v2v3")).into_os_string();
    match config.settings.bool("enable-v2") {
        false => V2Api::Off,
        true if prefix.is_empty() => V2Api::V2Store,
        true => V2Api::V3Store(prefix.into_encoded_bytes()),
    }
}

/// The source address for peer connections with the gate `SetMemberLocalAddr`: the first advertised IP that is not loopback.
fn source(config: &Config) -> Option<IpAddr> {
    let is_asked = config.settings.gates().is_on("SetMemberLocalAddr");
    let hosts = config.initial_advertise_peer_urls.iter().filter_map(Url::host_port);
    let mut addresses = hosts.filter_map(|(host, _)| host.parse::<IpAddr>().ok());
    addresses.find(|address| is_asked && !address.is_loopback())
}

/// The options of distributed tracing, if it is enabled.
fn tracing(config: &Config) -> Option<spans::Options> {
    let settings = &config.settings;
    settings.bool("enable-distributed-tracing").then(|| spans::Options {
        collector: settings.text("distributed-tracing-address").to_owned(),
        service: settings.text("distributed-tracing-service-name").to_owned(),
        instance: settings.text("distributed-tracing-instance-id").to_owned(),
        per_million: u64::try_from(settings.int("distributed-tracing-sampling-rate")).unwrap_or_default(),
    })
}

/// How clients authenticate (`--auth-token`, `--bcrypt-cost`, `--client-cert-auth`).
fn logins(config: &Config) -> Result<LoginSettings, String> {
    let text = config.settings.text("auth-token");
    let (kind, options) = text.split_once(',').unwrap_or((text, ""));
    let tokens = match kind {
        "simple" => TokenKind::Simple,
        "" => TokenKind::None,
        "jwt" => TokenKind::Jwt(Arc::new(
            server::jwt::Tokens::from_options(options).map_err(|error| error.to_string())?,
        )),
        _ => {
            return Err(format!(
                "auth: invalid auth options: --auth-token={kind} is not a token type; use simple or jwt"
            ));
        }
    };
    let given = config.settings.uint("bcrypt-cost");
    let allowed = u64::from(auth::COST_MIN)..=u64::from(auth::COST_MAX);
    let default = LoginSettings::default();
    let cost = u32::try_from(given).ok().filter(|_| allowed.contains(&given)).unwrap_or_else(|| {
        tracing::warn!("given-cost" = given, "default-cost" = default.cost, "use default bcrypt cost");
        default.cost
    });
    Ok(LoginSettings { by_certificate: config.settings.bool("client-cert-auth"), tokens, cost })
}

fn site(config: &Config) -> SiteSettings {
    let gates = config.settings.gates();
    let feature = |gate: &config::Gate| Feature {
        name: gate.name,
        stage: if gate.stage == config::Stage::Alpha { "ALPHA" } else { "BETA" },
        is_on: gates.is_on(gate.name),
    };
    let is_debugged = config.settings.text("log-level") == "debug";
    SiteSettings {
        cors: Cors::new(config.settings.list("cors")),
        hosts: Hosts::new(config.settings.list("host-whitelist")),
        has_gateway: config.settings.bool("enable-grpc-gateway"),
        has_profiles: is_debugged || config.settings.bool("enable-pprof"),
        has_traces: is_debugged,
        pages: etcdhttp::Pages::default(),
        command_line: stdx::gostd::redact::arguments(
            std::env::args_os().map(|word| word.to_string_lossy().into_owned()),
        ),
        compiler: "unknown",
        features: config::GATES.iter().map(feature).collect(),
    }
}

/// The settings of v3 discovery; `None` without `--discovery-endpoints`.
fn discovery(config: &Config) -> Result<Option<Discovery>, String> {
    let settings = &config.settings;
    let (endpoints, span) =
        (settings.list("discovery-endpoints"), |flag| settings.duration(flag).as_duration());
    if endpoints.is_empty() {
        return Ok(None);
    }
    let text = |flag| settings.text(flag);
    let authority = text("discovery-cacert");
    let trust = match authority {
        _ if settings.bool("discovery-insecure-skip-tls-verify") => tls::Trust::Anybody,
        "" => tls::Trust::System,
        file => tls::Trust::File(to_path(file)),
    };
    let identity = tls::Identity::from_flags(text("discovery-cert"), text("discovery-key"));
    let options = tls::ClientOptions {
        identity: identity.map_err(|error| error.to_string())?,
        trust,
        protocol: Some(tls::Protocol::Http2),
        ..tls::ClientOptions::default()
    };
    // As in Go, any TLS setting turns TLS on; otherwise the password would be sent in plain text.
    let has_tls_by_default = !settings.bool("discovery-insecure-transport")
        || options.identity.is_some()
        || options.trust != tls::Trust::System
        || !text("discovery-server-name").is_empty();
    let tls = tls::Client::new(options).map_err(|error| error.to_string())?;
    let credentials = match text("discovery-auth-token") {
        "" => discovery_user(text("discovery-user"), text("discovery-password")),
        token => Some(client::Credentials::token(token).map_err(|error| error.to_string())?),
    };
    let bytes = |name| usize::try_from(settings.int(name)).ok().filter(|bytes| *bytes > 0);
    let default = client::Config::default();
    Ok(Some(Discovery {
        service: client::Config {
            endpoints: endpoints.to_vec(),
            tls: Some(Arc::new(tls.with_server_name(text("discovery-server-name")))),
            has_tls_by_default,
            dial_timeout: span("discovery-dial-timeout"),
            call_timeout: Some(span("discovery-request-timeout")),
            keepalive_time: span("discovery-keepalive-time"),
            keepalive_timeout: span("discovery-keepalive-timeout"),
            credentials,
            send_bytes_max: bytes("discovery-max-request-bytes").unwrap_or(default.send_bytes_max),
            receive_bytes_max: bytes("discovery-max-recv-bytes").unwrap_or(default.receive_bytes_max),
            ..default
        },
        token: text("discovery-token").to_owned(),
    }))
}

/// The user for the discovery service; the password may follow the name after a colon.
fn discovery_user(user: &str, password: &str) -> Option<client::Credentials> {
    let (name, password) = match user.split_once(':') {
        Some(both) if password.is_empty() => both,
        _ => (user, password),
    };
    (!name.is_empty()).then(|| client::Credentials::password(name, password))
}

/// The keepalive interval and timeout. As in etcd, zero for either disables pings, and the interval is at least 1 s.
fn keepalive(config: &Config) -> Option<(Duration, Duration)> {
    let span = |flag| config.settings.duration(flag).as_duration();
    let (interval, timeout) = (span("grpc-keepalive-interval"), span("grpc-keepalive-timeout"));
    (!interval.is_zero() && !timeout.is_zero()).then_some((interval.max(Duration::from_secs(1)), timeout))
}

/// The duration above which a unary RPC is logged as slow. Zero means the default, as in etcd.
fn slow_call(config: &Config) -> Duration {
    let given = config.settings.duration("warning-unary-request-duration").as_duration();
    if given.is_zero() { Duration::from_millis(300) } else { given }
}

fn corruption_checks(config: &Config) -> CorruptionChecks {
    let span = |flag| config.settings.duration(flag).as_duration();
    let gates = config.settings.gates();
    CorruptionChecks {
        at_start: gates.is_on("InitialCorruptCheck"),
        of_data: Some(span("corrupt-check-time")).filter(|span| !span.is_zero()),
        of_compactions: gates.is_on("CompactHashCheck").then(|| span("compact-hash-check-time")),
    }
}

pub(super) fn quota_flag(config: &Config) -> i64 {
    match config.quota {
        config::Quota::Default => 0,
        config::Quota::Bytes(bytes) => i64::try_from(bytes).unwrap_or(i64::MAX),
        config::Quota::Off => -1,
    }
}

/// The interval of watch progress notifications. As in etcd, it is ten minutes by default and at least 100 ms.
fn progress_interval(config: &Config) -> Duration {
    match config.settings.duration("watch-progress-notify-interval").as_duration() {
        Duration::ZERO => Duration::from_secs(600),
        interval => interval.max(Duration::from_millis(100)),
    }
}

/// `--network-threads`.
fn net_threads(config: &Config) -> NonZeroUsize {
    let threads = match config.settings.uint("network-threads") {
        0 => os::thread_count(),
        threads => threads as usize,
    };
    NonZeroUsize::new(threads).unwrap_or(NonZeroUsize::MIN)
}

pub(crate) fn addresses(urls: &[Url]) -> Result<Vec<Address>, String> {
    urls.iter().map(address).collect()
}

fn address(url: &Url) -> Result<Address, String> {
    let Some((host, port)) = url.host_port() else {
        return match url.scheme() {
            Scheme::Unixs => Ok(Address::UnixTls(to_path(url.address()))),
            _ => Ok(Address::Unix(to_path(url.address()))),
        };
    };
    // As in Go, the kernel chooses an omitted port.
    let port = if port.is_empty() { "0" } else { port };
    let port = port.parse().map_err(|_| format!("{url} has no valid port"))?;
    let ip = match host {
        "localhost" => dial::blocking::socket_address("localhost:0").map_err(|error| error.to_string())?.ip(),
        host => host.parse().map_err(|_| format!("expected IP in URL for binding ({url})"))?,
    };
    let address = SocketAddr::new(ip.to_canonical(), port);
    Ok(if url.scheme() == Scheme::Https { Address::TcpTls(address) } else { Address::Tcp(address) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_discovery_client_gets_the_settings_of_the_file() {
        let file = "discovery-config: {token: t, client: {endpoints: ['127.0.0.1:1'], max-request-bytes: 5, \
                    max-recv-bytes: 6, auth: {token: x}, secure: {insecure-skip-tls-verify: true}}}";
        let parsed = config::parse(&["--config-file=f".to_owned()], &[], &|_| Ok(file.to_owned()));
        let Ok((config::Action::Run(config), _)) = parsed else { panic!("{parsed:?}") };
        let service = discovery(&config).unwrap().unwrap().service;
        assert!(service.has_tls_by_default && service.credentials.is_some());
        assert_eq!((service.send_bytes_max, service.receive_bytes_max), (5, 6));
    }
}
