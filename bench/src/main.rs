//! Load for one server, and two servers side by side.
//!
//! `bench compare` starts two programs in turn, scenario by scenario, writes the results to a data
//! file and renders docs/benchmarks.md from it; `cargo xtask compare` builds what it needs. The main figure is server CPU
//! per operation: the load generator shares the CPUs, so throughput depends on it too.

mod commands;
mod harness;
mod report;
mod scenarios;

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};

use crate::commands::{compare, index, null_server, profile, raft_core, repeatability, train};
use crate::report::{data, page};
use crate::scenarios::lower_bounds;

/// That of the server, so that `bench index` tells what memory it takes there.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Measures etcd servers.
#[derive(Debug, Parser)]
#[command(name = "bench", args_override_self = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Runs two servers in turn, one scenario after the other, and prints tables
    Compare(compare::Compare),
    /// Renders the tables and plots of a page from its data file
    Render {
        #[arg(default_value = "docs/benchmarks.md")]
        page: PathBuf,
    },
    /// Lists the ratios on which two data files disagree
    Agree(repeatability::Agree),
    /// Runs one server, and draws where its CPU time and its allocations go
    Profile(profile::Profile),
    /// Runs scenarios once on one server, and prints their figures
    Train(train::Train),
    /// Measures the key index alone
    Index(index::IndexArguments),
    /// Runs the Raft core and Go's raft library in turn, and prints a table
    Consensus(Consensus),
    /// A server whose puts do nothing: a floor for `compare`
    #[command(hide = true)]
    Null {
        address: SocketAddr,
        /// Answers as real puts are answered: by another thread
        #[arg(long)]
        through_thread: bool,
        /// The same, after a sync of this file
        #[arg(long)]
        sync_to: Option<PathBuf>,
    },
    /// A server that answers without looking: another floor
    #[command(hide = true)]
    Sink { address: SocketAddr },
}

#[derive(Debug, Args)]
struct Consensus {
    /// Go's side: target/interop/bin/raft-oracle, made by `cargo xtask oracle`
    #[arg(long)]
    theirs: PathBuf,
    /// Pairs of runs
    #[arg(long, default_value_t = 5)]
    rounds: usize,
}

fn main() -> anyhow::Result<()> {
    match Arguments::parse().command {
        Command::Compare(compare) => compare::run(compare),
        Command::Render { page } => page::publish(&page, &data::read(&page::data_file(&page))?),
        Command::Agree(agree) => repeatability::run(&agree),
        Command::Profile(profile) => profile::run(&profile),
        Command::Train(train) => train::run(&train),
        Command::Index(index) => index::run(&index),
        Command::Consensus(Consensus { theirs, rounds }) => raft_core::compare(&theirs, rounds),
        Command::Null { address, through_thread, sync_to } => {
            let synced = sync_to.as_deref().map(lower_bounds::Synced::create).transpose()?;
            null_server::serve(address, through_thread, synced)
        }
        Command::Sink { address } => lower_bounds::sink(address),
    }
}
