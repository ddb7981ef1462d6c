//! Project tasks, run as `cargo xtask <task>`.
//!
//! Layer: above everything; no crate depends on it. Each task is a module; `check`, `ci` and `qualify` run the others.
//! Nothing here is part of the product.

mod advisories;
mod apps;
mod artifacts;
mod bit_flips;
mod book;
mod chart;
mod ci;
mod codegen;
mod compare;
mod conda;
mod cpu;
mod debian;
mod dist;
mod footprint;
mod fuzz;
mod go_lint;
mod go_tests;
mod interop;
mod kubernetes;
mod mixes;
mod model;
mod mutants;
mod oracle;
mod patroni;
mod prerequisites;
mod process;
mod qualify;
mod robustness;
mod runbooks;
mod script_lint;
mod sim;
mod steps;
mod suites;
mod table;
mod tally;
mod tidy;
mod tools;

use clap::{Parser, Subcommand};
use std::path::PathBuf;
use std::process::ExitCode;

#[derive(Parser)]
#[command(name = "cargo xtask", about = "Tasks of this project")]
struct Arguments {
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Before a commit: lints, unit tests, every simulator mode, and a selection of the tests against Go etcd.
    Check,
    /// Runs every check and test that CI runs.
    Ci {
        /// Runs only these steps, separated by commas.
        #[arg(long, value_delimiter = ',')]
        only: Vec<String>,
    },
    /// Before a release: the long suites. Resumes after an interruption. Needs root.
    Qualify(qualify::Options),
    /// Writes the Rust sources of the .proto files; they are committed.
    Codegen {
        /// Writes nothing; fails if the committed sources are not what would be written.
        #[arg(long)]
        check: bool,
    },
    /// Checks layers, dependencies, file lengths and other rules that the compiler does not know.
    Tidy,
    /// Checks the lock files against the RustSec database with cargo-audit.
    Advisories {
        /// For `cargo audit`.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Builds static binaries as a tarball, an OCI image and a Debian package, into target/dist.
    Dist(dist::Options),
    /// Builds the manual as a static site with mdBook, into target/book, and checks its links.
    Book(book::Options),
    /// Builds the reference programs (Go etcd 3.4 to 3.7, bbolt) into target/interop/bin.
    InteropTools,
    /// Builds our programs and the reference programs, then runs the tests in tests/interop.
    Interop {
        /// Runs only the tests whose name contains this.
        filter: Option<String>,
    },
    /// Runs clusters of real processes while they are killed, paused, cut off, and lose disk and power.
    Soak {
        /// How long; each round is judged before the next one begins.
        #[arg(long, default_value_t = 30)]
        minutes: u64,
    },
    /// Keeps 30 leases of 5 s alive while three members from ./build (or of OXETCD_BIN) lose their leader. Needs root.
    LeaderLosses {
        /// How often; the leader is killed, paused and given a hung disk in turn.
        #[arg(long, default_value_t = 20)]
        losses: u32,
    },
    /// Compares the client library and grpc-proxy with Go's under faults of members, links and load balancers.
    ClientMatrix {
        /// Comma-separated names of faults, or `all`.
        #[arg(long, default_value = "all")]
        faults: String,
    },
    /// Archives three members to S3 under load, leader kills and outages, then compares restores with the live cluster.
    Restores {
        /// Number of restores, each to a random revision; every 25 add three kills and two outages.
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
        count: u64,
        /// Seed of the load, the faults and the revisions.
        #[arg(long, default_value_t = 1)]
        seed: u64,
    },
    /// Kills three members that archive to S3 under 1,000 puts/s, promotes their standby, and checks its lag.
    SiteLosses {
        /// Number of losses.
        #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
        count: u64,
        /// Seconds of load before each.
        #[arg(long, default_value_t = 12, value_parser = clap::value_parser!(u64).range(3..))]
        seconds: u64,
        /// Keys of the large standby whose promotion is timed.
        #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(100..))]
        keys: u64,
        /// Fails if the lag at p99, or a promotion, exceeds so many milliseconds.
        #[arg(long, default_value_t = 2000)]
        bound_ms: u64,
    },
    /// Switches three members over to their standby under 1,000 puts/s, and checks that no write is lost.
    Switchovers {
        /// Number of switchovers; every third has a bucket at 450 ms and 20 Mbit/s.
        #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
        count: u64,
        /// Seconds of load before and after each.
        #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u64).range(1..))]
        seconds: u64,
        /// Fails if writes pause for more than so many milliseconds with the nearby bucket.
        #[arg(long, default_value_t = 2000)]
        bound_ms: u64,
    },
    /// Runs mixed clusters, migrations and rollbacks with eight releases of Go etcd, from 3.4.23 on.
    Releases,
    /// Upgrades a cluster with a backup and a standby from the last release of oxetcd under load, and rolls it back.
    Upgrade,
    /// Flips bits in stopped members, and kills members and alternates them with Go etcd; no wrong response or false alarm is allowed.
    BitFlips(bit_flips::Options),
    /// Runs seeded mixes of clients against the etcd of ./build (or OXETCD_BIN) and Go etcd in memory cgroups. Needs root.
    Mixes(mixes::Options),
    /// Runs seeded workloads on Go etcd, then on the etcd of ./build (or OXETCD_BIN) with the space and memory that Go needed. Needs root.
    Footprint(footprint::Options),
    /// Runs seeded operator actions on Go etcd, then on the programs of ./build (or OXETCD_BIN), which must serve where Go does. Needs root.
    Runbooks(runbooks::Options),
    /// Migrates the v2 cluster of Patroni and PostgreSQL from Go etcd 3.5 to oxetcd (or OXETCD_BIN), then fails over; also on the v3 API with auth.
    Patroni,
    /// Migrates the cluster of Vault, Traefik and CoreDNS from Go etcd to oxetcd (or OXETCD_BIN), then kills its leader.
    Apps {
        /// The Go etcd release to start on: 3.5, 3.6, 3.7, or a pinned patch release such as 3.5.16.
        #[arg(long, default_value = "3.6")]
        from: String,
    },
    /// Migrates the cluster of a real kube-apiserver from Go etcd to the dist build (or OXETCD_BIN) and back, under load.
    Kubernetes {
        /// The Go etcd release to start on and roll back to: 3.5, 3.6, 3.7, or a pinned patch release such as 3.5.16.
        /// The default is the release that kubeadm installs.
        #[arg(long)]
        from: Option<String>,
        /// Instead, switches it over to a standby, then loses that site too.
        #[arg(long)]
        standby: bool,
    },
    /// Builds and runs the fuzz targets in fuzz/; what they find lands in target/fuzz/findings.
    Fuzz {
        /// Runs only this one: wal, snap, bolt, checksums, proto, membership, grpc, gateway, dns, tokens, flags or boot.
        target: Option<String>,
        /// How long each runs, in seconds; the build comes on top.
        #[arg(long, default_value_t = 15)]
        seconds: u64,
        /// Gives the target this input once instead.
        #[arg(long, requires = "target")]
        replay: Option<PathBuf>,
    },
    /// Simulates members whose disks crash and fail, by seed; `cargo xtask sim --help` has its options.
    #[command(disable_help_flag = true)]
    Sim {
        /// For the simulator.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Runs every mode of the simulator.
    SimAll {
        /// For each mode: --seed, and --count or --minutes.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, required = true)]
        arguments: Vec<String>,
    },
    /// Searches all runs of small Raft clusters up to a number of faults; `cargo xtask model --help` has its options.
    #[command(disable_help_flag = true)]
    Model {
        /// For the search.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Takes one rule at a time out of a copy of the production code. The simulator must find each of these bugs.
    Mutants(mutants::Options),
    /// Compares our consensus with Go's raft library, step by step; `cargo xtask oracle --help` has its options.
    #[command(disable_help_flag = true)]
    Oracle {
        /// For the comparison.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Measures oxetcd (or OXETCD_BIN) and Go etcd in turn, and writes docs/benchmarks.md; `cargo xtask compare --help` has its options.
    #[command(disable_help_flag = true)]
    Compare {
        /// For `bench compare`.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Draws where the time and the allocations of our server go in a scenario, such as put; into target/profile.
    #[command(disable_help_flag = true)]
    Profile {
        /// For `bench profile`.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Fetches etcd's own black-box tests and runs those that must pass, or all, with our programs.
    Suites {
        /// Runs only the tests whose name contains this.
        filter: Option<String>,
        /// Runs the others too; what passes of them is listed.
        #[arg(long)]
        all: bool,
    },
    /// Fetches etcd's own robustness suite and runs its regression scenarios and exploratory rounds on our etcd.
    Robustness(robustness::Options),
    /// Tests the Helm chart and the image on a one-node Kubernetes in its own namespaces. Needs root.
    Chart(chart::Options),
}

fn main() -> ExitCode {
    match run(Arguments::parse().task) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(task: Task) -> anyhow::Result<()> {
    match task {
        Task::Codegen { check: false } => codegen::write(),
        Task::Codegen { check: true } => codegen::check(),
        Task::Tidy => tidy::run(),
        Task::Advisories { arguments } => advisories::run(&arguments),
        Task::Dist(options) => dist::run(&options),
        Task::Book(options) => book::run(&options),
        Task::InteropTools => tools::run(),
        Task::Interop { filter } => interop::run(filter.as_deref()),
        Task::Soak { minutes } => interop::soak(minutes),
        Task::LeaderLosses { losses } => interop::leader_losses(losses),
        Task::ClientMatrix { faults } => interop::client_matrix(&faults),
        Task::Restores { count, seed } => interop::restores(count, seed),
        Task::SiteLosses { count, seconds, keys, bound_ms } => {
            interop::site_losses(count, seconds, keys, bound_ms)
        }
        Task::Switchovers { count, seconds, bound_ms } => interop::switchovers(count, seconds, bound_ms),
        Task::Releases => interop::releases(),
        Task::Upgrade => interop::upgrade(),
        Task::BitFlips(options) => bit_flips::run(&options),
        Task::Mixes(options) => mixes::run(&options),
        Task::Footprint(options) => footprint::run(&options),
        Task::Runbooks(options) => runbooks::run(&options),
        Task::Chart(options) => chart::run(&options),
        Task::Apps { from } => apps::run(&from),
        Task::Patroni => patroni::run(),
        Task::Kubernetes { from, standby } => kubernetes::run(from, standby),
        Task::Fuzz { target: Some(target), replay: Some(file), .. } => fuzz::replay(&target, &file),
        Task::Fuzz { target, seconds, .. } => fuzz::run(target.as_deref(), fuzz::Mode::Guided { seconds }),
        Task::Sim { arguments } => sim::run(&arguments),
        Task::Model { arguments } => model::run(&arguments),
        Task::Mutants(options) => mutants::run(&options),
        Task::Oracle { arguments } => oracle::run(&arguments),
        Task::Compare { arguments } => compare::run(&arguments),
        Task::Profile { arguments } => compare::profile(&arguments),
        Task::Suites { filter, all } => suites::run(&suites::Selection { filter, all }),
        Task::Robustness(options) => robustness::run(&options),
        Task::SimAll { arguments } => sim::run_all(&arguments),
        Task::Check => ci::check(),
        Task::Qualify(options) => qualify::run(&options),
        Task::Ci { only } => ci::run(&only),
    }
}
