//! The settings beyond etcd's, drawn from a seed.

use node::{Features, ScrubPace};
use std::time::Duration;
use stdx::prng::Prng;

/// The default is that of the server, without the scrub.
#[derive(Clone, Debug)]
pub struct Drawn {
    fast_failover: bool,
    slow_disk_transfer: bool,
    auto_maintenance: bool,
    batch_interval: Duration,
    raft_cache_bytes_max: Option<u64>,
    scrub: Option<ScrubPace>,
    has_index_file: bool,
    /// The cap on the log that is kept for lagging members.
    pub catch_up_bytes_max: Option<u64>,
    /// All members archive to one store (`--backup-url`).
    pub archives: bool,
    /// One member takes no part in history reports, as if it were Go etcd.
    pub has_silent_member: bool,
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
            catch_up_bytes_max: None,
            archives: false,
            has_silent_member: false,
            loses_history_files: false,
            hash_ns: 0,
            priorities: [0; 3],
        }
    }
}

impl Drawn {
    /// Its draws are independent of all others of the seed.
    pub fn draw(seed: u64) -> Self {
        let mut rng = Prng::new(!seed);
        Self {
            fast_failover: rng.chance(4, 5),
            slow_disk_transfer: rng.chance(4, 5),
            auto_maintenance: rng.chance(1, 2),
            // Long in some runs, as simulated clients are too slow for batching otherwise.
            batch_interval: Duration::from_millis([0, 3, 3, 25, 25][rng.below(5) as usize]),
            // So small that entries are read back from the WAL.
            raft_cache_bytes_max: rng.chance(1, 3).then(|| 1 << rng.below(12)),
            scrub: rng
                .chance(1, 2)
                .then_some(ScrubPace { interval_ns: 2_000_000_000, bytes_per_second: 4 << 20 }),
            hash_ns: 0,
            has_silent_member: rng.chance(1, 4),
            loses_history_files: rng.chance(1, 3),
            archives: rng.chance(1, 3),
            has_index_file: rng.chance(2, 3),
            catch_up_bytes_max: rng.chance(1, 2).then(|| 2048 << rng.below(6)),
            priorities: [0; 3],
        }
    }

    /// With priorities for a quarter of the seeds.
    pub fn draw_with_priorities(seed: u64) -> Self {
        let mut rng = Prng::new(seed.rotate_left(32));
        let priorities = [(); 3].map(|()| rng.below(5).cast_signed() - 2);
        Self::draw(seed).with_priorities(if rng.chance(1, 4) { priorities } else { [0; 3] })
    }

    /// For runs that promise how soon a failed leader is replaced.
    pub fn with_failover(self) -> Self {
        Self { fast_failover: true, slow_disk_transfer: true, priorities: [0; 3], ..self }
    }

    #[cfg(test)]
    pub fn without_slow_disk_transfer(self) -> Self {
        Self { slow_disk_transfer: false, ..self }
    }

    pub fn with_priorities(self, priorities: [i64; 3]) -> Self {
        Self { priorities, ..self }
    }

    pub fn of_node(&self) -> Features {
        let mut features = Features::default();
        features.fast_failover = self.fast_failover;
        features.slow_disk_transfer = self.slow_disk_transfer;
        features.auto_maintenance = self.auto_maintenance;
        // The default is left unset, so that the wait follows the rounds.
        features.batch_interval = Some(self.batch_interval).filter(|it| *it != Duration::from_millis(3));
        features.raft_cache_bytes_max = self.raft_cache_bytes_max;
        features.scrub = self.scrub;
        features.index_file = self.has_index_file.then(crate::machine::index_policy);
        features.catch_up = self.catch_up_bytes_max.map(|bytes_max| {
            let mut limits = node::CatchUpLimits::default();
            (limits.bytes_max, limits.database_bytes_min, limits.free_bytes_min) = (bytes_max, 0, 0);
            limits
        });
        features
    }
}
