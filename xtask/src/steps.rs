//! Runs the steps of `check` and `ci`, and times them.
//!
//! Tests of real servers mostly wait, and compilers and the simulator only compute, so the two kinds run side by side.

use crate::{cpu, process, table, tally};
use std::sync::Mutex;
use std::time::Instant;

/// A part of a run.
#[derive(Clone, Copy)]
pub struct Step {
    /// What `cargo xtask ci --only` takes.
    pub name: &'static str,
    pub run: fn() -> anyhow::Result<()>,
}

/// Two sequences of steps that run side by side. The next stage begins when both have ended.
pub struct Stage<'a> {
    /// These get the CPU when they ask for it, which steps with timeouts need.
    pub foreground: &'a [Step],
    /// These run at the lowest priority.
    pub background: &'a [Step],
}

impl<'a> Stage<'a> {
    pub fn steps(&self) -> impl Iterator<Item = &'a Step> + use<'a> {
        self.foreground.iter().chain(self.background)
    }
}

struct Finished {
    name: &'static str,
    is_ok: bool,
    /// Seconds since the run began.
    began: u64,
    seconds: u64,
    cpu_seconds: f64,
}

struct Run {
    began: Instant,
    stops_at_failure: bool,
    finished: Mutex<Vec<Finished>>,
}

/// Runs `stages`, and ends with a table of times and the counts of [`tally::finish`]. With `CI=true` no step starts after one has failed.
///
/// # Errors
/// As [`tally::finish`].
pub fn run(stages: &[Stage<'_>]) -> anyhow::Result<()> {
    let run = Run::new(process::is_ci());
    stages.iter().for_each(|stage| run.stage(stage));
    print!("\n{}", run.table(stages));
    tally::finish()
}

impl Run {
    fn new(stops_at_failure: bool) -> Self {
        Self { began: Instant::now(), stops_at_failure, finished: Mutex::default() }
    }

    fn finished(&self) -> std::sync::MutexGuard<'_, Vec<Finished>> {
        self.finished.lock().expect("no step runs under the lock")
    }

    fn stage(&self, stage: &Stage<'_>) {
        std::thread::scope(|scope| {
            let background = scope.spawn(|| {
                // On Linux this applies to the calling thread and the processes that it starts.
                if let Err(error) = rustix::process::nice(19) {
                    eprintln!("ci: cannot lower the priority of the background steps: {error}");
                }
                self.sequence(stage.background);
                tally::take()
            });
            self.sequence(stage.foreground);
            tally::add(background.join().expect("a step reports its errors"));
        });
    }

    fn sequence(&self, steps: &[Step]) {
        for &Step { name, run } in steps {
            if self.stops_at_failure && self.finished().iter().any(|step| !step.is_ok) {
                return;
            }
            eprintln!("ci: {name} ...");
            let began = self.began.elapsed().as_secs();
            let is_ok = tally::check(&format!("cargo xtask ci --only {name}"), run);
            let seconds = self.began.elapsed().as_secs() - began;
            eprintln!("ci: {name} {} in {seconds} s", if is_ok { "done" } else { "FAILED" });
            self.finished().push(Finished { name, is_ok, began, seconds, cpu_seconds: cpu::take() });
        }
    }

    fn table(&self, stages: &[Stage<'_>]) -> String {
        let finished = self.finished();
        let row = |step: &Step| match finished.iter().find(|it| it.name == step.name) {
            Some(it) => {
                let result = if it.is_ok { "done" } else { "FAILED" };
                let cpu = format!("{:.0}", it.cpu_seconds);
                [it.name.into(), table::minutes(it.began), table::minutes(it.seconds), cpu, result.into()]
            }
            None => [step.name, "", "", "", "not run"].map(String::from),
        };
        let cpu = format!("{:.0}", finished.iter().map(|it| it.cpu_seconds).sum::<f64>());
        let total =
            ["total", "", &table::minutes(self.began.elapsed().as_secs()), &cpu, ""].map(String::from);
        table::render(
            ["Step", "Began at", "Time", "CPU seconds", "Result"],
            stages.iter().flat_map(Stage::steps).map(row).chain([total]),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_in_the_background_counts_and_stops_the_later_stages() {
        let stages = [
            Stage {
                foreground: &[],
                background: &[Step { name: "broken", run: || anyhow::bail!("on purpose") }],
            },
            Stage { foreground: &[Step { name: "later", run: || Ok(()) }], background: &[] },
        ];
        for (stops_at_failure, counts) in [(true, "0 passed, 1 failed"), (false, "1 passed, 1 failed")] {
            let run = Run::new(stops_at_failure);
            stages.iter().for_each(|stage| run.stage(stage));
            assert!(tally::take().to_string().contains(counts));
            assert_eq!(run.table(&stages).contains("not run"), stops_at_failure);
        }
    }
}
