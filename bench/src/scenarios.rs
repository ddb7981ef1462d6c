//! What is measured. A scenario starts servers, puts a load on them and adds figures to its run.

pub(crate) mod audit;
pub(crate) mod auth;
pub(crate) mod backup;
pub(crate) mod compaction;
pub(crate) mod etcd_benchmark;
pub(crate) mod failover;
pub(crate) mod fan_out;
pub(crate) mod high_rtt;
pub(crate) mod idle;
pub(crate) mod keys;
pub(crate) mod kubernetes;
pub(crate) mod kv;
pub(crate) mod large;
pub(crate) mod large_values;
pub(crate) mod leases;
pub(crate) mod lower_bounds;
pub(crate) mod maintenance;
pub(crate) mod overload;
pub(crate) mod ranges;
pub(crate) mod restart;
pub(crate) mod scale;
pub(crate) mod shapes;
pub(crate) mod slow_disk;
pub(crate) mod sustained;
pub(crate) mod watch;

use crate::harness::run::Run;

/// One way to measure a server.
pub(crate) struct Scenario {
    pub(crate) name: &'static str,
    /// For the reader of the table.
    pub(crate) about: &'static str,
    /// Whether a part runs at half of what the other program can do.
    pub(crate) has_half_load: bool,
    /// Whether it runs by default for a plot or for budgets of its own, and never with `GOGC=400`.
    pub(crate) is_drawn: bool,
    /// Whether it waits for no disk, so that the disk cannot spoil a pair.
    pub(crate) only_reads: bool,
    /// Pairs that are enough, however many are asked for.
    pub(crate) pairs_max: usize,
    /// Whether the servers get the environment of their `Program`, so that Go can be run with `GOGC=400`.
    pub(crate) is_tunable: bool,
    /// Whether the baseline is oxetcd without a feature, which Go etcd lacks.
    pub(crate) is_against_itself: bool,
    /// Whether oxetcd runs once, alone, and is judged by criteria.
    pub(crate) has_criteria: bool,
    /// Whether it makes cgroups. Such a scenario runs only by name.
    pub(crate) needs_root: bool,
    /// Names of the helper programs that it needs.
    pub(crate) tools: &'static [&'static str],
    pub(crate) run: fn(&mut Run<'_>) -> anyhow::Result<()>,
}
