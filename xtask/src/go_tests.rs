//! Builds etcd's own Go tests, which `tests/suites` pins, and runs each in a process of its own on our binaries.

use crate::process;
use anyhow::Context;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Some tests expect the server to report the version of their own module, which is published later than the server's.
const EXPECTS_OUR_VERSION: &str = "-ldflags=-X=go.etcd.io/etcd/api/v3/version.Version=3.7.5";

/// How a test ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Passed,
    Failed,
    Skipped,
}

impl Outcome {
    /// For a line of progress.
    pub fn word(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Failed => "failed",
            Self::Skipped => "skipped",
        }
    }
}

/// Where the tests find everything.
pub struct GoTests {
    root: PathBuf,
    /// The binaries under test, under the names that the tests look for.
    bin: PathBuf,
    /// The source of the tests, which some write to.
    source: PathBuf,
    /// Each test has a network and processes of its own.
    is_apart: bool,
}

impl GoTests {
    /// Builds `suites`, directories of etcd's `tests` module, in `root`, and copies `binaries` there.
    ///
    /// # Errors
    /// When a binary is missing or a build fails.
    pub fn build(root: &Path, suites: &[&str], binaries: &[(&str, PathBuf)]) -> anyhow::Result<Self> {
        let tests = Self {
            root: root.to_owned(),
            bin: root.join("bin"),
            source: root.join("source/tests"),
            is_apart: apart().arg("true").status().is_ok_and(|status| status.success()),
        };
        let _missing = std::fs::remove_dir_all(&tests.bin);
        let _missing = std::fs::remove_dir_all(root.join("source"));
        for directory in [&tests.bin, &tests.source, &tests.logs()] {
            std::fs::create_dir_all(directory)?;
        }
        for (name, binary) in binaries {
            std::fs::copy(binary, tests.bin.join(name))
                .with_context(|| format!("cannot copy {}", binary.display()))?;
        }
        for suite in suites {
            let package = format!("go.etcd.io/etcd/tests/v3/{suite}");
            let program = tests.program(suite);
            process::run(
                go(&["test", "-p=2", "-c", "-vet=off", "-tags=e2e", EXPECTS_OUR_VERSION, "-o"])
                    .arg(program)
                    .arg(package),
            )?;
        }
        let directory =
            process::output(&mut go(&["list", "-m", "-f", "{{.Dir}}", "go.etcd.io/etcd/tests/v3"]))?;
        copy(Path::new(directory.trim()), &tests.source)?;
        Ok(tests)
    }

    /// The directory for the output of tests.
    pub fn logs(&self) -> PathBuf {
        self.root.join("logs")
    }

    fn program(&self, suite: &str) -> PathBuf {
        self.root.join(format!("{suite}.test"))
    }

    /// The test program of `suite`.
    pub fn command(&self, suite: &str) -> Command {
        let mut command = if self.is_apart { apart() } else { Command::new("env") };
        command.arg(self.program(suite)).current_dir(self.source.join(suite)).stdin(Stdio::null());
        command.arg(format!("--bin-dir={}", self.bin.display()));
        // Where the robustness suite saves the histories and data directories of a failure.
        command.env("RESULTS_DIR", self.logs());
        command
    }

    /// Calls `run` for each of `tests`, `jobs` at once where each test can have a network of its own.
    ///
    /// # Errors
    /// The first of `run`.
    pub fn run_all<'a, T: Sync>(
        &self,
        tests: &'a [T],
        jobs: usize,
        run: impl Fn(&T) -> anyhow::Result<Outcome> + Sync,
    ) -> anyhow::Result<Vec<(&'a T, Outcome)>> {
        let runners = if self.is_apart { jobs } else { 1 };
        let (next, done) = (AtomicUsize::new(0), Mutex::new(Vec::new()));
        let work = || -> anyhow::Result<()> {
            while let Some(test) = tests.get(next.fetch_add(1, Ordering::Relaxed)) {
                let result = run(test)?;
                done.lock().unwrap_or_else(PoisonError::into_inner).push((test, result));
            }
            Ok(())
        };
        std::thread::scope(|scope| {
            let runners: Vec<_> = (0..runners).map(|_| scope.spawn(work)).collect();
            runners
                .into_iter()
                .try_for_each(|runner| runner.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        })?;
        Ok(done.into_inner().unwrap_or_else(PoisonError::into_inner))
    }

    /// Runs the test `name` for `limit` at most, with its output in `log`, and ends what it leaves behind.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn run(&self, suite: &str, name: &str, log: &Path, limit: Duration) -> anyhow::Result<Outcome> {
        let pattern = name.split('/').map(|part| match part.strip_suffix('*') {
            Some(beginning) => format!("^{beginning}"),
            None => format!("^{part}$"),
        });
        let pattern = pattern.collect::<Vec<_>>().join("/");
        let file = File::create(log)?;
        let mut child = self
            .command(suite)
            .args(["-test.v".to_owned(), format!("-test.run={pattern}")])
            .arg(format!("-test.timeout={}s", limit.as_secs()))
            .stderr(file.try_clone()?)
            .stdout(file)
            .spawn()
            .with_context(|| format!("cannot start the tests of {suite}"))?;
        let start = Instant::now();
        while child.try_wait()?.is_none() {
            if start.elapsed() > limit + Duration::from_secs(10) {
                child.kill()?;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        if !self.is_apart {
            self.end_servers();
        }
        let said = String::from_utf8_lossy(&std::fs::read(log)?).into_owned();
        // The status also tells of servers that are still ending when the tests are over; this line does not.
        if !said.lines().any(|line| line == "PASS") {
            return Ok(Outcome::Failed);
        }
        // A test whose parts have other names passes without having done anything.
        let (first, part) = name.split_once('/').unwrap_or((name, ""));
        let has_run = if part.is_empty() { "--- PASS: ".to_owned() } else { format!("--- PASS: {first}/") };
        Ok(if said.contains(&has_run) { Outcome::Passed } else { Outcome::Skipped })
    }

    /// Kills the processes that run a program of the tests' own directory: nobody else starts those.
    fn end_servers(&self) {
        let Ok(processes) = std::fs::read_dir("/proc") else { return };
        for process in processes.flatten() {
            let program = std::fs::read_link(process.path().join("exe"));
            if program.is_ok_and(|program| program.starts_with(&self.bin)) {
                let _gone = Command::new("kill").arg("-KILL").arg(process.file_name()).status();
            }
        }
    }
}

/// Runs what its arguments name beside others that listen on the same ports; only root may. What it leaves behind ends with it.
fn apart() -> Command {
    let mut command = Command::new("unshare");
    command.args(["--net", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c"]);
    command.args(["ip link set lo up && \"$@\"", "sh"]);
    command
}

/// Go on the module that pins the tests.
pub fn go(arguments: &[&str]) -> Command {
    let mut command = process::go(&process::root().join("tests/suites"));
    command.args(arguments);
    command
}

/// Copies a directory of the module cache, where nothing can be written.
fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    std::fs::create_dir_all(to)?;
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy(&entry.path(), &target)?;
        } else {
            std::fs::write(&target, std::fs::read(entry.path())?)?;
        }
    }
    Ok(())
}
