//! The flags that say how long and how large a run is, and where it writes.

use std::path::PathBuf;

use clap::Args;

/// How much is done.
#[derive(Clone, Debug, Args)]
pub(crate) struct Extent {
    /// Where data directories are made and removed; on a real disk
    #[arg(long)]
    pub(crate) dir: PathBuf,
    /// Where `compare` keeps the figures of each run, and where a failed run leaves its errors and server logs
    #[arg(long, default_value = "target/bench")]
    pub(crate) results: PathBuf,
    /// A RAM disk with 1 GB free, for the scenario defrag
    #[arg(long, default_value = "/dev/shm")]
    pub(crate) ram_dir: PathBuf,
    /// Of each measurement
    #[arg(long, default_value_t = FULL_SECONDS)]
    pub(crate) seconds: f64,
    /// Keys, revisions or leases where the scenario is about having many
    #[arg(long, default_value_t = 1_000_000)]
    pub(crate) many: u64,
    /// Writes per second in the scenario sustained; its gets are a fifth of that
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(10..=100_000))]
    pub(crate) write_rate: u32,
    /// Only these loads of the scenario overload or shapes; saves no results
    // Each command restricts the values to the loads that exist.
    #[arg(long, value_delimiter = ',')]
    pub(crate) loads: Vec<String>,
    /// Whether this is a smoke test.
    #[arg(skip)]
    pub(crate) is_short: bool,
}

/// The length of each measurement in a full run.
pub(crate) const FULL_SECONDS: f64 = 20.0;
