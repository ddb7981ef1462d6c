//! A bounded exhaustive search over `core/raft` and its rules of recovery (`docs/internals/model.md`).

mod cluster;
mod disk;
mod fingerprint;
mod heal;
mod history;
mod limits;
mod member;
mod mutants;
mod rollback;
mod scenarios;
mod search;
mod stage;
mod table;
mod trace;

use clap::Parser;
use clap::builder::PossibleValuesParser;
use cluster::Cluster;
use scenarios::{SCENARIOS, Scenario};
use search::{Search, Violation};
use stage::Stage;
use std::io::IsTerminal;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use table::Table;

/// Checks every run of small Raft clusters up to a number of faults. Exits with 1 if a property is violated.
#[derive(Parser)]
#[command(name = "cargo xtask model")]
struct Arguments {
    /// The scenarios to search; all by default.
    #[arg(value_parser = PossibleValuesParser::new(SCENARIOS.iter().map(|scenario| scenario.name)))]
    scenarios: Vec<String>,
    /// Searches as deep as a release needs, which takes up to 20 minutes and about 4 GB of memory.
    #[arg(long)]
    long: bool,
    /// The number of moves, in place of each scenario's own. Each further one takes about ten times the time and memory.
    #[arg(long, conflicts_with = "long")]
    depth: Option<u8>,
    /// Shows every message and fsync in a trace.
    #[arg(long)]
    verbose: bool,
    /// Takes one rule at a time out of a copy of `core/raft`. The search must fail for each rule of the chosen scenarios.
    #[arg(long, conflicts_with_all = ["long", "depth", "verbose"])]
    mutants: bool,
}

fn main() -> ExitCode {
    let (arguments, mut exit) = (Arguments::parse(), ExitCode::SUCCESS);
    if arguments.mutants {
        return mutants::run(&arguments.scenarios)
            .inspect_err(|error| eprintln!("{error}"))
            .map_or(ExitCode::FAILURE, |()| exit);
    }
    let is_chosen = |it: &&Scenario| {
        arguments.scenarios.is_empty() || arguments.scenarios.iter().any(|name| name == it.name)
    };
    for scenario in SCENARIOS.iter().filter(is_chosen) {
        let depth = arguments.depth.unwrap_or(scenario.depth[usize::from(arguments.long)]);
        let mut table = Table::default();
        let new = Cluster::new(&mut table, scenario.members, scenario.founders, |id| scenario.kind_of(id));
        let result = search(scenario, &mut table, new.clone(), depth);
        show_progress("");
        match result {
            Ok(summary) => println!("{:26} {summary}", scenario.name),
            Err(violation) => {
                println!(
                    "{0}: FAILED; for every step, run: cargo xtask model {0} --depth {depth} --verbose",
                    scenario.name
                );
                println!("{}", trace::lines(&mut table, new, &violation, arguments.verbose).join("\n"));
                exit = ExitCode::FAILURE;
            }
        }
    }
    exit
}

fn search(scenario: &Scenario, table: &mut Table, new: Cluster, depth: u8) -> Result<String, Violation> {
    let mut stage = Stage::new(table, new);
    (scenario.prepare)(&mut stage);
    let (start, path) = stage.finish()?;
    let (mut search, began, mut shown) = (Search::new(scenario, table), Instant::now(), Instant::now());
    search.run(start, path, depth, |moves, states| {
        if shown.elapsed() > Duration::from_secs(1) {
            shown = Instant::now();
            show_progress(&format!("{}: move {moves} of {depth}, {states} states", scenario.name));
        }
    })?;
    let waits = if search.waits.is_empty() {
        String::new()
    } else {
        format!("; needs an operator: {:?}", search.waits)
    };
    let (states, healed, seconds) = (search.states(), search.healed, began.elapsed().as_secs_f64());
    Ok(format!("{depth} moves, {states:9} states, {healed:8} idle, {seconds:5.1} s{waits}"))
}

fn show_progress(text: &str) {
    if std::io::stderr().is_terminal() {
        eprint!("\r\x1b[K{text}");
    }
}
