//! The search for one mutant: CI's seeds, then fresh ones, then the model.

use super::catalog::Mutant;
use super::limited::{self, Run};
use super::{Options, scratch};
use anyhow::{Context, ensure};
use std::fmt;
use std::path::Path;
use std::process::Command;

/// For one seed or scenario, which takes seconds.
const SINGLE_RUN_SECONDS_MAX: f64 = 600.0;
const FINDING_CHARS_MAX: usize = 200;

/// What has found a mutant, with the report.
pub enum Outcome {
    InCi(String),
    Fresh(String),
    InModel(String),
    /// CI's seeds pass, and the catalog explains why.
    Harmless(String),
    Missed {
        cpu_seconds: f64,
    },
    /// The search itself has failed.
    Failed(anyhow::Error),
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InCi(report) => write!(f, "CI's seeds, {report}"),
            Self::Fresh(report) => write!(f, "fresh seeds, {report}"),
            Self::InModel(report) => write!(f, "the model, {report}"),
            Self::Harmless(reason) => write!(f, "harmless\n    {reason}"),
            Self::Missed { cpu_seconds } => write!(f, "MISSED in {cpu_seconds:.0} s"),
            Self::Failed(error) => write!(f, "FAILED: {error:#}"),
        }
    }
}

pub struct Search<'a> {
    pub simulator: &'a Path,
    pub options: &'a Options,
}

impl Search<'_> {
    pub fn run(&self, mutant: &Mutant) -> anyhow::Result<Outcome> {
        let modes = if self.options.mode.is_empty() { &mutant.modes } else { &self.options.mode };
        let (limit, mut spent) = (f64::from(self.options.seconds), 0.0);
        for mode in modes {
            if let Some(report) = self.sweep(mutant, mode, "--ci", limit - spent, &mut spent)? {
                ensure!(mutant.harmless.is_none(), "it is listed as harmless, but was found after {report}");
                return Ok(Outcome::InCi(report));
            }
        }
        if let Some(reason) = &mutant.harmless {
            return Ok(Outcome::Harmless(reason.clone()));
        }
        if self.options.ci {
            return Ok(Outcome::Missed { cpu_seconds: spent });
        }
        let (seeds, end) = (format!("--seed {} --count {}", self.options.seed, u32::MAX), spent + limit);
        for mode in modes {
            // The modes are ordered by promise, so each gets more than all that follow it.
            let share = if Some(mode) == modes.last() { 1.0 } else { 0.7 };
            if let Some(report) = self.sweep(mutant, mode, &seeds, share * (end - spent), &mut spent)? {
                return Ok(Outcome::Fresh(report));
            }
        }
        Ok(search_model(mutant)?.map_or(Outcome::Missed { cpu_seconds: spent }, Outcome::InModel))
    }

    /// Runs `seeds` of one mode for at most `seconds`, adds its CPU time to `spent`, and reports the seed that fails.
    fn sweep(
        &self,
        mutant: &Mutant,
        mode: &str,
        seeds: &str,
        seconds: f64,
        spent: &mut f64,
    ) -> anyhow::Result<Option<String>> {
        let arguments = if mode == "single" { seeds.to_owned() } else { format!("--{mode} {seeds}") };
        let run = start(self.simulator, &arguments, &mutant.name, seconds)?;
        *spent += run.cpu_seconds;
        let is_usage_error = run.status.is_some_and(|status| status.code() == Some(2));
        ensure!(!is_usage_error, "the simulator rejects `{arguments}`: {}", run.stderr);
        let Some(replay) = replay_of(&run) else { return Ok(None) };
        ensure_clean(self.simulator, replay)?;
        let finding: String =
            run.stdout.chars().take_while(|it| *it != '\n').take(FINDING_CHARS_MAX).collect();
        Ok(Some(format!("{spent:.1} s, `sim {replay}`, by {}\n    {finding}", finder_of(&run))))
    }
}

fn search_model(mutant: &Mutant) -> anyhow::Result<Option<String>> {
    let Some(scenario) = &mutant.scenario else { return Ok(None) };
    let model = scratch::build("raft-model")?;
    ensure_clean(&model, scenario)?;
    let run = start(&model, scenario, &mutant.name, SINGLE_RUN_SECONDS_MAX)?;
    let violation = run.stdout.lines().find_map(|line| line.strip_prefix("VIOLATION: "));
    Ok(violation.map(|violation| format!("{:.1} s, `model {scenario}`\n    {violation}", run.cpu_seconds)))
}

fn start(program: &Path, arguments: &str, mutant: &str, seconds: f64) -> anyhow::Result<Run> {
    let mut command = Command::new(program);
    command.args(arguments.split_whitespace()).env("MUTANT", mutant);
    limited::run(&mut command, seconds, &format!("{mutant} {arguments}"))
}

/// A failure is the mutant's only if the same run passes without it.
fn ensure_clean(program: &Path, arguments: &str) -> anyhow::Result<()> {
    let Run { status, stdout, stderr, .. } = start(program, arguments, "", SINGLE_RUN_SECONDS_MAX)?;
    let status = status.with_context(|| format!("`{arguments}` hangs without the mutant"))?;
    ensure!(status.success(), "`{arguments}` fails without the mutant:\n{stdout}{stderr}");
    Ok(())
}

/// The arguments that repeat a failed seed. A hang is no finding, nor is a sweep that fails only by its counts.
fn replay_of(run: &Run) -> Option<&str> {
    run.status.filter(|status| !status.success())?;
    let replay = run.stdout.lines().rev().find_map(|line| line.strip_prefix("again: cargo xtask sim "))?;
    replay.split_once("--seed ")?.1.starts_with(|it: char| it.is_ascii_digit()).then_some(replay)
}

fn finder_of(run: &Run) -> String {
    match run.stderr.lines().find_map(|line| line.split_once(" panicked at ")) {
        Some((_, place)) if !place.starts_with("sim/") => {
            format!("a panic at {}", place.trim_end_matches(':'))
        }
        _ => "a checker".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str, seconds: f64) -> Run {
        limited::run(Command::new("sh").args(["-c", script]), seconds, "").unwrap()
    }

    #[test]
    fn only_a_failed_seed_is_a_finding() {
        let again = "echo again: cargo xtask sim --api";
        assert_eq!(replay_of(&shell(&format!("{again} --seed 7; exit 1"), 60.0)), Some("--api --seed 7"));
        assert_eq!(replay_of(&shell(&format!("{again} --seed SEED; exit 1"), 60.0)), None);
        assert_eq!(replay_of(&shell(&format!("{again} --seed 7; while :; do :; done"), 0.05)), None);
    }

    #[test]
    fn a_panic_of_the_product_is_told_from_a_checker() {
        let finder = |file| finder_of(&shell(&format!("echo thread main panicked at {file}:1:2: >&2"), 60.0));
        assert_eq!(finder("core/raft/src/log.rs"), "a panic at core/raft/src/log.rs:1:2");
        assert_eq!(finder("sim/src/cluster.rs"), "a checker");
    }
}
