//! Runs `tests/interop`: our programs beside real etcd and real clients.

use crate::artifacts::Artifacts;
use crate::prerequisites::CURL;
use crate::{process, tally, tools};
use anyhow::Context;
use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;

/// What `cargo xtask check` runs: quick tests that need only Go, of the stored formats, mixed clusters and recovery.
const SHORT: [&str; 11] = [
    "backup::restore::",
    "differ::random_scripts_leave",
    "flag_reference::",
    "forwarding::",
    "go_client::",
    "history::",
    "hops::",
    "lifecycle::",
    "promises::",
    "rejoin::",
    "repair::",
];

/// What CI leaves to `cargo xtask qualify`: the sweeps and repetitions that take the most CPU time. CI has smaller tests of each subject.
const LONG: [&str; 8] = [
    "certificate_chains::chains_are_accepted_and_rejected_as_by_go",
    "clusters::members_are_replaced_by_those_of_the_other_kind_and_back",
    "differ::a_hundred_thousand_random_calls_are_answered_as_go_answers_them",
    "extreme_values::no_flag_crashes_a_member",
    "extreme_values::no_flag_or_argument_crashes_a_tool",
    "fail_points::a_cluster_whose_member_ends_at_any_point_loses_nothing",
    "large_answers::deleting_a_prefix_or_a_lease_copies_no_keys",
    "releases::a_rolling_migration_and_its_rollback_lose_no_write",
];

/// Tests that run at once for each CPU. They spend most of their time waiting for elections, leases and timeouts.
const TESTS_PER_CPU: usize = 3;

/// Lets `tests` of real servers overlap their waits, unless `RUST_TEST_THREADS` is set.
pub fn side_by_side(tests: &mut Command) -> &mut Command {
    let threads = TESTS_PER_CPU * std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    tests.env(
        "RUST_TEST_THREADS",
        std::env::var("RUST_TEST_THREADS").unwrap_or_else(|_| threads.min(16).to_string()),
    )
}

/// Runs the tests of [`SHORT`].
///
/// # Errors
/// When a build or a test fails, or a name there matches no test.
pub fn short() -> anyhow::Result<()> {
    tools::go_programs()?;
    let bin = set_aside(&build_programs()?)?;
    let names = process::output(tests().args(["--", "--list"]))?;
    if let Some(stale) = SHORT.iter().find(|filter| !names.contains(**filter)) {
        anyhow::bail!("no interop test matches {stale:?}; update SHORT in xtask/src/interop.rs");
    }
    run_or_skip(tests().env("OXETCD_BIN", bin).arg("--").args(SHORT))
}

/// Builds everything that the tests start, then runs those whose name contains `filter`.
///
/// `OXETCD_BIN` names a directory with other `etcd`, `etcdctl` and `etcdutl` to be judged; with Go's own the tests
/// judge themselves.
///
/// # Errors
/// When a build or a test fails.
pub fn test(filter: Option<&str>) -> anyhow::Result<()> {
    tools::build_with_fail_points()?;
    let mut test = prepare()?;
    // Without a name, those of `tests/e2e` are left to `cargo test`.
    test.args(filter.map(|_| "--test=e2e")).arg("--").args(filter);
    run_or_skip(&mut test)
}

/// The test program and the directory of the programs that it starts.
pub struct Programs {
    test: PathBuf,
    pub bin: PathBuf,
}

/// Builds everything that [`ci`] needs, once.
///
/// # Errors
/// When a build fails.
pub fn programs() -> anyhow::Result<&'static Programs> {
    static BUILT: OnceLock<Programs> = OnceLock::new();
    if let Some(programs) = BUILT.get() {
        return Ok(programs);
    }
    tools::run()?;
    tools::build_with_fail_points()?;
    let bin = if let Some(bin) = given_programs()? { bin } else { set_aside(&build_programs()?)? };
    let artifacts = Artifacts::build(tests().arg("--no-run"))?;
    let test = artifacts.tests("interop").next().context("cargo built no interop tests")?.clone();
    Ok(BUILT.get_or_init(|| Programs { test, bin }))
}

/// Runs all tests but those of [`LONG`].
///
/// # Errors
/// When a build or a test fails.
pub fn ci() -> anyhow::Result<()> {
    run_or_skip(without_cargo()?.args(LONG.map(|name| format!("--skip={name}"))))
}

/// Runs the tests of [`LONG`].
///
/// # Errors
/// When a build or a test fails, or a name there matches no test.
pub fn long() -> anyhow::Result<()> {
    let names = process::output(without_cargo()?.arg("--list"))?;
    if let Some(stale) = LONG.iter().find(|name| !names.contains(&format!("{name}: test"))) {
        anyhow::bail!("there is no interop test {stale:?}; update LONG in xtask/src/interop.rs");
    }
    run_or_skip(without_cargo()?.args(LONG))
}

/// The test program, which takes whole names. Cargo's lock stays free for other builds.
fn without_cargo() -> anyhow::Result<Command> {
    let programs = programs()?;
    let mut test = process::tool(&programs.test);
    test.current_dir(process::root().join("tests/interop")).env("OXETCD_BIN", &programs.bin).arg("--exact");
    Ok(test)
}

/// Links the programs into a directory in which later builds do not replace them.
fn set_aside(built: &std::path::Path) -> anyhow::Result<PathBuf> {
    let bin = built.with_file_name("ci-programs");
    let _missing = std::fs::remove_dir_all(&bin);
    std::fs::create_dir_all(&bin)?;
    let programs = ["etcd", "etcdctl", "etcdutl", "examples"].map(|name| built.join(name));
    process::run(Command::new("cp").arg("-Rl").args(programs).arg(&bin))?;
    Ok(bin)
}

fn run_or_skip(test: &mut Command) -> anyhow::Result<()> {
    if CURL.is_available()? {
        return tally::run_tests(side_by_side(test));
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

/// Runs clusters for so many minutes while everything happens to them that can happen to machines. Tests their linearizability check first.
///
/// # Errors
/// As [`test()`].
pub fn soak(minutes: u64) -> anyhow::Result<()> {
    let mut test = prepare()?;
    process::run(process::go_compiler(&process::root().join("tests/suites"), "test").arg("./cmd/jury"))?;
    test.env("OXETCD_SOAK_MINUTES", minutes.to_string());
    tally::run_tests(test.args(["--", "soak::", "--nocapture"]))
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
    tally::run_tests(test.args(["--", "leader_losses::", "--nocapture"]))
}

/// Runs both clients and both gRPC proxies through `faults`.
///
/// # Errors
/// As [`test()`], and when the machine cannot run the test.
pub fn client_matrix(faults: &str) -> anyhow::Result<()> {
    // With CI set, a skip is a failure.
    tally::run_tests(
        prepare()?.env("OXETCD_FAULTS", faults).env("CI", "true").args(["--", "client_matrix::"]),
    )
}

/// Compares `count` point-in-time restores with the cluster that was archived, and kills the offline commands at each disk operation.
///
/// # Errors
/// As [`test()`], and when the machine cannot run the test.
pub fn restores(count: u64, seed: u64) -> anyhow::Result<()> {
    let mut test = prepare()?;
    test.env("OXETCD_RESTORES", count.to_string()).env("OXETCD_RESTORES_SEED", seed.to_string());
    // With CI set, a skip is a failure.
    tally::run_tests(test.env("CI", "true").args([
        "--",
        "backup::acceptance::",
        "backup::killed::",
        "--nocapture",
    ]))
}

/// Runs the test of site losses at full size.
///
/// # Errors
/// When it cannot be built, or fails.
pub fn site_losses(count: u64, seconds: u64, keys: u64, bound_ms: u64) -> anyhow::Result<()> {
    let mut test = prepare()?;
    test.env("OXETCD_SITE_LOSSES", count.to_string()).env("OXETCD_SITE_LOSS_SECONDS", seconds.to_string());
    test.env("OXETCD_STANDBY_BOUND_MS", bound_ms.to_string());
    test.env("OXETCD_STANDBY_KEYS", keys.to_string()).env("CI", "true");
    tally::run_tests(test.args(["--", "backup::site_losses::", "--nocapture", "--test-threads=1"]))
}

/// Runs `count` switchovers under load.
///
/// # Errors
/// When the test cannot be built, or fails.
pub fn switchovers(count: u64, seconds: u64, bound_ms: u64) -> anyhow::Result<()> {
    let mut test = prepare()?;
    test.env("OXETCD_SWITCHOVERS", count.to_string()).env("OXETCD_SWITCHOVER_SECONDS", seconds.to_string());
    test.env("OXETCD_PAUSE_BOUND_MS", bound_ms.to_string()).env("CI", "true");
    tally::run_tests(test.args(["--", "backup::switchover_load::", "--nocapture"]))
}

/// Runs mixed clusters, migrations and rollbacks with every pinned release of Go etcd.
///
/// # Errors
/// As [`test()`], and when the machine cannot run the test.
pub fn releases() -> anyhow::Result<()> {
    let mut test = prepare()?;
    // With CI set, a skip is a failure.
    test.env("OXETCD_RELEASES", tools::releases()?.join(" ")).env("CI", "true");
    test.args(["--", "releases::", "release_rules::", "differ::random_scripts_leave"]);
    tally::run_tests(test.arg("preflight::a_request_has_a_warning"))
}

/// Upgrades a cluster and its standby from the last release under load, and rolls them back.
///
/// # Errors
/// As [`test()`], and when the machine cannot run the test.
pub fn upgrade() -> anyhow::Result<()> {
    let mut test = prepare()?;
    test.env("OXETCD_PREVIOUS_BIN", crate::runbooks::last_release()?).env("CI", "true");
    tally::run_tests(test.args(["--", "backup::upgrade::", "--nocapture"]))
}

fn tests() -> Command {
    let mut command = process::test_build("test");
    command.arg("--test=interop");
    command
}

/// The command that runs the tests, once all programs are built.
fn prepare() -> anyhow::Result<Command> {
    tools::run()?;
    let mut test = tests();
    test.env("OXETCD_BIN", given_programs()?.map_or_else(build_programs, Ok)?);
    Ok(test)
}

/// `OXETCD_BIN` as an absolute path, because the tests run in other directories.
fn given_programs() -> anyhow::Result<Option<PathBuf>> {
    Ok(std::env::var_os("OXETCD_BIN").map(std::path::absolute).transpose()?)
}

/// Builds the programs under test, with the examples of the client library, and returns their directory.
///
/// # Errors
/// When the build fails.
pub fn build_programs() -> anyhow::Result<PathBuf> {
    process::build(&[&process::PROGRAMS[..], &["--examples"]].concat())
}
