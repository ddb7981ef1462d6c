//! Load for one server, and two servers side by side.
//!
//! `bench compare` starts two programs in turn, scenario by scenario, writes the results to a data
//! file and renders docs/benchmarks.md from it; `cargo xtask compare` builds what it needs. The main figure is server CPU
//! per operation: the load generator shares the CPUs, so throughput depends on it too.
//!
//! There are four layers, from the bottom up. Each imports only from those before it, which `cargo xtask tidy` checks.
//!
//! 1. [`harness`]: servers, clients, load generation, measurement, and one run with its figures. It knows no scenario.
//! 2. [`scenarios`]: what is measured. A scenario may use another, but there is no cycle.
//! 3. [`report`]: saved results, budgets, tables and plots.
//! 4. [`commands`]: the command line, and the table of scenarios.

mod commands;
mod harness;
mod report;
mod scenarios;

use clap::Parser;

/// That of the server, so that `bench index` tells what memory it takes there.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> anyhow::Result<()> {
    commands::run(commands::Arguments::parse())
}
