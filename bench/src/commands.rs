//! The command line: each subcommand has a module, and [`table`] lists the scenarios that they can run.

mod compare;
mod index;
mod null_server;
mod profile;
mod raft_core;
mod render;
mod repeatability;
mod sink_server;
mod table;
mod train;

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};

use crate::harness::disk::Synced;

/// Measures etcd servers.
#[derive(Debug, Parser)]
#[command(name = "bench", args_override_self = true)]
pub(crate) struct Arguments {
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

pub(crate) fn run(arguments: Arguments) -> anyhow::Result<()> {
    match arguments.command {
        Command::Compare(compare) => compare::run(compare),
        Command::Render { page } => render::run(&page),
        Command::Agree(agree) => repeatability::run(&agree),
        Command::Profile(profile) => profile::run(&profile),
        Command::Train(train) => train::run(&train),
        Command::Index(index) => index::run(&index),
        Command::Consensus(Consensus { theirs, rounds }) => raft_core::compare(&theirs, rounds),
        Command::Null { address, through_thread, sync_to } => {
            let synced = sync_to.as_deref().map(Synced::create).transpose()?;
            null_server::serve(address, through_thread, synced)
        }
        Command::Sink { address } => sink_server::serve(address),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::extent::FULL_SECONDS;

    /// Scenarios, pairs and seconds.
    fn plan(flags: &str) -> anyhow::Result<(Vec<&'static str>, usize, f64)> {
        let line = format!("bench compare --ours a --theirs b --dir c {flags}");
        let Command::Compare(compare) = Arguments::try_parse_from(line.split_whitespace())?.command else {
            unreachable!()
        };
        let names = compare.chosen()?.iter().map(|scenario| scenario.name).collect();
        Ok((names, compare.pairs, compare.extent.seconds))
    }

    #[test]
    fn the_default_is_the_published_set() {
        let has =
            |flags| ["slow-leader", "put-tls", "sizes"].map(|name| plan(flags).unwrap().0.contains(&name));
        assert_eq!(has(""), [true, false, true]);
        assert_eq!(has("--all"), [true, true, true]);
        assert_eq!(has("--plots"), [true, true, true]);
        assert!(plan("--only put,nothing").unwrap_err().to_string().contains("\"nothing\""));
    }

    #[test]
    fn explicit_flags_override_the_method() {
        assert_eq!(plan("--only put").unwrap(), (vec!["put"], 3, 2.0));
        assert_eq!(plan("--only put --all").unwrap(), (vec!["put"], 7, FULL_SECONDS));
        assert_eq!(plan("--only put --all --pairs 1 --seconds 5 --dir d").unwrap(), (vec!["put"], 1, 5.0));
    }

    #[test]
    fn each_command_accepts_only_the_loads_that_exist() {
        for command in
            ["compare --ours a --theirs b", "profile put --program a", "train --program a --only put"]
        {
            let is_accepted = |loads| {
                let line = format!("bench {command} --dir c --loads {loads}");
                Arguments::try_parse_from(line.split_whitespace()).is_ok()
            };
            assert_eq!(["txn-128,range-point", "nothing"].map(is_accepted), [true, false], "{command}");
        }
    }
}
