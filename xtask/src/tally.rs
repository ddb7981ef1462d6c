//! Counts the tests and checks that passed, failed and were skipped, for the last lines of a run.

use crate::{cpu, process};
use anyhow::{Context, bail, ensure};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display};
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

/// So many lines from the start of each panic are repeated before the summary, and so many from its end.
const PANIC_LINES: usize = 12;

/// The results of one thread.
#[derive(Debug, Default)]
pub struct Tally {
    passed: usize,
    failed: Vec<String>,
    /// By reason.
    skipped: BTreeMap<String, usize>,
    missing_tools: BTreeSet<&'static str>,
    /// Why they failed. The output of the steps that ran beside them has scrolled it away.
    reports: Vec<String>,
}

thread_local! {
    static TALLY: RefCell<Tally> = RefCell::default();
}

fn with<T>(change: impl FnOnce(&mut Tally) -> T) -> T {
    TALLY.with_borrow_mut(change)
}

/// Removes this thread's results, for [`add`].
pub fn take() -> Tally {
    TALLY.take()
}

/// Adds the results of another thread to this one's.
pub fn add(other: Tally) {
    with(|tally| {
        tally.passed += other.passed;
        tally.failed.extend(other.failed);
        for (reason, count) in other.skipped {
            *tally.skipped.entry(reason).or_default() += count;
        }
        tally.missing_tools.extend(other.missing_tools);
        tally.reports.extend(other.reports);
    });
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
        self.reports.iter().try_for_each(|line| writeln!(out, "{line}"))?;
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
    with(|tally| *tally.skipped.entry(reason.to_owned()).or_default() += count);
    Ok(())
}

/// Lists a tool in the summary.
pub fn note_missing(tool: &'static str) {
    with(|tally| tally.missing_tools.insert(tool));
}

/// Runs `work`, and prints its error. It counts as one check, unless it has counted tests, failures or skips of its own.
pub fn check(name: &str, work: impl FnOnce() -> anyhow::Result<()>) -> bool {
    let (total, failed) = with(|tally| (tally.total(), tally.failed.len()));
    let result = work();
    with(|tally| match &result {
        Ok(()) => tally.passed += usize::from(tally.total() == total),
        Err(error) => {
            eprintln!("xtask: {name}: {error:#}");
            tally.reports.push(format!("{name}: {error:#}"));
            if tally.failed.len() == failed {
                tally.failed.push(name.to_owned());
            }
        }
    });
    result.is_ok()
}

/// Runs `cargo test` or a test program, and counts its tests.
///
/// # Errors
/// As [`process::run`].
pub fn run_tests(command: &mut Command) -> anyhow::Result<()> {
    let skips = process::target().join(format!("skips.{}", rustix::thread::gettid().as_raw_nonzero()));
    std::fs::write(&skips, "").with_context(|| format!("cannot write {}", skips.display()))?;
    let before = with(|tally| tally.total());
    command.env("OXETCD_SKIPS", &skips).stdout(Stdio::piped());
    let mut tests = command.spawn().context("cannot start the tests")?;
    let (mut report, mut is_in_report) = (Vec::new(), false);
    for line in BufReader::new(tests.stdout.take().context("its output is piped")?).split(b'\n') {
        let line = line?;
        std::io::stdout().write_all(&[&line[..], b"\n"].concat())?;
        let line = String::from_utf8_lossy(&line);
        with(|tally| tally.read_result(&line));
        is_in_report = line == "failures:" || is_in_report && !line.starts_with("test result:");
        if is_in_report {
            report.push(line.into_owned());
        }
    }
    let status = cpu::wait(&mut tests)?;
    let skipped = std::fs::read_to_string(&skips)?;
    with(|tally| tally.read_skips(&skipped));
    std::fs::remove_file(skips)?;
    if !status.success() {
        with(|tally| tally.reports.extend(panics(report)));
        bail!("the tests failed: {status}");
    }
    ensure!(with(|tally| tally.total()) > before, "no test has such a name");
    Ok(())
}

/// Both ends of each panic message in libtest's report. Backtraces and other output would push the causes out of a log's tail.
fn panics(report: Vec<String>) -> Vec<String> {
    let mut messages: Vec<Vec<String>> = Vec::new();
    let mut is_in_message = false;
    for line in report.into_iter().filter(|line| !line.is_empty()) {
        if line.starts_with("thread '") && line.contains(" panicked at ") {
            messages.push(Vec::new());
            is_in_message = true;
        } else if ["stack backtrace:", "---- ", "failures:"].iter().any(|end| line.starts_with(end)) {
            is_in_message = false;
        }
        if is_in_message && let Some(message) = messages.last_mut() {
            message.push(line);
        }
    }
    for message in messages.iter_mut().filter(|message| message.len() > 2 * PANIC_LINES) {
        message.splice(PANIC_LINES..message.len() - PANIC_LINES, ["[...]".to_owned()]);
    }
    messages.concat()
}

/// Prints the summary, and exits with status 1 if anything failed, so that no other line follows it.
///
/// # Errors
/// If it cannot be printed.
pub fn finish() -> anyhow::Result<()> {
    let tally = take();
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
    fn the_failure_of_another_thread_counts() {
        assert!(check("here", || Ok(())));
        let other = std::thread::spawn(|| (check("there", || anyhow::bail!("broken")), take()));
        let (is_ok, results) = other.join().unwrap();
        assert!(!is_ok);
        add(results);
        assert_eq!(take().to_string(), "there: broken\nfailed: there\n1 passed, 1 failed, 0 skipped");
    }

    #[test]
    fn the_summary_has_the_cause_of_every_failure() {
        let (noise, frames) = ("output\n".repeat(200), "   0: frame\n".repeat(200));
        let report = format!(
            "failures:\n\n---- a stdout ----\n{noise}thread 'a' (7) panicked at a.rs:1:1:\nfirst\nstack backtrace:\n{frames}\
             ---- b stdout ----\n\nthread 'b' (8) panicked at b.rs:2:2:\nsecond\n\nfailures:\n    a\n    b\n"
        );
        assert_eq!(
            panics(report.lines().map(String::from).collect()),
            [
                "thread 'a' (7) panicked at a.rs:1:1:",
                "first",
                "thread 'b' (8) panicked at b.rs:2:2:",
                "second"
            ]
        );
    }

    #[test]
    fn the_summary_has_the_end_of_a_long_trace() {
        let report =
            format!("thread 'a' (7) panicked at a.rs:1:1:\n{}the cause\n", "+ command\n".repeat(200));
        let kept = panics(report.lines().map(String::from).collect());
        assert_eq!((kept.len(), kept.last().unwrap().as_str()), (2 * PANIC_LINES + 1, "the cause"));
    }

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
