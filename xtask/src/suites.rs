//! Runs etcd's own black-box tests with our programs.
//!
//! `tests/suites` pins them as Go modules, which Go fetches; nothing of them is kept here but the names of those that
//! must pass, in `expected.txt`. Everything else lands in `target/suites`.

use crate::go_tests::{GoTests, Outcome, go};
use crate::prerequisites::GO;
use crate::{process, tools};
use anyhow::{Context, bail, ensure};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The tests that must pass, as `SUITE NAME`.
const EXPECTED: &str = include_str!("../../tests/suites/expected.txt");

/// The directories with tests; each is a test program of its own.
const SUITES: [&str; 2] = ["common", "e2e"];

/// The module whose example of a configuration file a test reads.
const ROOT_MODULE: &str = "go.etcd.io/etcd/v3@v3.7.3";

/// How long one test may take.
const LIMIT: Duration = Duration::from_secs(240);

/// Tests that run at once where they can. With more, members wait for processors longer than for a leader.
const RUNNERS: usize = 4;

/// What is run.
pub struct Selection {
    /// Only tests whose name contains this.
    pub filter: Option<String>,
    /// Also those that are not expected to pass.
    pub all: bool,
}

/// Builds our programs and the tests, runs the tests one by one, and says what came of each.
///
/// # Errors
/// When a build fails, or a test that is expected to pass does not.
pub fn run(selection: &Selection) -> anyhow::Result<()> {
    GO.require()?;
    let suites = build()?;
    let expected: BTreeSet<String> = EXPECTED
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(str::to_owned)
        .collect();
    let mut tests: Vec<String> = expected.iter().cloned().collect();
    if selection.all {
        let all = all_tests(&suites)?;
        tests.extend(all.into_iter().filter(|test| !expected.contains(test)));
    }
    if let Some(filter) = &selection.filter {
        tests.retain(|test| test.contains(filter));
    }
    ensure!(!tests.is_empty(), "no test has such a name; see tests/suites/expected.txt, or pass --all");
    let (mut broken, mut new, mut counts, mut again) = (Vec::new(), Vec::new(), [0; 3], Vec::new());
    for (test, mut result) in suites.run_all(&tests, RUNNERS, |test| run_and_tell(&suites, test))? {
        let test = test.as_str();
        // Some depend on which connection stands first, or skip when the test program is slow to start. By itself such a
        // test passes. It is named below all the same: it may also have met a rare fault.
        if expected.contains(test) && result != Outcome::Passed {
            let log = log(&suites, test)?;
            std::fs::rename(&log, log.with_extension("first.log"))?;
            result = run_and_tell(&suites, test)?;
            again.extend((result == Outcome::Passed).then_some(test));
        }
        counts[result as usize] += 1;
        match (expected.contains(test), result) {
            (true, Outcome::Failed | Outcome::Skipped) => broken.push(test),
            (false, Outcome::Passed) => new.push(test),
            _ => {}
        }
    }
    println!("{} passed, {} failed, {} skipped", counts[0], counts[1], counts[2]);
    if !again.is_empty() {
        let logs = suites.logs().display().to_string();
        println!("passed at the second try only; see *.first.log in {logs}:\n{}", again.join("\n"));
    }
    if !new.is_empty() {
        println!("passed and can be added to tests/suites/expected.txt:\n{}", new.join("\n"));
    }
    if !broken.is_empty() {
        let logs = suites.logs().display().to_string();
        bail!("{} tests that must pass did not; see {logs}:\n{}", broken.len(), broken.join("\n"));
    }
    Ok(())
}

fn build() -> anyhow::Result<GoTests> {
    tools::run()?;
    let with_fail_points = tools::build_with_fail_points()?;
    let ours = process::build(&process::PROGRAMS)?;
    let root = process::root().join("target/suites");
    let binaries = [
        ("etcd", with_fail_points),
        ("etcdctl", ours.join("etcdctl")),
        ("etcdutl", ours.join("etcdutl")),
        ("etcd-last-release", tools::directory().join("bin/etcd-3.6")),
    ];
    let suites = GoTests::build(&root, &SUITES, &binaries)?;
    let module = process::output(&mut go(&["mod", "download", "-json", ROOT_MODULE]))?;
    let module: serde_json::Value = serde_json::from_str(&module)?;
    let example = Path::new(module["Dir"].as_str().context("a module has a directory")?);
    std::fs::copy(example.join("etcd.conf.yml.sample"), root.join("source/etcd.conf.yml.sample"))?;
    Ok(suites)
}

fn all_tests(suites: &GoTests) -> anyhow::Result<Vec<String>> {
    let mut tests = Vec::new();
    for suite in SUITES {
        let list = process::output(suites.command(suite).arg("-test.list=^Test"))?;
        for name in list.lines().filter(|line| line.starts_with("Test")) {
            tests.push(format!("{suite} {name}"));
            if suite == "common" {
                // Most of these run with several clusters; this one has one member.
                tests.push(format!("{suite} {name}/NoTLS"));
            }
        }
    }
    Ok(tests)
}

/// Runs one test and prints what came of it.
fn run_and_tell(suites: &GoTests, test: &str) -> anyhow::Result<Outcome> {
    let (start, (suite, name)) = (Instant::now(), parts(test)?);
    let outcome = suites.run(suite, name, &log(suites, test)?, LIMIT)?;
    println!("{:<8}{:>6.1} s  {test}", outcome.word(), start.elapsed().as_secs_f64());
    Ok(outcome)
}

/// What a test says.
fn log(suites: &GoTests, test: &str) -> anyhow::Result<PathBuf> {
    let (suite, name) = parts(test)?;
    Ok(suites.logs().join(format!("{suite}-{}.log", name.replace('/', "-"))))
}

/// The suite of a test and its name there.
fn parts(test: &str) -> anyhow::Result<(&str, &str)> {
    test.split_once(' ').with_context(|| format!("no suite in {test:?}"))
}
