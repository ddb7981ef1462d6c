//! The settings beyond etcd's, drawn from a seed.

use super::SECOND_NS;
use node::{Features, ScrubPace};
use std::time::Duration;
use stdx::prng::Prng;

const SCRUB: ScrubPace = ScrubPace { interval_ns: 2 * SECOND_NS, bytes_per_second: 4 << 20 };

/// The default is that of the server, without the scrub.
#[derive(Clone, Debug)]
pub struct Drawn {
    fast_failover: bool,
    pub slow_disk_transfer: bool,
    pub auto_maintenance: bool,
    batch_interval: Duration,
    pub raft_cache_bytes_max: Option<u64>,
    scrub: Option<ScrubPace>,
    has_index_file: bool,
    /// `--auto-rejoin`.
    pub auto_rejoin: bool,
    /// `--corrupt-check-time`: a member whose keys differ waits for the alarm instead of exiting.
    pub has_corruption_checks: bool,
    /// The cap on the log that is kept for lagging members.
    pub catch_up_bytes_max: Option<u64>,
    /// All members archive to one store (`--backup-url`).
    pub archives: bool,
    /// One member takes no part in history reports, as if it were Go etcd.
    pub has_silent_member: bool,
    /// All members do.
    pub all_are_silent: bool,
    pub auto_compaction: bool,
    /// These are the defaults of the Helm chart.
    pub is_chart: bool,
    /// Members often start without their history file, as after a spell under Go etcd.
    pub loses_history_files: bool,
    /// How long HashKV takes.
    pub hash_ns: u64,
    /// `--leader-priority` of the first members.
    pub priorities: [i64; 3],
}

impl Default for Drawn {
    fn default() -> Self {
        Self {
            fast_failover: true,
            slow_disk_transfer: true,
            auto_maintenance: false,
            batch_interval: Duration::from_millis(3),
            raft_cache_bytes_max: None,
            scrub: None,
            has_index_file: false,
            auto_rejoin: false,
            has_corruption_checks: false,
            catch_up_bytes_max: None,
            archives: false,
            has_silent_member: false,
            all_are_silent: false,
            auto_compaction: false,
            is_chart: false,
            loses_history_files: false,
            hash_ns: 0,
            priorities: [0; 3],
        }
    }
}

impl Drawn {
    /// The chart's defaults, with sizes and periods scaled down.
    pub fn chart() -> Self {
        Self {
            is_chart: true,
            auto_maintenance: true,
            auto_compaction: true,
            auto_rejoin: true,
            scrub: Some(SCRUB),
            has_index_file: true,
            catch_up_bytes_max: Some(64 << 10),
            ..Self::default()
        }
    }

    pub fn draw(seed: u64) -> Self {
        let mut rng = Prng::new(!seed);
        if rng.chance(1, 8) {
            return Self { archives: rng.chance(1, 3), ..Self::chart() };
        }
        Self {
            fast_failover: rng.chance(4, 5),
            slow_disk_transfer: rng.chance(4, 5),
            auto_maintenance: rng.chance(1, 2),
            // Long in some runs, as simulated clients are too slow for batching otherwise.
            batch_interval: Duration::from_millis([0, 3, 3, 25, 25][rng.below(5) as usize]),
            // So small that entries are read back from the WAL.
            raft_cache_bytes_max: rng.chance(1, 3).then(|| 1 << rng.below(12)),
            scrub: rng.chance(1, 2).then_some(SCRUB),
            is_chart: false,
            all_are_silent: rng.chance(1, 12),
            auto_compaction: rng.chance(1, 6),
            has_silent_member: rng.chance(1, 4),
            loses_history_files: rng.chance(1, 3),
            archives: rng.chance(1, 4),
            has_index_file: rng.chance(2, 3),
            catch_up_bytes_max: rng.chance(1, 2).then(|| 2048 << rng.below(6)),
            auto_rejoin: rng.chance(1, 2),
            has_corruption_checks: rng.chance(1, 3),
            // On both sides of the times after which a member counts a failed round as slow, and stops waiting for one.
            hash_ns: [1, 1, 1, 6, 6, 40].get(rng.below(24) as usize).unwrap_or(&0) * SECOND_NS,
            priorities: if rng.chance(1, 4) {
                [(); 3].map(|()| rng.below(5).cast_signed() - 2)
            } else {
                [0; 3]
            },
        }
    }

    /// For runs that promise how soon a failed leader is replaced.
    pub fn with_failover(self) -> Self {
        Self { fast_failover: true, slow_disk_transfer: true, priorities: [0; 3], ..self }
    }

    /// Each setting that differs between runs, and whether this run has it.
    fn settings(&self) -> [(&'static str, bool); 19] {
        // Without `..`, so that a new field does not compile until it is listed.
        let Self {
            fast_failover,
            slow_disk_transfer,
            auto_maintenance,
            batch_interval,
            raft_cache_bytes_max,
            scrub,
            has_index_file,
            auto_rejoin,
            has_corruption_checks,
            catch_up_bytes_max,
            archives,
            has_silent_member,
            all_are_silent,
            auto_compaction,
            is_chart,
            loses_history_files,
            hash_ns,
            priorities,
        } = *self;
        [
            ("runs without fast failover", !fast_failover),
            ("runs without slow-disk transfer", !slow_disk_transfer),
            ("runs with auto-maintenance", auto_maintenance),
            ("runs without batching", batch_interval.is_zero()),
            ("runs with long batches", batch_interval > Self::default().batch_interval),
            ("runs with a small Raft cache", raft_cache_bytes_max.is_some()),
            ("runs with the scrub", scrub.is_some()),
            ("runs with the index file", has_index_file),
            ("runs with auto-rejoin", auto_rejoin),
            ("runs with corruption checks", has_corruption_checks),
            ("runs with a catch-up log", catch_up_bytes_max.is_some()),
            ("runs with continuous backup", archives),
            ("runs with a Go member", has_silent_member),
            ("runs with Go peers only", all_are_silent),
            ("runs with auto-compaction", auto_compaction),
            ("runs with the chart's settings", is_chart),
            ("runs that lose history files", loses_history_files),
            ("runs with a slow hash", hash_ns > 0),
            ("runs with priorities", priorities != [0; 3]),
        ]
    }

    /// The names of the settings that this run has.
    pub fn names(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.settings().into_iter().filter_map(|(name, is_set)| is_set.then_some(name))
    }

    #[cfg(test)]
    pub fn all_names() -> impl Iterator<Item = &'static str> {
        Self::default().settings().into_iter().map(|(name, _)| name)
    }

    /// The time that slow hashes may add to a start: one round that is in flight, and four that a compaction spoils.
    pub fn hash_rounds_ns(&self) -> u64 {
        5 * self.hash_ns
    }

    pub fn of_node(&self) -> Features {
        let mut features = Features::default();
        features.fast_failover = self.fast_failover;
        features.slow_disk_transfer = self.slow_disk_transfer;
        features.auto_maintenance = self.auto_maintenance;
        // The default is left unset, so that the wait follows the rounds.
        features.batch_interval = Some(self.batch_interval).filter(|it| *it != Duration::from_millis(3));
        features.raft_cache_bytes_max = self.raft_cache_bytes_max;
        features.asks_peers = true;
        features.is_archived = self.archives;
        features.scrub = self.scrub;
        features.auto_rejoin = self.auto_rejoin;
        features.has_corruption_checks = self.has_corruption_checks;
        features.index_file = self.has_index_file.then(crate::machine::index_policy);
        features.catch_up = self.catch_up_bytes_max.map(|bytes_max| {
            let mut limits = node::CatchUpLimits::default();
            (limits.bytes_max, limits.database_bytes_min, limits.free_bytes_min) = (bytes_max, 0, 0);
            limits
        });
        features
    }
}
