//! Two programs in turn, scenario by scenario.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};
use clap::Args;

use crate::data::{self, Row};
use crate::floors::{self, sync_ms};
use crate::page;
use crate::process::{Program, keep_to, processors};
use crate::results::{Figures, Pair, Results, read, write};
use crate::run::{Extent, OPERATIONS_PER_SECOND, Run};
use crate::scenarios::{SCENARIOS, Scenario, names};

#[derive(Debug, Args)]
pub(crate) struct Compare {
    /// Program under test
    #[arg(long)]
    ours: PathBuf,
    /// Program to compare with
    #[arg(long)]
    theirs: PathBuf,
    #[command(flatten)]
    extent: Extent,
    /// Pairs of runs; a pair with unsteady fsync latency is repeated
    #[arg(long, default_value_t = 7)]
    pairs: usize,
    /// Only scenarios of these names, such as put,get-tls
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Also runs the scenarios of the plots, which take hours
    #[arg(long)]
    plots: bool,
    /// Measures nothing: reports the runs in --results
    #[arg(long)]
    report: bool,
    /// One pair of a fraction of a second, which shows nothing but that it works
    #[arg(long)]
    short: bool,
    /// Leaves out the run of the other program with GOGC=400
    #[arg(long)]
    untuned: bool,
    /// Where the figures of each run are kept
    #[arg(long, default_value = "target/bench")]
    results: PathBuf,
    /// Page to update; its data file and plots are in the directory of the same name
    #[arg(long)]
    write: Option<PathBuf>,
}

/// Measures both, then updates the page or prints a table.
pub(crate) fn run(mut compare: Compare) -> anyhow::Result<()> {
    if compare.short {
        (compare.extent.seconds, compare.extent.many, compare.pairs) = (0.1, 2000, 1);
    }
    let failed = if compare.report { Vec::new() } else { compare.measure_all()? };
    let rows = rows(&compare.results)?;
    match &compare.write {
        Some(path) => page::update(path, rows)?,
        None => print!("{}", data::table(&rows)),
    }
    ensure!(failed.is_empty(), "these have failed: {}", failed.join(", "));
    Ok(())
}

impl Compare {
    /// Returns the names of scenarios that failed; they do not keep others from being measured.
    fn measure_all(&self) -> anyhow::Result<Vec<&'static str>> {
        std::fs::create_dir_all(&self.extent.dir)
            .with_context(|| format!("create {}", self.extent.dir.display()))?;
        let is_chosen = |scenario: &&Scenario| match &self.only[..] {
            [] => self.plots || !scenario.is_drawn,
            only => only.iter().any(|name| name == scenario.name),
        };
        let chosen: Vec<&'static Scenario> = SCENARIOS.iter().filter(is_chosen).collect();
        ensure!(chosen.len() >= self.only.len(), "there are only {}", names());
        let floors = Results { unpaired: floors::measure(&self.extent)?, ..provenance(&self.extent.dir)? };
        write(&self.results, FLOORS, &floors)?;
        let mut failed = Vec::new();
        for scenario in chosen {
            if let Err(error) = self.measure(scenario) {
                eprintln!("{}: {error:#}", scenario.name);
                failed.push(scenario.name);
            }
        }
        Ok(failed)
    }

    /// Runs pairs, the first of a pair alternating, until enough of them count.
    fn measure(&self, scenario: &Scenario) -> anyhow::Result<()> {
        let program =
            |path: &Path| Program { path: path.to_owned(), flags: Vec::new(), environment: Vec::new() };
        let (ours, theirs) = (program(&self.ours), program(&self.theirs));
        let mut results = provenance(&self.extent.dir)?;
        let mut half_load = None;
        if self.short {
            half_load = scenario.has_half_load.then_some(SHORT_LOAD);
        } else if scenario.has_half_load {
            let saturated = self.run_one(scenario, "theirs, to find its limit", &theirs, None)?;
            half_load = saturated.get(OPERATIONS_PER_SECOND).map(|per_second| per_second / 2.0);
        }
        let run = |name: &str, program: &Program| self.run_one(scenario, name, program, half_load);
        let wanted = self.pairs.min(scenario.pairs_max);
        let tries = if self.short { wanted } else { 2 * wanted };
        for number in 0..tries {
            let mut syncs_ms = vec![sync_ms(&self.extent)?];
            let mut run = |name, program| {
                let figures = run(name, program)?;
                syncs_ms.push(sync_ms(&self.extent)?);
                anyhow::Ok(figures)
            };
            let (ours, theirs) = if number % 2 == 0 {
                let ours = run("ours", &ours)?;
                (ours, run("theirs", &theirs)?)
            } else {
                let theirs = run("theirs", &theirs)?;
                (run("ours", &ours)?, theirs)
            };
            if self.short || scenario.only_reads {
                syncs_ms.clear();
            }
            results.pairs.push(Pair { ours, theirs, syncs_ms });
            write(&self.results, scenario.name, &results)?;
            if results.fair() == wanted {
                break;
            }
        }
        if self.short || self.untuned || scenario.is_drawn {
            return Ok(());
        }
        let tuned = Program { environment: vec![("GOGC", "400")], ..theirs };
        results.tuned = Some(run("theirs, GOGC=400", &tuned)?);
        write(&self.results, scenario.name, &results)
    }

    fn run_one(
        &self,
        scenario: &Scenario,
        name: &str,
        program: &Program,
        half_load: Option<f64>,
    ) -> anyhow::Result<Figures> {
        let processors = processors()?;
        let mut run =
            Run { program, extent: &self.extent, half_load, profiles: None, figures: Figures::default() };
        let outcome = (scenario.run)(&mut run);
        // A scenario may have kept us to one, also if it has failed.
        keep_to(&processors)?;
        outcome.with_context(|| format!("measure {}", program.path.display()))?;
        eprintln!("{}, {name}: {}", scenario.name, run.figures.summary());
        Ok(run.figures)
    }
}

/// The rows of all scenarios that have results in a directory.
fn rows(directory: &Path) -> anyhow::Result<Vec<Row>> {
    let mut rows = Vec::new();
    for name in [FLOORS].into_iter().chain(SCENARIOS.iter().map(|scenario| scenario.name)) {
        let results: Option<Results> =
            read(directory, name).context("unreadable results: remove the file or measure again")?;
        rows.extend(results.iter().flat_map(|results| results.rows(name)));
    }
    Ok(rows)
}

/// Empty results with the commit, date, CPUs, kernel and the file system of `directory`.
fn provenance(directory: &Path) -> anyhow::Result<Results> {
    let told = |program: &str, arguments: &[&str]| {
        let output = Command::new(program).args(arguments).output();
        output.map_or_else(
            |_| String::new(),
            |output| String::from_utf8_lossy(&output.stdout).trim().to_owned(),
        )
    };
    let information = std::fs::read_to_string("/proc/cpuinfo")?;
    let model = information.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let directory = directory.to_string_lossy();
    let machine = format!(
        "{}; {} CPUs, {}; Linux {}; {}",
        told("date", &["-u", "+%Y-%m-%d"]),
        processors()?.len(),
        model.map_or("unknown", |(_, name)| name),
        told("uname", &["-r"]),
        told("stat", &["--file-system", "--format=%T", &directory]),
    );
    let commit = told("git", &["describe", "--always", "--dirty"]);
    Ok(Results { commit, machine, ..Results::default() })
}

/// Operations a second that stand for half of what the other program can do.
const SHORT_LOAD: f64 = 10_000.0;
/// The pseudo-scenario of the machine's lower bounds.
const FLOORS: &str = "floors";
