//! Two programs in turn, scenario by scenario.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, ensure};
use clap::Args;

use crate::commands::table::{self, SCENARIOS};
use crate::harness::disk::sync_ms;
use crate::harness::extent::Extent;
use crate::harness::failure;
use crate::harness::figures::{Figures, OPERATIONS_PER_SECOND};
use crate::harness::process::processors;
use crate::harness::run::Run;
use crate::harness::scratch::Scratch;
use crate::harness::server::Program;
use crate::harness::tools::{self, Tools};
use crate::report;
use crate::report::data::{self, Row};
use crate::report::progress::Progress;
use crate::report::results::{Pair, Results, read, write};
use crate::report::{budgets, page};
use crate::scenarios::{Scenario, lower_bounds, overload, shapes};

#[derive(Debug, Args)]
#[command(mut_arg("seconds", |seconds| seconds
    .help("Of each load; 20 with --all")
    .default_value("2")
    .default_value_if("all", "true", "20")))]
#[command(mut_arg("loads", table::with_load_names))]
pub(crate) struct Compare {
    /// Program under test
    #[arg(long)]
    ours: PathBuf,
    /// Program to compare with
    #[arg(long)]
    theirs: PathBuf,
    #[command(flatten)]
    pub(super) extent: Extent,
    #[command(flatten)]
    tools: Tools,
    /// The full matrix, which takes hours: every scenario that needs no root, long loads, unsteady pairs repeated, a run with GOGC=400
    #[arg(long, alias = "plots")]
    all: bool,
    /// Pairs of runs, added to those in --results of the same programs, machine, length, size and rate; 7 with --all
    #[arg(long, default_value_t = 3, default_value_if("all", "true", "7"))]
    pub(super) pairs: usize,
    /// Only scenarios of these names, such as put,get-tls
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Measures nothing: publishes the runs in --results, which must be of one commit
    #[arg(long)]
    report: bool,
    /// One pair of a fraction of a second, which shows nothing but that it works
    #[arg(long)]
    short: bool,
    /// Leaves out the run of the other program with GOGC=400
    #[arg(long)]
    untuned: bool,
    /// Page to update after a run of the default scenarios; its data file and plots are in the directory of the same name
    #[arg(long)]
    write: Option<PathBuf>,
    /// The other program is the last release of oxetcd: fails if CPU time or bytes written have grown, and leaves the page alone
    #[arg(long)]
    last_release: bool,
    /// Prints the figures and leaves the page alone
    #[arg(long)]
    no_write: bool,
}

/// Measures both, then updates the page or prints a table.
pub(crate) fn run(mut compare: Compare) -> anyhow::Result<()> {
    if compare.short {
        (compare.extent.seconds, compare.extent.many, compare.pairs) = (0.1, 2000, 1);
        compare.extent.is_short = true;
    }
    if compare.last_release && compare.only.is_empty() {
        compare.only = RELEASE_SCENARIOS.map(String::from).into();
    }
    if !compare.extent.loads.is_empty() {
        for load in &compare.extent.loads {
            let scenario =
                if shapes::names().contains(&load.as_str()) { shapes::NAME } else { overload::NAME };
            ensure!(compare.only == [scenario], "--loads {load} needs --only {scenario}");
        }
        compare.no_write = true;
    }
    let chosen = if compare.report { Vec::new() } else { compare.chosen()? };
    if compare.tools.list_tools {
        table::list_tools(&chosen);
        return Ok(());
    }
    let (rows, failed) = if compare.report {
        (rows(&compare.extent.results)?, Vec::new())
    } else {
        compare.measure_all(&chosen)?
    };
    let is_whole_set = compare.report || compare.only.is_empty() && !compare.all && failed.is_empty();
    let page = compare.write.as_ref().filter(|_| is_whole_set && !compare.no_write);
    let is_judged = |row: &Row| [overload::NAME, shapes::NAME].contains(&row.scenario.as_str());
    if !rows.iter().all(is_judged) {
        let is_shown = |row: &&Row| if page.is_some() { page::is_headline(row) } else { !is_judged(row) };
        print!("{}", data::table(rows.iter().filter(is_shown)));
    }
    if rows.iter().any(|row| row.scenario == shapes::NAME) {
        print!("\n{}", report::shapes::table(&rows));
    }
    if rows.iter().any(|row| row.scenario == overload::NAME) {
        print!("\n{}", report::overload::table(&rows)?);
    }
    if let Some(path) = page {
        page::publish(path, SCENARIOS, &rows)?;
    }
    let kept = compare.extent.results.join(failure::DIRECTORY);
    ensure!(failed.is_empty(), "these have failed: {}; see {}", failed.join(", "), kept.display());
    let misses = if compare.last_release {
        budgets::regressions(&rows)
    } else {
        budgets::misses(&rows, compare.short)
    };
    ensure!(misses.is_empty(), "over budget:\n{}", misses.join("\n"));
    Ok(())
}

impl Compare {
    pub(super) fn chosen(&self) -> anyhow::Result<Vec<&'static Scenario>> {
        for name in &self.only {
            table::find(name)?;
        }
        let is_chosen = |scenario: &&Scenario| match &self.only[..] {
            [] => self.all && !scenario.needs_root || page::is_published(scenario),
            only => only.iter().any(|name| name == scenario.name),
        };
        Ok(SCENARIOS.iter().filter(is_chosen).collect())
    }

    /// Also returns the names of scenarios that failed; they do not keep others from being measured.
    fn measure_all(&self, chosen: &[&Scenario]) -> anyhow::Result<(Vec<Row>, Vec<&'static str>)> {
        std::fs::create_dir_all(&self.extent.dir)
            .with_context(|| format!("create {}", self.extent.dir.display()))?;
        let mut progress = Progress { began: Instant::now(), scenario: 0, scenarios: chosen.len() };
        let (mut rows, mut failed) = (Vec::new(), Vec::new());
        if self.only.is_empty() || self.short {
            progress.running(FLOORS);
            let floors = Results {
                unpaired: lower_bounds::measure(&self.extent)?,
                ..provenance(&self.ours, &self.extent)?
            };
            write(&self.extent.results, FLOORS, &floors)?;
            rows = floors.rows(FLOORS);
        }
        for scenario in chosen {
            progress.scenario += 1;
            match self.measure(scenario, progress) {
                Ok(results) => {
                    rows.extend(results.rows(scenario.name));
                    rows.extend(results.dropped_rows(scenario.name));
                    for miss in &results.misses {
                        progress.finished(&format!("{} MISSED {miss}", scenario.name));
                    }
                    failed.extend((!results.misses.is_empty()).then_some(scenario.name));
                }
                Err(error) => {
                    progress.finished(&format!("{} FAILED: {error:#}", scenario.name));
                    failed.push(scenario.name);
                }
            }
        }
        Ok((rows, failed))
    }

    /// Runs pairs, the first of a pair alternating, until enough of them count.
    fn measure(&self, scenario: &Scenario, progress: Progress) -> anyhow::Result<Results> {
        let shared = Scratch::create(&self.extent.dir, "shared")?;
        let run = |results: &mut Results, name: &str, program: &Program, is_baseline, half_load| {
            progress.running(&format!("{}, {name}", scenario.name));
            let mut run_one = || {
                let outcome = self.run_one(scenario, &shared, program, is_baseline, half_load);
                if outcome.is_err() {
                    results.dropped.baseline_failures += usize::from(is_baseline);
                    results.dropped.oxetcd_failures += usize::from(!is_baseline);
                    self.save(scenario, results)?;
                }
                outcome
            };
            let (figures, misses) = match run_one() {
                // A Go follower that gets a snapshot as it starts now and then never becomes ready.
                Err(error) if program.path != self.ours => {
                    progress
                        .finished(&format!("{}, {name} failed and is repeated: {error:#}", scenario.name));
                    run_one()?
                }
                outcome => outcome?,
            };
            progress.finished(&format!("{}, {name}: {}", scenario.name, figures.summary()));
            results.misses.extend(misses);
            anyhow::Ok(figures)
        };
        let baseline = if scenario.is_against_itself { &self.ours } else { &self.theirs };
        let (ours, theirs) = (Program::new(&self.ours), Program::new(baseline));
        let mut results = self.initial_results(scenario)?;
        if scenario.has_criteria {
            (results.unpaired, results.misses) = self.run_one(scenario, &shared, &ours, false, None)?;
            self.save(scenario, &results)?;
            return Ok(results);
        }
        let mut half_load = None;
        if self.short {
            half_load = scenario.has_half_load.then_some(SHORT_LOAD);
        } else if scenario.has_half_load {
            let saturated = run(&mut results, "theirs, to find its limit", &theirs, true, None)?;
            half_load = saturated.get(OPERATIONS_PER_SECOND).map(|per_second| per_second / 2.0);
        }
        let is_thorough = self.all && !self.short;
        let probe_disk = || (is_thorough && !scenario.only_reads).then(|| sync_ms(&self.extent)).transpose();
        let wanted = self.pairs.min(scenario.pairs_max);
        let (earlier, earlier_fair) = (results.pairs.len(), results.fair());
        for number in earlier..earlier + 2 * wanted {
            let mut syncs_ms = Vec::from_iter(probe_disk()?);
            let mut run = |name, program, is_baseline| {
                let figures = run(
                    &mut results,
                    &format!("pair {} of {}, {name}", number + 1, earlier + wanted),
                    program,
                    is_baseline,
                    half_load,
                )?;
                syncs_ms.extend(probe_disk()?);
                anyhow::Ok(figures)
            };
            let (ours, theirs) = if number % 2 == 0 {
                let ours = run("ours", &ours, false)?;
                (ours, run("baseline", &theirs, true)?)
            } else {
                let theirs = run("baseline", &theirs, true)?;
                (run("ours", &ours, false)?, theirs)
            };
            results.pairs.push(Pair { ours, theirs, syncs_ms });
            self.save(scenario, &results)?;
            if results.fair() == earlier_fair + wanted {
                break;
            }
        }
        if is_thorough && !self.untuned && scenario.is_tunable && !scenario.is_drawn {
            let tuned = Program { environment: vec![("GOGC", "400")], ..theirs };
            results.tuned = Some(run(&mut results, "theirs, GOGC=400", &tuned, true, half_load)?);
            self.save(scenario, &results)?;
        }
        Ok(results)
    }

    /// Saves nothing if only some loads were chosen.
    fn save(&self, scenario: &Scenario, results: &Results) -> anyhow::Result<()> {
        if self.extent.loads.is_empty() {
            write(&self.extent.results, scenario.name, results)
        } else {
            Ok(())
        }
    }

    /// The saved results that new pairs are added to, or empty ones.
    fn initial_results(&self, scenario: &Scenario) -> anyhow::Result<Results> {
        let mut results = provenance(&self.ours, &self.extent)?;
        results.is_against_itself = scenario.is_against_itself;
        if self.short || scenario.has_criteria || !self.extent.loads.is_empty() {
            return Ok(results);
        }
        for path in [&self.ours, &self.theirs] {
            let file = std::fs::File::open(path).with_context(|| format!("open {}", path.display()))?;
            results.builds += &tools::output(Command::new("cksum").stdin(file))?;
        }
        let earlier =
            read(&self.extent.results, scenario.name).context("unreadable results: remove the file")?;
        Ok(results.continuing(earlier.unwrap_or_default()))
    }

    /// Returns the figures and the missed criteria.
    fn run_one(
        &self,
        scenario: &Scenario,
        shared: &Scratch,
        program: &Program,
        is_baseline: bool,
        half_load: Option<f64>,
    ) -> anyhow::Result<(Figures, Vec<String>)> {
        let oxetcd = &Program::new(&self.ours);
        Run { oxetcd, is_baseline, half_load, ..Run::new(program, &self.extent, &self.tools, shared) }
            .execute(scenario.name, scenario.run)
    }
}

/// The rows of the published scenarios that have results in a directory.
fn rows(directory: &Path) -> anyhow::Result<Vec<Row>> {
    let mut rows = Vec::new();
    let published = SCENARIOS.iter().filter(|scenario| page::is_published(scenario));
    for name in [FLOORS].into_iter().chain(published.map(|scenario| scenario.name)) {
        let results: Option<Results> =
            read(directory, name).context("unreadable results: remove the file and measure again")?;
        rows.extend(results.iter().flat_map(|results| results.rows(name)));
        rows.extend(results.iter().flat_map(|results| results.dropped_rows(name)));
    }
    Ok(rows)
}

/// Empty results with the commit of `server`, the date, CPUs, kernel and file system.
fn provenance(server: &Path, extent: &Extent) -> anyhow::Result<Results> {
    let told = |program: &str, arguments: &[&str]| {
        let output = Command::new(program).args(arguments).output();
        output.map_or_else(
            |_| String::new(),
            |output| String::from_utf8_lossy(&output.stdout).trim().to_owned(),
        )
    };
    let information = std::fs::read_to_string("/proc/cpuinfo")?;
    let model = information.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let directory = extent.dir.to_string_lossy();
    let machine = format!(
        "{}; {} CPUs, {}; Linux {}; {}",
        told("date", &["-u", "+%Y-%m-%d"]),
        processors()?.len(),
        model.map_or("unknown", |(_, name)| name),
        told("uname", &["-r"]),
        told("stat", &["--file-system", "--format=%T", &directory]),
    );
    // The server may come from another checkout. If it is this one's, git also knows of uncommitted changes.
    let version = told(&server.to_string_lossy(), &["--version"]);
    let commit = match version.lines().find_map(|line| line.strip_prefix("Git SHA: ")) {
        Some(built) if !told("git", &["rev-parse", "HEAD"]).starts_with(built) => {
            built.chars().take(7).collect()
        }
        _ => told("git", &["describe", "--always", "--abbrev=7", "--dirty"]),
    };
    Ok(Results {
        commit,
        machine,
        seconds: Some(extent.seconds),
        many: extent.many,
        write_rate: extent.write_rate,
        ..Results::default()
    })
}

/// What `--last-release` measures by default.
const RELEASE_SCENARIOS: [&str; 7] =
    ["put", "get", "watch", "spread-light", "spread-steady", "spread-get", "spread-put"];
/// Operations a second that stand for half of what the other program can do.
const SHORT_LOAD: f64 = 10_000.0;
/// The pseudo-scenario of the machine's lower bounds.
const FLOORS: &str = "floors";
