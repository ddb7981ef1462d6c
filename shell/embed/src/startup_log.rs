//! etcd's log lines that show the configuration at startup and shutdown.

use config::{Build, Config, Url};
use observe::log::Json;
use stdx::text::size_text;
use tracing::{info, warn};

/// The largest backend quota that etcd recommends.
const QUOTA_BYTES_MAX: u64 = 8 << 30;

fn urls(urls: &[Url]) -> Json {
    Json::strings(urls.iter().map(Url::as_str))
}

pub(crate) fn starting(config: &Config, build: Build) {
    let settings = &config.settings;
    info!("listen-peer-urls" = urls(&config.listen_peer_urls).value(), "configuring peer listeners");
    info!("listen-client-urls" = urls(&config.listen_client_urls).value(), "configuring client listeners");
    info!(
        "etcd-version" = %types::ETCD_VERSION,
        "oxetcd-version" = types::OWN_VERSION,
        "git-sha" = build.git_sha,
        name = %config.name,
        "data-dir" = %config.data_dir,
        "wal-dir" = config.wal_dir.as_deref().unwrap_or_default(),
        "force-new-cluster" = settings.bool("force-new-cluster"),
        "heartbeat-interval" = ?config.heartbeat_interval,
        "election-timeout" = ?config.election_timeout,
        "snapshot-count" = config.snapshot_count,
        "max-wals" = config.max_wals,
        "max-snapshots" = config.max_snapshots,
        "snapshot-catchup-entries" = config.snapshot_catchup_entries,
        "initial-advertise-peer-urls" = urls(&config.initial_advertise_peer_urls).value(),
        "listen-peer-urls" = urls(&config.listen_peer_urls).value(),
        "advertise-client-urls" = urls(&config.advertise_client_urls).value(),
        "listen-client-urls" = urls(&config.listen_client_urls).value(),
        "listen-metrics-urls" = urls(&config.listen_metrics_urls).value(),
        "initial-cluster" = %config.initial_cluster(),
        "initial-cluster-state" = config.initial_cluster_state.as_str(),
        "initial-cluster-token" = %config.initial_cluster_token,
        "quota-backend-bytes" = quota(config),
        "max-request-bytes" = config.max_request_bytes,
        "pre-vote" = settings.bool("pre-vote"),
        "feature-gates" = %settings.gates(),
        "auto-compaction-mode" = settings.text("auto-compaction-mode"),
        "auto-compaction-retention" = settings.text("auto-compaction-retention"),
        "max-learners" = settings.int("max-learners"),
        "v2-deprecation" = "write-only",
        "starting an etcd server"
    );
    if settings.text("auth-token").split(',').next() == Some("simple") {
        warn!("simple token is not cryptographically signed");
    }
    log_quota(config);
}

/// The backend quota in bytes; negative if it is disabled.
fn quota(config: &Config) -> i64 {
    apply::Quota::from_flag(config.settings.int("quota-backend-bytes")).reported()
}

fn log_quota(config: &Config) {
    let (name, given) = ("v3-applier", config.settings.int("quota-backend-bytes"));
    if given < 0 {
        return info!("quota-name" = name, "quota-size-bytes" = given, "disabled backend quota");
    }
    let bytes = quota(config).unsigned_abs();
    if bytes > QUOTA_BYTES_MAX {
        warn!(
            "quota-name" = name,
            "quota-size-bytes" = bytes,
            "quota-size" = size_text(bytes),
            "quota-maximum-size-bytes" = QUOTA_BYTES_MAX,
            "quota-maximum-size" = size_text(QUOTA_BYTES_MAX),
            "quota exceeds the maximum value"
        );
    }
    let suffix = if given == 0 { " with default value" } else { "" };
    info!(
        "quota-name" = name,
        "quota-size-bytes" = bytes,
        "quota-size" = size_text(bytes),
        "enabled backend quota{suffix}"
    );
}

pub(crate) fn listening(config: &Config, own: types::MemberId) {
    info!(
        "local-member-id" = %own,
        "initial-advertise-peer-urls" = urls(&config.initial_advertise_peer_urls).value(),
        "listen-peer-urls" = urls(&config.listen_peer_urls).value(),
        "advertise-client-urls" = urls(&config.advertise_client_urls).value(),
        "listen-client-urls" = urls(&config.listen_client_urls).value(),
        "listen-metrics-urls" = urls(&config.listen_metrics_urls).value(),
        "now serving peer/client/metrics"
    );
}

pub(crate) fn shutdown(config: &Config, message: &str) {
    info!(
        name = %config.name,
        "data-dir" = %config.data_dir,
        "advertise-peer-urls" = urls(&config.initial_advertise_peer_urls).value(),
        "advertise-client-urls" = urls(&config.advertise_client_urls).value(),
        "{message}"
    );
}
