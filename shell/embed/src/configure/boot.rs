//! From the flags to the settings of the core.

use super::from_config::quota_flag;
use crate::configure::overload::ClientLimits;
use config::{Config, Url};
use node::{BootConfig, CatchUpLimits, HistoryKept, Retention, ScrubPace, Timing};
use os::RealDisk;
use std::time::Duration;
use stdx::gostd::arg::to_path;

pub(super) fn boot_config(config: &Config) -> Result<BootConfig, String> {
    let data_dir = config.data_path();
    let wal_dir = config.wal_dir.as_deref().map(to_path);
    let log_dir = wal_dir.clone().unwrap_or_else(|| data_dir.join("member").join("wal"));
    // A member that has begun to set its WAL aside needs the flags to find its peers.
    let has_data = wal::exists(&RealDisk::new(), &log_dir).map_err(|error| error.to_string())?
        && !node::lost_wal::is_moving(&RealDisk::new(), &data_dir);
    let texts = |urls: &[Url]| urls.iter().map(|url| url.as_str().to_owned()).collect::<Vec<_>>();
    // Member and cluster IDs derive from the token, which for URL discovery is the whole URL.
    let discovery_token = config.discovery_url().unwrap_or(config.settings.text("discovery-token"));
    let initial_cluster = if has_data {
        Vec::new()
    } else if !discovery_token.is_empty() {
        config.check_bootstrap().map_err(|error| error.to_string())?;
        vec![(config.name.clone(), texts(&config.initial_advertise_peer_urls))]
    } else if !config.settings.text("discovery-srv").is_empty() {
        let cluster = crate::bootstrap::founders::srv_discovery::find(config)?;
        let addresses = dial::blocking::await_hosts(&config.founder(&cluster).hosts_to_resolve());
        let members = config.members_of(&cluster, &addresses).map_err(|error| error.to_string())?;
        members.iter().map(|(name, urls)| (name.clone(), texts(urls))).collect()
    } else if config.joins_unlisted() {
        let mut members =
            config::parse_members(&config.initial_cluster()).map_err(|error| error.to_string())?;
        members.insert(config.name.clone(), config.initial_advertise_peer_urls.clone());
        members.iter().map(|(name, urls)| (name.clone(), texts(urls))).collect()
    } else {
        let addresses = dial::blocking::await_hosts(&config.hosts_to_resolve());
        let members = config.initial_members(&addresses).map_err(|error| error.to_string())?;
        members.iter().map(|(name, urls)| (name.clone(), texts(urls))).collect()
    };
    let count = |value: u64| usize::try_from(value).unwrap_or(usize::MAX);
    let flags = &config.settings;
    let client_limits = ClientLimits::of(config)?;
    Ok(BootConfig {
        data_dir,
        wal_dir,
        name: config.name.clone(),
        initial_cluster,
        token: if discovery_token.is_empty() { &config.initial_cluster_token } else { discovery_token }
            .to_owned(),
        client_urls: texts(&config.advertise_client_urls),
        hold: config.hold_cluster_version,
        quota_bytes: quota_flag(config),
        catch_up_entries: config.snapshot_catchup_entries,
        forces_new_cluster: config.settings.bool("force-new-cluster"),
        timing: Timing {
            tick_interval: config.heartbeat_interval,
            election_ticks: config.election_ticks(),
            has_pre_vote: config.settings.bool("pre-vote"),
            skips_first_wait: config.initial_election_tick_advance,
        },
        snapshot_count: config.snapshot_count,
        retention: Retention { wals: count(config.max_wals), snapshots: count(config.max_snapshots) },
        limits: backend::Limits {
            interval: config.backend_batch_interval,
            operations: count(config.backend_batch_limit),
            ..client_limits.buffer_limits()
        },
        compaction_batch_limit: count(config.compaction_batch_limit),
        min_lease_ttl: config.min_lease_ttl(),
        max_learners: count(u64::try_from(config.settings.int("max-learners")).unwrap_or(0)),
        checkpoints_leases: flags.gates().is_on("LeaseCheckpoint"),
        checks_reconfiguration: config.strict_reconfig_check,
        token_ttl: token_ttl(config),
        auto_compaction: match config.auto_compaction() {
            config::AutoCompaction::Off => None,
            config::AutoCompaction::Period(period) => Some(HistoryKept::Period(period)),
            config::AutoCompaction::Revisions(count) => Some(HistoryKept::Revisions(count)),
        },
        fast_failover: flags.bool("fast-failover"),
        slow_disk_transfer: flags.bool("slow-disk-transfer"),
        leader_priority: flags.int("leader-priority"),
        auto_maintenance: flags.bool("auto-maintenance"),
        batch_interval: flags
            .is_given("batch-interval")
            .then(|| flags.duration("batch-interval").as_duration()),
        raft_cache_bytes_max: client_limits.raft_cache_bytes_max(),
        scrub: scrub_pace(config),
        index_file: flags.bool("index-file").then(Default::default),
        catch_up: catch_up_limits(config),
        now_ms: os::clock::wall_ms(),
        ..BootConfig::default()
    })
}

fn scrub_pace(config: &Config) -> Option<ScrubPace> {
    let interval = config.settings.duration("scrub-interval").as_duration();
    let bytes_per_second = config.settings.uint("scrub-bytes-per-second");
    (!interval.is_zero()).then_some(ScrubPace { interval, bytes_per_second })
}

fn catch_up_limits(config: &Config) -> Option<CatchUpLimits> {
    let limits =
        CatchUpLimits { bytes_max: config.settings.uint("catch-up-max-bytes"), ..CatchUpLimits::default() };
    // An operator who has lowered `--snapshot-catchup-entries` wants a short Raft log.
    let is_wanted = config.snapshot_catchup_entries >= 5000 || config.settings.is_given("catch-up-max-bytes");
    (is_wanted && limits.bytes_max > 0).then_some(limits)
}

/// The TTL of simple tokens. Zero means the default, as in etcd.
fn token_ttl(config: &Config) -> Duration {
    match config.settings.uint("auth-token-ttl") {
        0 => BootConfig::default().token_ttl,
        seconds => Duration::from_secs(seconds),
    }
}
