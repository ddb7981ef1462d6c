//! What every boot is given: the settings in [`BootConfig`], and the handles in [`Links`].

use crate::member::durability::log::Retention;
use crate::member::durability::log_retention::CatchUpLimits;
use crate::member::integrity::scrub::ScrubPace;
use crate::member::internal::auto_compaction::HistoryKept;
use crate::member::requests::early_reads::EarlyReads;
use crate::standby::Standby;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use types::{ClusterId, LogIndex, MemberId, Term, Version};

/// What a member is started with: etcd's flags, oxetcd's own, and what this process has found out before the boot.
#[derive(Clone, Debug)]
pub struct BootConfig {
    /// `--data-dir`.
    pub data_dir: PathBuf,
    /// `--wal-dir`, if not inside the data directory.
    pub wal_dir: Option<PathBuf>,
    /// `--name`.
    pub name: String,
    /// `--initial-cluster`: names with their peer URLs. Only used by a new member.
    pub initial_cluster: Vec<(String, Vec<String>)>,
    /// `--initial-cluster-token`. Only used by a new member.
    pub token: String,
    /// `--force-new-cluster`: the member keeps its data and removes all other members.
    pub forces_new_cluster: bool,
    /// `--advertise-client-urls`.
    pub client_urls: Vec<String>,
    /// `--hold-cluster-version`.
    pub hold: Option<Version>,
    /// `--quota-backend-bytes`.
    pub quota_bytes: i64,
    /// `--heartbeat-interval`, `--election-timeout` and `--pre-vote`.
    pub timing: Timing,
    /// `--snapshot-count`.
    pub snapshot_count: u64,
    /// How many entries before a snapshot stay in the Raft log, so that slow followers can catch up without a snapshot.
    pub catch_up_entries: u64,
    /// `--max-wals` and `--max-snapshots`.
    pub retention: Retention,
    /// When the write buffer is frozen and committed.
    pub limits: backend::Limits,
    /// `--compaction-batch-limit`.
    pub compaction_batch_limit: usize,
    /// How the backend is defragmented.
    pub defragmentation: backend::Defragmentation,
    /// The minimum lease TTL, in seconds.
    pub min_lease_ttl: i64,
    /// `--max-learners`.
    pub max_learners: usize,
    /// Reject changes of the membership that could cost the quorum (`--strict-reconfig-check`).
    pub checks_reconfiguration: bool,
    /// What auto-compaction keeps; `None`: it is off.
    pub auto_compaction: Option<HistoryKept>,
    /// Whether long leases keep their remaining TTL across a leader change (feature gate `LeaseCheckpoint`).
    pub checkpoints_leases: bool,
    /// The time after which an unused simple token expires (`--auth-token-ttl`).
    pub token_ttl: Duration,
    /// The leader runs one of etcd's periodic corruption checks (`--corrupt-check-time`, gate `CompactHashCheck`).
    pub has_corruption_checks: bool,
    /// Report each applied entry as an [`crate::Event::Applied`] (log level `debug`).
    pub reports_applied: bool,
    /// The size at which the WAL starts a new segment.
    pub segment_size_bytes: u64,

    /// Campaign at once when the leader's process has exited (`--fast-failover`).
    pub fast_failover: bool,
    /// Transfer the leadership away from a slow disk (`--slow-disk-transfer`).
    pub slow_disk_transfer: bool,
    /// `--leader-priority`.
    pub leader_priority: i64,
    /// Defragment, warn of the quota and disarm the own NOSPACE alarm (`--auto-maintenance`).
    pub auto_maintenance: bool,
    /// The prefixes of `--rules-file`, whose usage is counted. [`crate::Input::PrefixRules`] replaces them.
    pub prefix_rules: Option<Arc<admission::prefix::PrefixRules>>,
    /// How long concurrent requests may wait to share a Raft round, up to one tick (`--batch-interval`). Without it, the wait of
    /// writes follows the load.
    pub batch_interval: Option<Duration>,
    /// Bytes of applied entries that stay in memory (contract C16). Four times as many cause a snapshot, and eight times as
    /// many may be uncommitted.
    pub raft_cache_bytes_max: Option<u64>,
    /// The background scrub (`--scrub-interval`), which the driver runs.
    pub scrub: Option<ScrubPace>,
    /// The index file (`--index-file`), whose writer the driver runs. Without it, the first boot reads the whole backend.
    pub index_file: Option<bolt::IndexPolicy>,
    /// How much of the Raft log is kept for members that lag (`--catch-up-max-bytes`).
    pub catch_up: Option<CatchUpLimits>,
    /// The member replaces itself when it is fenced (`--auto-rejoin`).
    pub auto_rejoin: bool,
    /// The driver archives the member's entries once it is ready (`--backup-url`).
    pub is_archived: bool,

    /// What a new member has learned from the others if the cluster exists already (`--initial-cluster-state existing`).
    pub joining: Option<Joining>,
    /// The member joins a cluster without a usable WAL, and may have run before under its ID. These are all members, as a peer
    /// knows them. It does not vote until it has recovered its Raft log from a quorum of the others.
    pub returns_to: Option<Vec<membership::Member>>,
    /// Random, and different in each process. It tells this process's recovery from an earlier one.
    pub entropy: u64,
    /// The wall clock in milliseconds since 1970, for request IDs.
    pub now_ms: u64,
}

impl Default for BootConfig {
    /// A sole member with etcd's defaults. Of oxetcd's own features, those are off that need memory limits or background threads.
    fn default() -> Self {
        Self {
            data_dir: "default.etcd".into(),
            wal_dir: None,
            name: "default".into(),
            initial_cluster: vec![("default".into(), vec!["http://localhost:2380".into()])],
            token: "etcd-cluster".into(),
            forces_new_cluster: false,
            client_urls: vec!["http://localhost:2379".into()],
            hold: None,
            quota_bytes: 0,
            timing: Timing::default(),
            snapshot_count: 10_000,
            catch_up_entries: 5000,
            retention: Retention { wals: 5, snapshots: 5 },
            limits: backend::Limits::default(),
            compaction_batch_limit: 1000,
            defragmentation: backend::Defragmentation::default(),
            min_lease_ttl: 2,
            max_learners: 1,
            checks_reconfiguration: true,
            auto_compaction: None,
            checkpoints_leases: false,
            token_ttl: TOKEN_TTL,
            has_corruption_checks: false,
            reports_applied: false,
            segment_size_bytes: wal::DEFAULT_SEGMENT_SIZE_BYTES,
            fast_failover: true,
            slow_disk_transfer: true,
            leader_priority: 0,
            auto_maintenance: false,
            prefix_rules: None,
            batch_interval: None,
            raft_cache_bytes_max: None,
            scrub: None,
            index_file: None,
            catch_up: None,
            auto_rejoin: false,
            is_archived: false,
            joining: None,
            returns_to: None,
            entropy: 0,
            now_ms: 0,
        }
    }
}

impl BootConfig {
    /// The cluster version to bring the cluster to.
    pub(crate) fn target_version(&self) -> Version {
        self.hold.unwrap_or(types::ETCD_VERSION.level())
    }

    pub(crate) fn apply_options(&self, own: MemberId, log_end: (LogIndex, Term)) -> apply::Options {
        apply::Options {
            own,
            quota: apply::Quota::from_flag(self.quota_bytes),
            min_lease_ttl: self.min_lease_ttl,
            max_learners: self.max_learners,
            log_end,
        }
    }

    pub(crate) fn wall_ns(&self) -> i64 {
        self.now_ms.cast_signed().saturating_mul(1_000_000)
    }
}

/// The objects that a member shares with other threads of its process, through all its boots.
#[derive(Clone, Default)]
pub struct Links {
    /// Lets the request path take work off apply: large responses of writes, and reads during a long entry.
    pub offload: Option<(Arc<apply::DeferredResponses>, Arc<EarlyReads>)>,
    /// With `--standby-url`: an empty data directory becomes that of a standby.
    pub standby: Option<Arc<Standby>>,
    /// Takes the effects of the member's own proposals (`--audit-log`).
    pub receipts: Option<Arc<dyn apply::Receipts>>,
}

/// The IDs of a new member that joins an existing cluster. Its Raft log starts empty, and the leader fills it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Joining {
    /// The cluster's ID.
    pub cluster: ClusterId,
    /// The ID that the member got when it was added.
    pub member: MemberId,
}

/// Raft's heartbeat and election settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// One tick, which is the time between two heartbeats (`--heartbeat-interval`).
    pub tick_interval: Duration,
    /// The election timeout in ticks (`--election-timeout`). Raft randomizes it up to twice this value.
    pub election_ticks: u64,
    /// Whether a pre-vote precedes each election (`--pre-vote`).
    pub has_pre_vote: bool,
    /// Whether most of the first wait for an election is skipped (`--initial-election-tick-advance`).
    pub skips_first_wait: bool,
}

impl Timing {
    /// The time without a leader before an election.
    pub(crate) fn election_timeout(&self) -> Duration {
        self.tick_interval.saturating_mul(u32::try_from(self.election_ticks).unwrap_or(u32::MAX))
    }

    /// The time that a request may wait for a leader: a second more than etcd's `ReqTimeout`, so that its handler times out first.
    pub(crate) fn leader_wait(&self) -> Duration {
        self.election_timeout().saturating_mul(2).saturating_add(Duration::from_secs(6))
    }
}

impl Default for Timing {
    /// etcd's defaults: a heartbeat interval of 100 ms and an election timeout of one second.
    fn default() -> Self {
        Self {
            tick_interval: Duration::from_millis(100),
            election_ticks: 10,
            has_pre_vote: true,
            skips_first_wait: true,
        }
    }
}

/// Source: etcd's server, `simpleTokenTTLDefault`.
const TOKEN_TTL: Duration = Duration::from_mins(5);
