//! The flags that Go etcd 3.7 does not have, as one value.

use crate::bootstrap::directory::restore::Restore;
use crate::bootstrap::replace::Rejoin;
use crate::configure::overload::ClientLimits;
use crate::stateful_set::StatefulSet;
use crate::tasks::audit_log::AuditFlags;
use crate::tasks::backup::BackupFlags;
use crate::tasks::standby::StandbyFlags;
use config::Config;
use node::{CatchUpLimits, Features, ScrubPace};

#[derive(Clone, Default)]
pub(crate) struct Settings {
    /// The settings for `node::Runtime`.
    pub features: Features,
    /// The names and peer URLs in `--initial-cluster`, if it parses. `BootConfig` has them only for an empty directory.
    pub listed: Vec<(String, Vec<String>)>,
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
    pub url_discovery: Option<v2discovery::Discovery>,
    /// `--memory-budget-bytes`, `--max-leases` and `--client-rate-limits`.
    pub client_limits: ClientLimits,
    /// `--snapshot-bytes-per-second`.
    pub snapshot_bytes_per_second: u64,
    /// `--enable-dashboard`.
    pub enables_dashboard: bool,
    pub v2: V2Api,
    /// See [`crate::files_read_at_start`].
    pub read_at_start: Vec<(&'static str, String)>,
    /// See [`crate::examined_settings`].
    pub examined: Vec<(&'static str, String)>,
}

/// What serves the v2 API.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) enum V2Api {
    #[default]
    Off,
    /// `--enable-v2`.
    V2Store,
    /// The same with this prefix in `--experimental-enable-v2v3`.
    V3Store(Vec<u8>),
}

impl Settings {
    pub fn of(config: &Config) -> Result<Self, String> {
        let (flags, client_limits) = (&config.settings, ClientLimits::of(config)?);
        let stateful_set = StatefulSet::of(config)?;
        let rejoin = Rejoin::of(config, stateful_set.as_ref())?;
        let interval_ns = shared::stats::nanoseconds(flags.duration("scrub-interval").as_duration());
        let features = Features {
            fast_failover: flags.bool("fast-failover"),
            slow_disk_transfer: flags.bool("slow-disk-transfer"),
            leader_priority: flags.int("leader-priority"),
            auto_maintenance: flags.bool("auto-maintenance"),
            batch_interval: flags
                .is_given("batch-interval")
                .then(|| flags.duration("batch-interval").as_duration()),
            raft_cache_bytes_max: client_limits.raft_cache_bytes_max(),
            scrub: (interval_ns > 0)
                .then(|| ScrubPace { interval_ns, bytes_per_second: flags.uint("scrub-bytes-per-second") }),
            scrub_follows_size: !flags.is_given("scrub-bytes-per-second"),
            index_file: flags.bool("index-file").then(Default::default),
            catch_up: catch_up_limits(config),
            auto_rejoin: rejoin.is_some(),
            ..Features::default()
        };
        let prefix = gostd::arg::to_path(flags.text("experimental-enable-v2v3")).into_os_string();
        let listed = membership::InitialCluster::parse(&config.initial_cluster());
        let listed = listed.iter().flat_map(membership::InitialCluster::iter);
        Ok(Self {
            features,
            listed: listed.map(|(name, urls)| (name.to_owned(), urls.to_vec())).collect(),
            rejoin,
            stateful_set,
            waits_for_peers: false,
            restore: Restore::of(config)?,
            root_password: crate::tasks::root_user::password(config)?,
            backup: BackupFlags::of(config)?,
            standby: StandbyFlags::of(config)?,
            audit: AuditFlags::of(config)?,
            url_discovery: v2discovery::Discovery::of(config),
            client_limits,
            read_at_start: crate::files_read_at_start(config),
            examined: crate::examined_settings(config),
            snapshot_bytes_per_second: flags.uint("snapshot-bytes-per-second"),
            enables_dashboard: flags.bool("enable-dashboard"),
            v2: match flags.bool("enable-v2") {
                false => V2Api::Off,
                true if prefix.is_empty() => V2Api::V2Store,
                true => V2Api::V3Store(prefix.into_encoded_bytes()),
            },
        })
    }
}

fn catch_up_limits(config: &Config) -> Option<CatchUpLimits> {
    let limits =
        CatchUpLimits { bytes_max: config.settings.uint("catch-up-max-bytes"), ..CatchUpLimits::default() };
    // An operator who has lowered `--snapshot-catchup-entries` wants a short Raft log.
    let is_wanted = config.snapshot_catchup_entries >= 5000 || config.settings.is_given("catch-up-max-bytes");
    (is_wanted && limits.bytes_max > 0).then_some(limits)
}
