//! The simulator's command line: `cargo xtask sim`, for as long as one likes.
//!
//! The only part with a clock: it shows progress on a terminal and stops after `--minutes`. What is found follows from
//! the seed alone, and is printed with the one command that finds it again.

use clap::Parser;
use sim::cluster::api::{stateful_set, switchover};
use sim::cluster::{Bug, api};
use sim::crash::{Crash, FaultPlan, FaultPoint, Plan, Point, Report, enumerate, enumerate_faults};
use sim::lives::{Summary, live};
use sim::machine::Planted;
use sim::member::MemberWorkload;
use std::io::{IsTerminal, Write};
use std::process::ExitCode;
use std::time::{Duration, Instant};
use vfs::ErrorKind;

/// Runs members on disks in memory that crash and fail, by seed.
#[derive(Parser)]
#[command(name = "cargo xtask sim")]
struct Arguments {
    /// The first seed.
    #[arg(long)]
    seed: Option<u64>,
    /// How many seeds to try, one after the other [default: 1 with --seed, --crash-points or --faults, else 1000]
    #[arg(long)]
    count: Option<u64>,
    /// Goes on with further seeds for so many minutes.
    #[arg(long, conflicts_with = "count")]
    minutes: Option<u64>,
    /// Plants a bug, which must be found; with --cluster, --api, --switchover or --stateful-set other ones too. A name that is none gets the list.
    #[arg(long, value_parser = parse_plant)]
    plant: Option<String>,
    /// Crashes one workload after each of its disk operations, in every way.
    #[arg(long, conflicts_with = "faults", group = "mode")]
    crash_points: bool,
    /// Lets each disk operation of one workload fail.
    #[arg(long, group = "mode")]
    faults: bool,
    /// Runs clusters of several members instead of single ones.
    #[arg(long, group = "mode")]
    cluster: bool,
    /// Runs clusters whose clients use the whole API through the request path, with auth enabled.
    #[arg(long, group = "mode")]
    api: bool,
    /// Runs clusters whose backends rot and are repaired.
    #[arg(long, group = "mode", conflicts_with = "plant")]
    rot: bool,
    /// Runs clusters whose members are restored to copies of different ages.
    #[arg(long, group = "mode", conflicts_with = "plant")]
    history: bool,
    /// Runs clusters whose members lose their WAL and replace themselves.
    #[arg(long, group = "mode", conflicts_with = "plant")]
    rejoin: bool,
    /// Runs clusters whose members are emptied and return under their old IDs.
    #[arg(long, group = "mode", conflicts_with = "plant")]
    emptied: bool,
    /// Runs clusters whose faults stay, and compares their availability with that of plain Raft.
    #[arg(long, group = "mode", conflicts_with = "plant")]
    liveness: bool,
    /// Restores from continuous backups after wrong clocks, copies of the cluster and faults of the target.
    #[arg(long, group = "mode", conflicts_with = "plant")]
    backup: bool,
    /// Promotes standbys after crashes, faults of the target and the loss of their primary.
    #[arg(long, group = "mode", conflicts_with = "plant")]
    standby: bool,
    /// Switches from a primary of three members over to its standby, under load and faults and with a distant target.
    #[arg(long, group = "mode")]
    switchover: bool,
    /// Scales a StatefulSet whose members follow it, under load and faults of the pods and the API server.
    #[arg(long, group = "mode")]
    stateful_set: bool,
    /// Requests of the workload.
    #[arg(long, default_value_t = 300)]
    requests: u64,
    /// How often each random damage is drawn.
    #[arg(long, default_value_t = 1)]
    rounds: u64,
    /// This operation only, with --crash or --fault.
    #[arg(long, requires_all = ["kind", "mode"])]
    op: Option<u64>,
    /// With --crash-points and --op: the kind of crash.
    #[arg(long, requires = "op", conflicts_with = "faults", group = "kind", value_parser = parse_crash)]
    crash: Option<Crash>,
    /// With --crash: which draw of the damage.
    #[arg(long, requires = "crash")]
    round: Option<u64>,
    /// With --faults and --op: the kind of failure.
    #[arg(long, requires = "op", conflicts_with = "crash_points", group = "kind", value_parser = parse_fault)]
    fault: Option<ErrorKind>,
}

fn parse_plant(name: &str) -> Result<String, String> {
    let mut names = Bug::ALL.map(Bug::name).to_vec();
    names.extend(Planted::ALL.map(Planted::name).into_iter().filter(|name| bug(name).is_none()));
    names.extend(api::Bug::ALL.iter().map(|bug| bug.name()));
    names.extend(switchover::Bug::ALL.iter().map(|bug| bug.name()));
    names.extend(stateful_set::Bug::ALL.iter().map(|bug| bug.name()));
    let is_known = names.contains(&name);
    if is_known { Ok(name.to_owned()) } else { Err(format!("expected one of {}", names.join(", "))) }
}

fn bug(name: &str) -> Option<Bug> {
    Bug::ALL.into_iter().find(|bug| bug.name() == name)
}

/// The bug as one of a single member.
fn planted(arguments: &Arguments) -> Result<Option<Planted>, Found> {
    let Some(name) = &arguments.plant else { return Ok(None) };
    let found = Planted::ALL.into_iter().find(|planted| planted.name() == name);
    found.map(Some).ok_or_else(|| wrong_mode(name))
}

fn parse_crash(name: &str) -> Result<Crash, String> {
    Crash::parse(name).ok_or_else(|| {
        let names: Vec<String> = Crash::all().map(|crash| crash.to_string()).collect();
        format!("expected one of {}", names.join(", "))
    })
}

fn parse_fault(name: &str) -> Result<ErrorKind, String> {
    FaultPoint::parse_kind(name).ok_or_else(|| "expected io-error or no-space".to_owned())
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let mut progress = Progress::new();
    let outcome = if arguments.crash_points || arguments.faults {
        enumerations(&arguments, &mut progress)
    } else if arguments.rot {
        counting_clusters(&arguments, &mut progress, "rot", sim::cluster::rot::run)
    } else if arguments.history {
        counting_clusters(&arguments, &mut progress, "history", sim::cluster::history::run)
    } else if arguments.rejoin {
        counting_clusters(&arguments, &mut progress, "rejoin", sim::cluster::rejoin::run)
    } else if arguments.emptied {
        counting_clusters(&arguments, &mut progress, "emptied", sim::cluster::emptied::run)
    } else if arguments.liveness {
        counting_clusters(&arguments, &mut progress, "liveness", sim::cluster::liveness::run)
    } else if arguments.backup {
        counting_clusters(&arguments, &mut progress, "backup", sim::backup::run)
    } else if arguments.standby {
        counting_clusters(&arguments, &mut progress, "standby", sim::backup::site_loss::run)
    } else if arguments.switchover {
        switchovers(&arguments, &mut progress)
    } else if arguments.stateful_set {
        stateful_sets(&arguments, &mut progress)
    } else if arguments.api {
        api_clusters(&arguments, &mut progress)
    } else if arguments.cluster {
        clusters(&arguments, &mut progress)
    } else {
        lives(&arguments, &mut progress)
    };
    progress.clear();
    match outcome {
        Ok(done) => {
            println!("{done}");
            ExitCode::SUCCESS
        }
        Err(Found { what, replay }) => {
            println!("{what}\nagain: {replay}");
            ExitCode::FAILURE
        }
    }
}

/// What was wrong, and the command that finds it again.
struct Found {
    what: String,
    replay: String,
}

/// The seeds to try.
fn seeds(arguments: &Arguments) -> impl Iterator<Item = u64> {
    let is_one = arguments.seed.is_some() || arguments.crash_points || arguments.faults;
    let deadline = arguments.minutes.map(|minutes| Instant::now() + Duration::from_secs(60 * minutes));
    let count = arguments.count.unwrap_or(if is_one { 1 } else { 1000 });
    let count = if deadline.is_some() { u64::MAX } else { count };
    let first = arguments.seed.unwrap_or(1);
    let seeds = (0..count).map(move |number| first.wrapping_add(number));
    seeds.take_while(move |_| deadline.is_none_or(|deadline| Instant::now() < deadline))
}

fn lives(arguments: &Arguments, progress: &mut Progress) -> Result<String, Found> {
    let planted = planted(arguments)?;
    let mut total = Summary::default();
    let mut count = 0u64;
    for seed in seeds(arguments) {
        let summary = live(seed, planted)
            .map_err(|failed| Found { what: failed.to_string(), replay: failed.replay() })?;
        count += 1;
        total.lives += summary.lives;
        total.stillborn += summary.stillborn;
        total.halts += summary.halts;
        total.answers += summary.answers;
        total.ops += summary.ops;
        total.digest.add(&format!("{:?}", summary.digest));
        progress.show(|| format!("seed {seed}: {} lives, {} requests answered", total.lives, total.answers));
    }
    let Summary { lives, stillborn, halts, answers, ops, digest } = total;
    Ok(format!(
        "{count} seeds, {lives} lives ({stillborn} ended in their recovery, {halts} by their disk), \
         {answers} requests answered, {ops} disk operations, digest {:016x}",
        digest.0
    ))
}

fn clusters(arguments: &Arguments, progress: &mut Progress) -> Result<String, Found> {
    let bug = match &arguments.plant {
        None => None,
        Some(name) => Some(bug(name).ok_or_else(|| wrong_mode(name))?),
    };
    let mut total = sim::cluster::Summary::default();
    let mut count = 0u64;
    for seed in seeds(arguments) {
        let summary = sim::cluster::run(seed, bug)
            .map_err(|failed| Found { what: failed.to_string(), replay: failed.replay() })?;
        count += 1;
        total.add(&summary);
        progress
            .show(|| format!("seed {seed}: {} requests answered, {} crashes", total.answers, total.crashes));
    }
    Ok(format!("{count} clusters: {total}"))
}

fn counting_clusters(
    arguments: &Arguments,
    progress: &mut Progress,
    mode: &str,
    run: impl Fn(u64) -> Result<sim::cluster::rot::Counts, String>,
) -> Result<String, Found> {
    let mut total = sim::cluster::rot::Counts::new();
    for seed in seeds(arguments) {
        let counts = run(seed)
            .map_err(|what| Found { what, replay: format!("cargo xtask sim --{mode} --seed {seed}") })?;
        counts
            .into_iter()
            .chain([("seeds", 1)])
            .for_each(|(what, count)| *total.entry(what).or_default() += count);
        progress.show(|| format!("seed {seed}"));
    }
    Ok(total.iter().map(|(what, count)| format!("{count} {what}")).collect::<Vec<_>>().join(", "))
}

fn api_bug(name: &str) -> Option<api::Bug> {
    api::Bug::ALL.iter().copied().find(|bug| bug.name() == name)
}

fn switchover_bug(name: &str) -> Option<switchover::Bug> {
    switchover::Bug::ALL.iter().copied().find(|bug| bug.name() == name)
}

fn stateful_set_bug(name: &str) -> Option<stateful_set::Bug> {
    stateful_set::Bug::ALL.iter().copied().find(|bug| bug.name() == name)
}

fn wrong_mode(name: &str) -> Found {
    let mode = api_bug(name).map(|_| " --api").or(bug(name).map(|_| " --cluster"));
    let mode = mode.or(switchover_bug(name).map(|_| " --switchover"));
    let mode = mode.or(stateful_set_bug(name).map(|_| " --stateful-set")).unwrap_or_default();
    Found {
        what: format!("{name} is a bug of another mode"),
        replay: format!("cargo xtask sim{mode} --plant {name}"),
    }
}

fn api_clusters(arguments: &Arguments, progress: &mut Progress) -> Result<String, Found> {
    let bug =
        arguments.plant.as_deref().map(|name| api_bug(name).ok_or_else(|| wrong_mode(name))).transpose()?;
    let plant = bug.map_or_else(String::new, |bug| format!(" --plant {}", bug.name()));
    let (mut total, mut count) = (api::Summary::default(), 0u64);
    for seed in seeds(arguments) {
        let replay = format!("cargo xtask sim --api --seed {seed}{plant}");
        total.add(api::run(seed, bug).map_err(|what| Found { what, replay })?);
        count += 1;
        progress.show(|| format!("seed {seed}: {total}"));
    }
    Ok(format!("{count} clusters: {total}"))
}

fn switchovers(arguments: &Arguments, progress: &mut Progress) -> Result<String, Found> {
    let find = |name| switchover_bug(name).ok_or_else(|| wrong_mode(name));
    let bug = arguments.plant.as_deref().map(find).transpose()?;
    let plant = bug.map_or_else(String::new, |bug| format!(" --plant {}", bug.name()));
    let mut total = switchover::Summary::default();
    for seed in seeds(arguments) {
        let replay = format!("cargo xtask sim --switchover --seed {seed}{plant}");
        total.add(switchover::run(seed, bug).map_err(|what| Found { what, replay })?);
        progress.show(|| format!("seed {seed}"));
    }
    Ok(total.to_string())
}

fn stateful_sets(arguments: &Arguments, progress: &mut Progress) -> Result<String, Found> {
    let find = |name| stateful_set_bug(name).ok_or_else(|| wrong_mode(name));
    let bug = arguments.plant.as_deref().map(find).transpose()?;
    let plant = bug.map_or_else(String::new, |bug| format!(" --plant {}", bug.name()));
    counting_clusters(arguments, progress, &format!("stateful-set{plant}"), |seed| {
        stateful_set::run(seed, bug)
    })
}

fn enumerations(arguments: &Arguments, progress: &mut Progress) -> Result<String, Found> {
    let planted = planted(arguments)?;
    let mut lines = Vec::new();
    for seed in seeds(arguments) {
        let workload = MemberWorkload::new(seed, arguments.requests).with(planted);
        let mut watch = |op: u64, report: &Report| {
            progress.show(|| {
                let Report { ops, crashes, recoveries, .. } = report;
                format!("seed {seed}: operation {op} of {ops}, {crashes} crashes, {recoveries} recoveries")
            });
        };
        let result = if arguments.faults {
            let only = arguments.op.zip(arguments.fault).map(|(op, kind)| FaultPoint { op, kind });
            enumerate_faults(&workload, &FaultPlan { every: 1, only }, &mut watch)
        } else {
            let round = arguments.round.unwrap_or(0);
            let only = arguments.op.zip(arguments.crash).map(|(op, crash)| Point { op, crash, round });
            enumerate(&workload, &Plan { rounds: arguments.rounds, only, ..Plan::new(seed) }, &mut watch)
        };
        let report = result.map_err(|finding| Found {
            what: format!("seed {seed}: {finding}"),
            replay: workload.replay(&finding),
        })?;
        let Report { ops, requests, crashes, recoveries, digest } = report;
        lines.push(format!(
            "seed {seed}: {requests} requests, {ops} disk operations, {crashes} crashes, {recoveries} recoveries, \
             digest {digest:016x}"
        ));
    }
    Ok(lines.join("\n"))
}

/// One line on the terminal, once the work has taken a while.
struct Progress {
    is_terminal: bool,
    begun: Instant,
    shown: Option<Instant>,
}

impl Progress {
    fn new() -> Self {
        Self { is_terminal: std::io::stderr().is_terminal(), begun: Instant::now(), shown: None }
    }

    fn show(&mut self, line: impl FnOnce() -> String) {
        let is_due = self.shown.is_none_or(|shown| shown.elapsed() > PROGRESS_EVERY);
        if self.is_terminal && self.begun.elapsed() > QUIET && is_due {
            self.shown = Some(Instant::now());
            self.write(&line());
        }
    }

    fn clear(&self) {
        if self.shown.is_some() {
            self.write("");
        }
    }

    fn write(&self, line: &str) {
        // Progress that cannot be shown is not worth a failure.
        let _ = write!(std::io::stderr(), "\r\x1b[K{line}");
    }
}

/// Short work shows no progress.
const QUIET: Duration = Duration::from_secs(2);
const PROGRESS_EVERY: Duration = Duration::from_millis(500);
