//! Runs `tests/interop`: our programs beside real etcd and real clients.

use crate::prerequisites::CURL;
use crate::{process, tally, tools};
use std::process::Command;

/// Builds everything that the tests start, then runs those whose name contains `filter`.
///
/// `OXETCD_BIN` names a directory with other `etcd`, `etcdctl` and `etcdutl` to be judged; with Go's own the tests
/// judge themselves.
///
/// # Errors
/// When a build or a test fails.
pub fn test(filter: Option<&str>) -> anyhow::Result<()> {
    // They cost a second build of the program.
    if filter.is_none_or(|filter| filter.contains("fail_points")) {
        tools::build_with_fail_points()?;
    }
    let mut test = prepare()?;
    // Without a name, those of `oxetcd/tests/e2e` are left to `cargo test`.
    test.args(filter.map(|_| "--test=e2e")).arg("--").args(filter);
    if CURL.is_available()? {
        return tally::run_tests(&mut test);
    }
    let names = process::output(test.arg("--list"))?;
    tally::skip(names.lines().filter(|line| line.ends_with(": test")).count(), "the interop tests need curl")
}

/// As [`test()`], and ends with the counts of [`tally::finish`].
///
/// # Errors
/// As [`tally::finish`].
pub fn run(filter: Option<&str>) -> anyhow::Result<()> {
    tally::check("cargo xtask interop", || test(filter));
    tally::finish()
}

/// Runs clusters for so many minutes while everything happens to them that can happen to machines.
///
/// # Errors
/// As [`test()`].
pub fn soak(minutes: u64) -> anyhow::Result<()> {
    let mut test = prepare()?;
    test.env("OXETCD_SOAK_MINUTES", minutes.to_string());
    process::run(test.args(["--", "soak::", "--nocapture"]))
}

/// Keeps leases alive through so many leader losses, on the programs of `./build` unless `OXETCD_BIN` names another.
///
/// # Errors
/// As [`test()`], and when the machine cannot run the test.
pub fn leader_losses(losses: u32) -> anyhow::Result<()> {
    tools::go_program("etcdctl-3.7")?;
    tools::go_program("leases")?;
    let bin = if let Some(bin) = std::env::var_os("OXETCD_BIN") {
        std::path::absolute(bin)?
    } else {
        let bin = process::root().join("target/ci-bin");
        process::run(Command::new(process::root().join("build")).env("BINDIR", &bin))?;
        bin
    };
    let mut test = tests();
    // With CI set, a skip is a failure.
    test.env("OXETCD_BIN", bin).env("OXETCD_LEADER_LOSSES", losses.to_string()).env("CI", "true");
    process::run(test.args(["--", "leader_losses::", "--nocapture"]))
}

/// Compares `count` point-in-time restores with the cluster that was archived.
///
/// # Errors
/// As [`test()`], and when the machine cannot run the test.
pub fn restores(count: u64, seed: u64) -> anyhow::Result<()> {
    let mut test = prepare()?;
    test.env("OXETCD_RESTORES", count.to_string()).env("OXETCD_RESTORES_SEED", seed.to_string());
    // With CI set, a skip is a failure.
    process::run(test.env("CI", "true").args(["--", "backup::acceptance::", "--nocapture"]))
}

/// Runs mixed clusters, migrations and rollbacks with every pinned release of Go etcd.
///
/// # Errors
/// As [`test()`], and when the machine cannot run the test.
pub fn releases() -> anyhow::Result<()> {
    let mut test = prepare()?;
    // With CI set, a skip is a failure.
    test.env("OXETCD_RELEASES", tools::releases()?.join(" ")).env("CI", "true");
    process::run(test.args(["--", "releases::", "release_rules::", "differ::random_scripts_leave"]))
}

fn tests() -> Command {
    process::cargo(&["test", "--workspace", "--profile", process::PROFILE, "--test=interop"])
}

/// The command that runs the tests, once all programs are built.
fn prepare() -> anyhow::Result<Command> {
    tools::run()?;
    let mut test = tests();
    if let Some(bin) = std::env::var_os("OXETCD_BIN") {
        // The tests run in other directories.
        test.env("OXETCD_BIN", std::path::absolute(bin)?);
    } else {
        // The examples of the client library are tried as well.
        test.env("OXETCD_BIN", process::build(&[&process::PROGRAMS[..], &["--examples"]].concat())?);
    }
    Ok(test)
}
