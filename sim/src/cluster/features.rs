//! The settings beyond etcd's, drawn from a seed.

use super::SECOND_NS;
use crate::shape::pick;
use node::{BootConfig, ScrubPace};
use std::time::Duration;
use stdx::prng::Prng;

const SCRUB: ScrubPace = ScrubPace { interval: Duration::from_secs(2), bytes_per_second: 4 << 20 };
const BATCH_INTERVAL: Duration = Duration::from_millis(3);

/// Each setting has its default, the name under which other values are counted, and how a seed draws it.
macro_rules! settings {
    (|$rng:ident| $($(#[$doc:meta])* $field:ident: $type:ty = $default:expr, $name:literal, $draw:expr;)*) => {
        /// The default is that of the server, without the scrub.
        #[derive(Clone, Debug)]
        pub struct Drawn {
            $($(#[$doc])* pub $field: $type,)*
        }

        impl Default for Drawn {
            fn default() -> Self {
                Self { $($field: $default,)* }
            }
        }

        impl Drawn {
            fn draw_each($rng: &mut Prng) -> Self {
                Self { $($field: $draw,)* }
            }

            /// Each setting that differs between runs, and whether this run has it.
            fn settings(&self) -> Vec<(&'static str, bool)> {
                vec![
                    $(($name, self.$field != Self::default().$field),)*
                    ("runs without batching", self.batch_interval.is_zero()),
                    ("runs with long batches", self.batch_interval > BATCH_INTERVAL),
                ]
            }
        }
    };
}

settings! { |rng|
    fast_failover: bool = true, "runs without fast failover", rng.chance(4, 5);
    slow_disk_transfer: bool = true, "runs without slow-disk transfer", rng.chance(4, 5);
    auto_maintenance: bool = false, "runs with auto-maintenance", rng.chance(1, 2);
    /// Long in some runs, as simulated clients are too slow for batching otherwise.
    batch_interval: Duration = BATCH_INTERVAL, "runs with a fixed batch interval",
        Duration::from_millis(pick(rng, &[0, 3, 3, 25, 25]));
    /// So small that entries are read back from the WAL.
    raft_cache_bytes_max: Option<u64> = None, "runs with a small Raft cache",
        rng.chance(1, 3).then(|| 1 << rng.below(12));
    scrubs: bool = false, "runs with the scrub", rng.chance(1, 2);
    is_chart: bool = false, "runs with the chart's settings", false;
    /// No member sends or takes oxetcd's own messages, as if it were Go etcd.
    all_are_silent: bool = false, "runs with Go peers only", rng.chance(1, 12);
    auto_compaction: bool = false, "runs with auto-compaction", rng.chance(1, 6);
    has_silent_member: bool = false, "runs with a Go member", rng.chance(1, 4);
    /// Members often start without their history file, as after a spell under Go etcd.
    loses_history_files: bool = false, "runs that lose history files", rng.chance(1, 3);
    archives: bool = false, "runs with continuous backup", rng.chance(1, 4);
    has_index_file: bool = false, "runs with the index file", rng.chance(2, 3);
    /// The cap on the log that is kept for lagging members.
    catch_up_bytes_max: Option<u64> = None, "runs with a catch-up log",
        rng.chance(1, 2).then(|| 2048 << rng.below(6));
    auto_rejoin: bool = false, "runs with auto-rejoin", rng.chance(1, 2);
    /// `--corrupt-check-time`: a member whose keys differ waits for the alarm instead of exiting.
    has_corruption_checks: bool = false, "runs with corruption checks", rng.chance(1, 3);
    /// How long HashKV takes: on both sides of the times after which a member counts a failed round as slow, and stops waiting for one.
    hash_ns: u64 = 0, "runs with a slow hash",
        [1, 1, 1, 6, 6, 40].get(rng.below(24) as usize).unwrap_or(&0) * SECOND_NS;
    /// `--leader-priority` of the first members.
    priorities: [i64; 3] = [0; 3], "runs with priorities",
        if rng.chance(1, 4) { [(); 3].map(|()| rng.below(5).cast_signed() - 2) } else { [0; 3] };
    has_prefix_rules: bool = false, "runs with prefix rules", rng.chance(1, 2);
}

impl Drawn {
    /// The chart's defaults, with sizes and periods scaled down.
    pub fn chart() -> Self {
        Self {
            is_chart: true,
            auto_maintenance: true,
            auto_compaction: true,
            auto_rejoin: true,
            scrubs: true,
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
        Self::draw_each(&mut rng)
    }

    /// For runs that promise how soon a failed leader is replaced.
    pub fn with_failover(self) -> Self {
        Self { fast_failover: true, slow_disk_transfer: true, priorities: [0; 3], ..self }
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

    /// The time from the last write until a member has a hash, if automatic compactions have spoiled its slow rounds until then: two
    /// more spoiled rounds, a pause as long as ten, and two for a result and its confirmation.
    pub fn hash_retry_ns(&self) -> u64 {
        if self.auto_compaction { 14 * self.hash_ns } else { 0 }
    }

    pub fn of_node(&self) -> BootConfig {
        BootConfig {
            fast_failover: self.fast_failover,
            slow_disk_transfer: self.slow_disk_transfer,
            auto_maintenance: self.auto_maintenance,
            // The default is left unset, so that the wait follows the rounds.
            batch_interval: Some(self.batch_interval).filter(|it| *it != BATCH_INTERVAL),
            raft_cache_bytes_max: self.raft_cache_bytes_max,
            is_archived: self.archives,
            prefix_rules: self.has_prefix_rules.then(|| crate::usage::rules(0)),
            scrub: self.scrubs.then_some(SCRUB),
            auto_rejoin: self.auto_rejoin,
            has_corruption_checks: self.has_corruption_checks,
            index_file: self.has_index_file.then(crate::machine::index_policy),
            catch_up: self.catch_up_bytes_max.map(|bytes_max| node::CatchUpLimits {
                bytes_max,
                database_bytes_min: 0,
                free_bytes_min: 0,
            }),
            ..BootConfig::default()
        }
    }
}
