//! Counts the tests and checks that passed, failed and were skipped, for the last lines of a run.

use crate::process;
use anyhow::{Context, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display};
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};

#[derive(Debug, Default)]
struct Tally {
    passed: usize,
    failed: Vec<String>,
    /// By reason.
    skipped: BTreeMap<String, usize>,
    missing_tools: BTreeSet<&'static str>,
}

static TALLY: Mutex<Tally> = Mutex::new(Tally {
    passed: 0,
    failed: Vec::new(),
    skipped: BTreeMap::new(),
    missing_tools: BTreeSet::new(),
});

fn tally() -> MutexGuard<'static, Tally> {
    TALLY.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Tally {
    fn skipped_count(&self) -> usize {
        self.skipped.values().sum()
    }

    fn total(&self) -> usize {
        self.passed + self.failed.len() + self.skipped_count()
    }

    /// Takes a line of libtest's output.
    fn read_result(&mut self, line: &str) {
        let Some(rest) = line.strip_prefix("test ") else { return };
        if let Some(name) = rest.strip_suffix(" ... FAILED") {
            self.failed.push(name.to_owned());
        } else if let Some((counts, _)) =
            rest.strip_prefix("result: ").and_then(|it| it.split_once(" passed;"))
        {
            self.passed += counts.rsplit(' ').next().and_then(|count| count.parse().ok()).unwrap_or(0);
        }
    }

    /// Takes the lines that `interop::skip` wrote. libtest has counted those tests as passed.
    fn read_skips(&mut self, lines: &str) {
        let tests: BTreeMap<_, _> = lines.lines().filter_map(|line| line.split_once('\t')).collect();
        for (_, reason) in tests.into_iter().filter(|(test, _)| !self.failed.iter().any(|it| it == test)) {
            self.passed = self.passed.saturating_sub(1);
            *self.skipped.entry(reason.to_owned()).or_default() += 1;
        }
    }
}

impl Display for Tally {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.skipped.iter().try_for_each(|(reason, count)| writeln!(out, "skipped {count}: {reason}"))?;
        self.failed.iter().try_for_each(|name| writeln!(out, "failed: {name}"))?;
        if !self.missing_tools.is_empty() {
            writeln!(
                out,
                "missing or unfit: {}",
                Vec::from_iter(self.missing_tools.iter().copied()).join("; ")
            )?;
        }
        write!(
            out,
            "{} passed, {} failed, {} skipped",
            self.passed,
            self.failed.len(),
            self.skipped_count()
        )?;
        if !self.skipped.is_empty() {
            write!(out, "\nTo install what is missing, on Debian or Ubuntu: .ci/install")?;
        }
        Ok(())
    }
}

/// Counts `count` tests or checks as skipped.
///
/// # Errors
/// If the variable `CI` is `true`: there everything must run.
pub fn skip(count: usize, reason: &str) -> anyhow::Result<()> {
    ensure!(!process::is_ci(), "cannot run: {reason}");
    eprintln!("SKIPPED: {reason}");
    *tally().skipped.entry(reason.to_owned()).or_default() += count;
    Ok(())
}

/// Lists a tool in the summary.
pub fn note_missing(tool: &'static str) {
    tally().missing_tools.insert(tool);
}

/// Runs `work`, and prints its error. It counts as one check, unless it has counted tests, failures or skips of its own.
pub fn check(name: &str, work: impl FnOnce() -> anyhow::Result<()>) -> bool {
    let before = {
        let tally = tally();
        (tally.total(), tally.failed.len())
    };
    let result = work();
    let mut tally = tally();
    match &result {
        Ok(()) => tally.passed += usize::from(tally.total() == before.0),
        Err(error) => {
            eprintln!("xtask: {name}: {error:#}");
            if tally.failed.len() == before.1 {
                tally.failed.push(name.to_owned());
            }
        }
    }
    result.is_ok()
}

/// Runs `cargo test` and counts its tests.
///
/// # Errors
/// As [`process::run`].
pub fn run_tests(command: &mut Command) -> anyhow::Result<()> {
    let skips = process::target().join(format!("skips.{}", std::process::id()));
    std::fs::write(&skips, "").with_context(|| format!("cannot write {}", skips.display()))?;
    let before = tally().total();
    let mut cargo =
        command.env("OXETCD_SKIPS", &skips).stdout(Stdio::piped()).spawn().context("cannot start cargo")?;
    for line in BufReader::new(cargo.stdout.take().context("its output is piped")?).split(b'\n') {
        let line = line?;
        std::io::stdout().write_all(&[&line[..], b"\n"].concat())?;
        tally().read_result(&String::from_utf8_lossy(&line));
    }
    let status = cargo.wait()?;
    tally().read_skips(&std::fs::read_to_string(&skips)?);
    std::fs::remove_file(skips)?;
    ensure!(status.success(), "`cargo test` failed: {status}");
    ensure!(tally().total() > before, "no test has such a name");
    Ok(())
}

/// Prints the summary, and exits with status 1 if anything failed, so that no other line follows it.
///
/// # Errors
/// If it cannot be printed.
pub fn finish() -> anyhow::Result<()> {
    let tally = tally();
    writeln!(std::io::stdout(), "\n{tally}")?;
    if !tally.failed.is_empty() {
        std::process::exit(1);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_that_skips_itself_does_not_count_as_passed() {
        let mut tally = Tally::default();
        let output = "test a ... ok\ntest result: ok. 7 passed; 0 failed; 0 ignored\n\
                      test b ... FAILED\ntest result: FAILED. 3 passed; 1 failed; 0 ignored";
        output.lines().for_each(|line| tally.read_result(line));
        tally.read_skips("a\tno Go\na\tno Go\nb\tno Go\nc\tno Go\n");
        let expected = "skipped 2: no Go\nfailed: b\n8 passed, 1 failed, 2 skipped\n\
                        To install what is missing, on Debian or Ubuntu: .ci/install";
        assert_eq!(tally.to_string(), expected);
        assert_eq!(Tally { passed: 5, ..Tally::default() }.to_string(), "5 passed, 0 failed, 0 skipped");
    }
}
