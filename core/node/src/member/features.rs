//! What an oxetcd member does beyond etcd, as one value that every boot is given.

use crate::member::integrity::scrub::ScrubPace;
use crate::member::requests::early_reads::EarlyReads;
use std::sync::Arc;
use std::time::Duration;

/// The settings of [`crate::Runtime`] that etcd has no flag for.
#[derive(Clone)]
pub struct Features {
    /// Campaign at once when the leader's process has exited (`--fast-failover`).
    pub fast_failover: bool,
    /// Transfer the leadership away from a slow disk (`--slow-disk-transfer`).
    pub slow_disk_transfer: bool,
    /// Defragment, warn of the quota and disarm the own NOSPACE alarm (`--auto-maintenance`).
    pub auto_maintenance: bool,
    /// How long concurrent requests may wait to share a Raft round, up to one tick (`--batch-interval`). Without it, the wait of
    /// writes follows the load.
    pub batch_interval: Option<Duration>,
    /// Bytes of applied entries that stay in memory (contract C16). Four times as many cause a snapshot, and eight times as
    /// many may be uncommitted.
    pub raft_cache_bytes_max: Option<u64>,
    /// The background scrub (`--scrub-interval`), which the driver runs.
    pub scrub: Option<ScrubPace>,
    /// The scrub reads a large database faster than its pace says, so that a pass takes at most an hour.
    pub scrub_follows_size: bool,
    /// The index file (`--index-file`), whose writer the driver runs. Without it, the first boot reads the whole backend.
    pub index_file: Option<bolt::IndexPolicy>,
    /// How much of the Raft log is kept for members that lag (`--catch-up-max-bytes`).
    pub catch_up: Option<crate::CatchUpLimits>,
    /// Lets the request path take work off apply: large responses of writes, and reads during a long entry.
    pub offload: Option<(Arc<apply::DeferredResponses>, Arc<EarlyReads>)>,
    /// The member replaces itself when it is fenced (`--auto-rejoin`).
    pub auto_rejoin: bool,
    /// The leader runs one of etcd's periodic corruption checks (`--corrupt-check-time`, gate `CompactHashCheck`).
    pub has_corruption_checks: bool,
    /// `--leader-priority`.
    pub leader_priority: i64,
    /// With `--standby-url`: an empty data directory becomes that of a standby.
    pub standby: Option<Arc<crate::standby::Standby>>,
    /// The member joins a cluster without a usable WAL, and may have run before under its ID. These are all members, as a peer
    /// knows them. It does not vote until it has recovered its Raft log from a quorum of the others.
    pub returns_to: Option<Vec<membership::Member>>,
    /// Random, and different in each process. It tells this process's recovery from an earlier one.
    pub entropy: u64,
    /// Report each applied entry as an [`crate::Event::Applied`] (log level `debug`).
    pub reports_applied: bool,
    /// The driver archives the member's entries once it is ready (`--backup-url`).
    pub is_archived: bool,
    /// Takes the effects of the member's own proposals (`--audit-log`).
    pub receipts: Option<Arc<dyn apply::Receipts>>,
    /// The driver performs [`crate::Action::Wal`] instead of [`crate::Output::PerformLog`], so that polling reads and writes
    /// no file.
    pub runs_wal_turns: bool,
}

impl Default for Features {
    fn default() -> Self {
        Self {
            fast_failover: true,
            slow_disk_transfer: true,
            auto_maintenance: false,
            batch_interval: None,
            raft_cache_bytes_max: None,
            scrub: None,
            scrub_follows_size: false,
            index_file: None,
            catch_up: None,
            offload: None,
            auto_rejoin: false,
            has_corruption_checks: false,
            leader_priority: 0,
            standby: None,
            returns_to: None,
            entropy: 0,
            reports_applied: false,
            is_archived: false,
            receipts: None,
            runs_wal_turns: false,
        }
    }
}
