//! `cargo xtask qualify`: the long suites that a release must pass. Results and logs are kept in `target/qualify`.

mod bounded;
mod record;
mod scope;
mod steps;
#[cfg(test)]
mod tests;

use crate::prerequisites::MICROMAMBA;
use crate::{process, table};
use anyhow::{Context, ensure};
use record::{Outcome, Record, Subject};
use rustix::fs::{FlockOperation, flock};
use std::fs::File;
use std::path::PathBuf;
use std::process::Command;
use std::time::Instant;
use steps::{STEPS, Step};

/// Lines that are printed from the end of a failed step's log.
const LINES_SHOWN: usize = 30;

/// Which steps run.
#[derive(clap::Args)]
pub struct Options {
    /// Runs only these.
    #[arg(value_name = "STEP", value_parser = Vec::from_iter(STEPS.iter().map(|step| step.name)))]
    steps: Vec<String>,
    /// Also runs the steps that have passed on this commit.
    #[arg(long)]
    again: bool,
    /// Runs nothing: prints the table, and fails unless the steps have passed on this commit.
    #[arg(long, conflicts_with = "again")]
    report: bool,
    /// Runs nothing: prints the time limit and the commands of each step.
    #[arg(long, conflicts_with_all = ["again", "report"])]
    list: bool,
    /// Does not run .ci/install first, as on a system without apt.
    #[arg(long)]
    no_install: bool,
}

/// Runs the chosen steps that have not passed on this commit, also after one has failed, and prints the table of all steps.
///
/// # Errors
/// Unless all chosen steps have passed on the unmodified commit.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let is_chosen =
        |step: &&Step| options.steps.is_empty() || options.steps.iter().any(|name| name == step.name);
    let chosen: Vec<&Step> = STEPS.iter().filter(is_chosen).collect();
    if options.list {
        let row =
            |step: &Step| [step.name.into(), table::minutes(step.limit_seconds), step.commands.join("; ")];
        print!("{}", table::render(["Step", "Limit", "Commands"], chosen.into_iter().map(row)));
        return Ok(());
    }
    let (results, subject) = (Results(process::target().join("qualify")), Subject::current()?);
    let mut open = chosen.clone();
    open.retain(|step| options.again || !results.has_passed(step, &subject));
    if subject.is_modified {
        eprintln!("qualify: with uncommitted changes or OXETCD_BIN, no result counts for the commit");
    }
    if !options.report && !open.is_empty() {
        let _lock = results.lock()?;
        if !options.no_install {
            install()?;
        }
        results.run(&open, Subject::current)?;
    }
    let subject = Subject::current()?;
    print!("\n{}", results.table(STEPS, &subject));
    let names: Vec<_> =
        chosen.iter().filter(|step| !results.has_passed(step, &subject)).map(|step| step.name).collect();
    ensure!(
        names.is_empty(),
        "these steps have not passed on the unmodified commit {:.8}: {}",
        subject.commit,
        names.join(" ")
    );
    Ok(())
}

/// Also finds what would otherwise fail a step hours later.
fn install() -> anyhow::Result<()> {
    let remedy = "prepare the machine as xtask/README.md says, or pass --no-install to run the steps anyway";
    ensure!(rustix::process::geteuid().is_root(), "most steps need root; {remedy}");
    ensure!(MICROMAMBA.is_fit(), "most steps need micromamba, which is not in PATH; {remedy}");
    let mut install = Command::new("timeout");
    install.args(["--foreground", "60m"]).arg(process::root().join(".ci/install"));
    process::run(&mut install).with_context(|| format!("cannot install the tools; {remedy}"))
}

/// The directory with a record and a log for each step.
struct Results(PathBuf);

impl Results {
    fn path(&self, step: &Step, extension: &str) -> PathBuf {
        self.0.join(step.name).with_extension(extension)
    }

    /// Two runs in one checkout would replace each other's programs.
    fn lock(&self) -> anyhow::Result<File> {
        std::fs::create_dir_all(&self.0)?;
        let directory = File::open(&self.0)?;
        flock(&directory, FlockOperation::NonBlockingLockExclusive).context(
            "another `cargo xtask qualify` is running in this checkout; wait for it, or use another clone",
        )?;
        Ok(directory)
    }

    fn has_passed(&self, step: &Step, subject: &Subject) -> bool {
        Record::read(&self.path(step, "json")).is_some_and(|record| record.qualifies(step, subject))
    }

    /// Runs `steps`, and records their results.
    fn run(
        &self,
        steps: &[&Step],
        mut current: impl FnMut() -> anyhow::Result<Subject>,
    ) -> anyhow::Result<()> {
        for (number, step) in (1..).zip(steps) {
            let (path, log, began) = (self.path(step, "json"), self.path(step, "log"), Instant::now());
            eprintln!("qualify: [{number}/{}] {}, logging to {}", steps.len(), step.name, log.display());
            let commands = step.commands.iter().map(|&command| command.to_owned()).collect();
            let mut record =
                Record { subject: current()?, commands, outcome: Outcome::Unfinished, seconds: 0 };
            record.write(&path)?;
            record.outcome = bounded::run(step, record.subject.seed(), &log)?;
            record.seconds = began.elapsed().as_secs();
            // The step may have built what was edited or checked out meanwhile.
            record.subject.is_modified |= current()? != record.subject;
            record.write(&path)?;
            if record.outcome != Outcome::Passed {
                process::run(Command::new("tail").arg(format!("--lines={LINES_SHOWN}")).arg(&log))?;
            }
            eprintln!(
                "qualify: {} {} after {}",
                step.name,
                record.outcome.word(),
                table::minutes(record.seconds)
            );
        }
        Ok(())
    }

    fn table(&self, steps: &[Step], current: &Subject) -> String {
        let row = |step: &Step| match Record::read(&self.path(step, "json")) {
            Some(record) => {
                let is_outdated = record.outcome == Outcome::Passed && !record.qualifies(step, current);
                let result = if is_outdated { "outdated" } else { record.outcome.word() };
                [step.name.into(), record.subject.to_string(), result.into(), table::minutes(record.seconds)]
            }
            None => [step.name, "", "not run", ""].map(String::from),
        };
        table::render(["Step", "Commit", "Result", "Time"], steps.iter().map(row))
    }
}
