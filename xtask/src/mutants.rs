//! Measures the simulator: it must find the bugs of `tests/mutants` (`docs/internals/mutants.md`).

mod catalog;
mod limited;
mod scratch;
mod search;

use anyhow::ensure;
use catalog::Mutant;
use search::{Outcome, Search};
use std::num::NonZero;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;

/// The share of the mutants that CI's seeds must find.
const CI_PERCENT_MIN: usize = 80;

/// The options of `cargo xtask mutants`.
#[derive(clap::Args)]
pub struct Options {
    /// Mutants or areas; all by default.
    names: Vec<String>,
    /// The CPU time per mutant for CI's seeds, and again for fresh ones.
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,
    /// The first fresh seed.
    #[arg(long, default_value_t = 1_000_000)]
    seed: u64,
    /// Tries only CI's seeds.
    #[arg(long)]
    ci: bool,
    /// Tries this mode of the simulator instead of each mutant's own, such as `cluster`, or `single` for one member.
    #[arg(long)]
    mode: Vec<String>,
    /// How many mutants run at once [default: the number of CPUs]
    #[arg(long)]
    jobs: Option<NonZero<usize>>,
    /// Only builds the simulator with the switches, and prints its path.
    #[arg(long)]
    build: bool,
    /// Only lists the mutants, with the rules that they break.
    #[arg(long, conflicts_with = "build")]
    list: bool,
}

/// Runs the task.
///
/// # Errors
/// A mutant does not apply or compile, the simulator fails without a mutant, or it finds too few.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let all = catalog::load()?;
    let chosen = choose(&all, &options.names)?;
    if options.list {
        chosen.iter().for_each(|it| println!("{:9} {:34} {}", it.area, it.name, it.rule));
        return Ok(());
    }
    scratch::write(&all)?;
    let simulator = scratch::build("sim")?;
    if options.build {
        println!("{}", simulator.display());
        return Ok(());
    }
    let outcomes = search_all(&Search { simulator: &simulator, options }, &chosen);
    judge(&outcomes, options.names.is_empty())
}

fn choose<'a>(all: &'a [Mutant], names: &[String]) -> anyhow::Result<Vec<&'a Mutant>> {
    let is_named = |mutant: &Mutant, name: &String| mutant.name == *name || mutant.area == *name;
    for name in names {
        let exists = all.iter().any(|mutant| is_named(mutant, name));
        ensure!(exists, "there is no mutant or area {name}; `cargo xtask mutants --list` shows them");
    }
    Ok(all.iter().filter(|it| names.is_empty() || names.iter().any(|name| is_named(it, name))).collect())
}

/// Prints each outcome as soon as it is known.
fn search_all<'a>(search: &Search<'_>, mutants: &[&'a Mutant]) -> Vec<(&'a Mutant, Outcome)> {
    let jobs = search.options.jobs.or(std::thread::available_parallelism().ok()).map_or(1, NonZero::get);
    let (next, (sender, receiver)) = (&AtomicUsize::new(0), mpsc::channel());
    std::thread::scope(|scope| {
        for sender in vec![sender; jobs] {
            scope.spawn(move || {
                while let Some(&mutant) = mutants.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let outcome = search.run(mutant).unwrap_or_else(Outcome::Failed);
                    sender.send((mutant, outcome)).expect("the receiver outlives the senders");
                }
            });
        }
        let mut outcomes = Vec::new();
        for (mutant, outcome) in receiver {
            limited::show_progress("");
            println!("[{}/{}] {} {}: {outcome}", outcomes.len() + 1, mutants.len(), mutant.area, mutant.name);
            outcomes.push((mutant, outcome));
        }
        outcomes
    })
}

/// The share of CI's seeds is required only of the whole catalog.
fn judge(outcomes: &[(&Mutant, Outcome)], is_whole: bool) -> anyhow::Result<()> {
    let (mut in_ci, mut fresh, mut in_model, mut harmless, mut left) = (0, 0, 0, 0, Vec::new());
    for (mutant, outcome) in outcomes {
        match outcome {
            Outcome::InCi(_) => in_ci += 1,
            Outcome::Fresh(_) => fresh += 1,
            Outcome::InModel(_) => in_model += 1,
            Outcome::Harmless(_) => harmless += 1,
            Outcome::Missed { .. } | Outcome::Failed(_) => left.push(mutant.name.as_str()),
        }
    }
    let total = outcomes.len();
    println!(
        "{total} mutants: {in_ci} found by CI's seeds, {fresh} by fresh seeds, {in_model} by the model; {harmless} harmless"
    );
    ensure!(left.is_empty(), "not found: {}; see docs/internals/mutants.md", left.join(" "));
    ensure!(
        !is_whole || 100 * in_ci >= CI_PERCENT_MIN * total,
        "CI's seeds find fewer than {CI_PERCENT_MIN}% of the mutants; see docs/internals/mutants.md"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ci_must_find_four_in_five_and_none_may_be_left() {
        let mutant = Mutant::default();
        let passes = |in_ci, other| {
            let outcomes = (0..in_ci).map(|_| Outcome::InCi(String::new())).chain([other]);
            judge(&outcomes.map(|it| (&mutant, it)).collect::<Vec<_>>(), true).is_ok()
        };
        assert!(passes(4, Outcome::Fresh(String::new())));
        assert!(!passes(3, Outcome::Fresh(String::new())));
        assert!(!passes(3, Outcome::Harmless(String::new())));
        assert!(!passes(9, Outcome::Missed { cpu_seconds: 300.0 }));
    }
}
