//! The simulator's command line: `cargo xtask sim`, for as long as one likes.
//!
//! The only part with a clock: it shows progress on a terminal and stops after `--minutes`. What is found follows from
//! the seed alone, and is printed with the one command that finds it again.

use clap::{Arg, ArgAction, CommandFactory, FromArgMatches, Parser};
use sim::crash::{Crash, FaultPlan, FaultPoint, Plan, Point, Report, enumerate, enumerate_faults};
use sim::member::MemberWorkload;
use sim::modes::{MODES, Mode, Sweep, TRACE};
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
    /// Runs the seeds that CI runs.
    #[arg(long, conflicts_with_all = ["seed", "count", "minutes"])]
    ci: bool,
    /// Prints each failure, and goes on with the next seed.
    #[arg(long)]
    keep_going: bool,
    /// Prints a cluster's plan, faults and messages.
    #[arg(long)]
    trace: bool,
    /// Crashes one workload after each of its disk operations, in every way.
    #[arg(long, conflicts_with = "faults", group = "mode")]
    crash_points: bool,
    /// Lets each disk operation of one workload fail.
    #[arg(long, group = "mode")]
    faults: bool,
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
    let (single, flagged) = (&MODES[0], &MODES[1..]);
    let flag =
        |it: &Mode| Arg::new(it.flag).long(it.flag).help(it.help).action(ArgAction::SetTrue).group("mode");
    let matches = Arguments::command().args(flagged.iter().map(flag)).get_matches();
    let arguments = Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    TRACE.store(arguments.trace, std::sync::atomic::Ordering::Relaxed);
    let mut progress = Progress::new();
    let outcome = if arguments.crash_points || arguments.faults {
        enumerations(&arguments, &mut progress)
    } else {
        let mode = flagged.iter().find(|mode| matches.get_flag(mode.flag)).unwrap_or(single);
        sweep(mode, &arguments, &mut progress)
    };
    progress.clear();
    let (Ok(text) | Err(text)) = &outcome;
    println!("{text}");
    if outcome.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// What was wrong, and the command that finds it again.
fn found(what: &str, replay: &str) -> String {
    format!("{what}\nagain: {replay}")
}

/// The seeds to try.
fn seeds(arguments: &Arguments, ci_seeds: u64) -> impl Iterator<Item = u64> {
    let is_one = arguments.seed.is_some() || arguments.crash_points || arguments.faults;
    let deadline = arguments.minutes.map(|minutes| Instant::now() + Duration::from_secs(60 * minutes));
    let count = arguments.count.or(arguments.ci.then_some(ci_seeds)).unwrap_or(if is_one { 1 } else { 1000 });
    let count = if deadline.is_some() { u64::MAX } else { count };
    let first = arguments.seed.unwrap_or(1);
    let seeds = (0..count).map(move |number| first.wrapping_add(number));
    seeds.take_while(move |_| deadline.is_none_or(|deadline| Instant::now() < deadline))
}

fn sweep(mode: &Mode, arguments: &Arguments, progress: &mut Progress) -> Result<String, String> {
    let command = format!("cargo xtask sim --{}", mode.flag);
    let command = command.trim_end_matches(" --");
    let (mut total, mut last_failed) = (Sweep::default(), None);
    let further = if arguments.ci { mode.further_seeds } else { &[] };
    for seed in seeds(arguments, mode.ci_seeds).chain(further.iter().copied()) {
        match (mode.run)(seed) {
            Ok(counts) => total.add(seed, counts),
            Err(what) if arguments.keep_going => {
                println!("{what}");
                last_failed = Some(seed);
            }
            Err(what) => return Err(found(&what, &format!("{command} --seed {seed}"))),
        }
        progress.show(|| format!("seed {seed}"));
    }
    match (last_failed, total.check()) {
        (Some(seed), _) => Err(found(&total.to_string(), &format!("{command} --seed {seed}"))),
        (None, Err(what)) => Err(found(&format!("{what}\n{total}"), &format!("{command} --seed SEED"))),
        (None, Ok(())) => Ok(total.to_string()),
    }
}

fn enumerations(arguments: &Arguments, progress: &mut Progress) -> Result<String, String> {
    let mut lines = Vec::new();
    for seed in seeds(arguments, 1) {
        let workload = MemberWorkload::new(seed, arguments.requests);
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
        let report = result
            .map_err(|finding| found(&format!("seed {seed}: {finding}"), &workload.replay(&finding)))?;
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
