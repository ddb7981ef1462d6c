//! Runs etcd's own robustness suite on our binary: traffic, a fault, then a check of linearizability and watch guarantees.
//!
//! Everything lands in `target/robustness`. A failure is never retried: the faults are random, so it might not come back.
//! Only a round whose fault could not be set up is drawn again ([`follower_kept_up`]).

use crate::go_tests::{GoTests, Outcome};
use crate::prerequisites::GO;
use crate::{process, tools};
use anyhow::{bail, ensure};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

const SUITE: &str = "robustness";
/// The regression scenarios, by the number of etcd's issue.
const REGRESSIONS: [u32; 10] = [13766, 14370, 14685, 15220, 15271, 17529, 17780, 18089, 19179, 20221];
/// The traffic profiles of the exploratory scenarios; each runs on one member and on three.
const TRAFFIC: [&str; 4] =
    ["EtcdHighTraffic", "EtcdTrafficDeleteLeases", "KubernetesHighTraffic", "KubernetesLowTraffic"];

/// How often one round may be drawn again.
const REDRAWS_MAX: usize = 2;

/// What is run.
#[derive(clap::Args)]
pub struct Options {
    /// Runs only the scenarios whose name contains this, such as Regression, Exploratory or ClusterOfSize3.
    filter: Option<String>,
    /// Exploratory rounds: one cluster and one random fault each, going through the scenarios in turn.
    #[arg(long, default_value_t = 8)]
    rounds: usize,
    /// Rounds that run at once. Each needs a network namespace; without root they run one by one.
    #[arg(long, default_value = "1")]
    jobs: NonZeroUsize,
    /// Fails a round after this long. The suite allows two minutes for a fault and five for the linearizability check.
    #[arg(long, value_name = "SECONDS", default_value_t = 480)]
    timeout: u32,
    /// Adds Go etcd 3.6: some rounds then run mixed clusters, and some downgrade.
    #[arg(long)]
    mixed: bool,
    /// Tests this etcd, built with `--features oxetcd/failpoints`, instead of building one.
    #[arg(long, value_name = "FILE")]
    etcd: Option<PathBuf>,
}

/// Runs the regression scenarios and the exploratory rounds, and prints a line for each.
///
/// # Errors
/// When a build fails, nothing is selected, or a scenario fails or is skipped.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let filter = options.filter.as_deref().unwrap_or_default();
    let plan: Vec<(usize, String)> = (1..).zip(scenarios(filter, options.rounds)).collect();
    ensure!(!plan.is_empty(), "no scenario matches {filter:?}; names:\n{}", scenarios("", 8).join("\n"));
    let suite = build(options)?;
    let (start, done) = (Instant::now(), AtomicUsize::new(0));
    let outcomes = suite.run_all(&plan, options.jobs.get(), |(number, name)| {
        let log = suite.logs().join(format!("{number:03}-{}.log", name.replace('/', "-")));
        let began = Instant::now();
        let (outcome, output) = run_round(&suite, name, &log, Duration::from_secs(options.timeout.into()))?;
        let outcome = validated(outcome, &output);
        // The name of the innermost test includes the fault that was drawn.
        let name =
            output.lines().rev().find_map(|line| line.strip_prefix("=== RUN")).map_or(&**name, str::trim);
        let (done, seconds) = (done.fetch_add(1, Ordering::Relaxed) + 1, began.elapsed().as_secs_f64());
        println!("[{done}/{}] {:<8}{seconds:>6.1} s  {name}", plan.len(), outcome.word());
        if outcome != Outcome::Passed {
            println!("    see {}", log.display());
        }
        if output.contains("Requiring minimal") {
            println!("    traffic was below the suite's minimum QPS: lower --jobs or use an idle machine");
        }
        let has_verdict = output.contains("Linearization success") || output.contains("Linearization illegal");
        if output.contains("Validating linearizable") && !has_verdict {
            println!("    the linearizability check timed out without a verdict: lower --jobs or use an idle machine");
        }
        Ok(outcome)
    })?;
    let passed = outcomes.iter().filter(|(_, outcome)| *outcome == Outcome::Passed).count();
    println!("{passed} of {} passed in {} s", plan.len(), start.elapsed().as_secs());
    if passed < plan.len() {
        bail!("{} did not pass; logs and reports are in {}", plan.len() - passed, suite.logs().display());
    }
    Ok(())
}

/// Runs a scenario and returns its outcome and output.
fn run_round(
    suite: &GoTests,
    name: &str,
    log: &Path,
    timeout: Duration,
) -> anyhow::Result<(Outcome, String)> {
    let mut redraws = 0;
    loop {
        let outcome = suite.run(SUITE, name, log, timeout)?;
        let output = String::from_utf8_lossy(&std::fs::read(log)?).into_owned();
        if redraws == REDRAWS_MAX || !name.contains("Exploratory") || !follower_kept_up(&output) {
            return Ok((outcome, output));
        }
        redraws += 1;
        let kept = log.with_extension(format!("no-fault-{redraws}.log"));
        std::fs::rename(log, &kept)?;
        println!("{name}: drawn again, the blackholed follower never needed a snapshot ({})", kept.display());
    }
}

/// Whether the suite timed out waiting for a blackholed follower to lag, while it and the cluster advanced to the end.
fn follower_kept_up(output: &str) -> bool {
    let polls: Vec<[i64; 3]> = output
        .lines()
        .filter_map(|line| {
            let numbers = line.split_once("clusterRevision: ")?.1.split([' ', ',']);
            numbers.filter_map(|word| word.parse().ok()).collect::<Vec<_>>().try_into().ok()
        })
        .collect();
    let [[earlier, ..], .., [_, follower, _]] = polls[polls.len() * 9 / 10..] else { return false };
    output.contains("failed triggering failpoint, err: context deadline exceeded")
        && follower > earlier
        && polls.iter().all(|[cluster, follower, wanted]| cluster - follower <= *wanted)
}

fn build(options: &Options) -> anyhow::Result<GoTests> {
    GO.require()?;
    let mut binaries = vec![
        ("etcd", options.etcd.clone().map_or_else(tools::build_with_fail_points, Ok)?),
        ("etcdctl", tools::go_program("etcdctl-3.7")?),
        ("etcdutl", tools::go_program("etcdutl-3.7")?),
    ];
    if options.mixed {
        binaries.push(("etcd-last-release", tools::go_program("etcd-last-release")?));
    }
    let root = process::root().join("target/robustness");
    let _missing = std::fs::remove_dir_all(root.join("logs"));
    GoTests::build(&root, &[SUITE], &binaries)
}

/// The names of the Go tests to run, in order.
fn scenarios(filter: &str, rounds: usize) -> Vec<String> {
    let regressions = REGRESSIONS.iter().map(|issue| format!("TestRobustnessRegression/Issue{issue}"));
    let sizes =
        |traffic| [1, 3].map(|size| format!("TestRobustnessExploratory/{traffic}/ClusterOfSize{size}"));
    let is_selected = |name: &String| name.contains(filter);
    let exploratory = TRAFFIC.iter().flat_map(sizes).filter(is_selected).cycle().take(rounds);
    regressions.filter(is_selected).chain(exploratory).collect()
}

/// A scenario counts as passed only if its fault was injected and its history checked.
fn validated(outcome: Outcome, output: &str) -> Outcome {
    let has_run =
        output.contains("Finished triggering failpoint") && output.contains("Linearization success");
    if outcome == Outcome::Passed && !has_run { Outcome::Skipped } else { outcome }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_healthy_cluster_without_its_fault_is_drawn_again() {
        let timeout = "failed triggering failpoint, err: context deadline exceeded";
        let redrawn = |end: &str, revisions: fn(i64) -> (i64, i64)| {
            let polls = (0..600).map(revisions).map(|(cluster, follower)| {
                format!("clusterRevision: {cluster}, blackholedMemberRevision: {follower}, minEntriesToGuarantee: 200\n")
            });
            follower_kept_up(&(polls.collect::<String>() + end))
        };
        assert!(redrawn(timeout, |poll| (poll + 2, poll)));
        assert!(!redrawn("Linearization illegal", |poll| (poll + 2, poll)));
        assert!(!redrawn(timeout, |poll| (poll.min(500), poll.min(500))), "the cluster stalled");
        assert!(!redrawn(timeout, |poll| (poll, poll.min(500))), "the follower stalled");
        assert!(
            !redrawn(timeout, |poll| (poll + if poll == 9 { 201 } else { 0 }, poll)),
            "it needed a snapshot"
        );
        assert!(!follower_kept_up(timeout));
    }

    #[test]
    fn rounds_go_through_the_selected_scenarios() {
        let count = |filter, part| scenarios(filter, 100).iter().filter(|name| name.contains(part)).count();
        assert_eq!([count("", "Regression"), count("", "Size1"), count("", "Size3")], [10, 50, 50]);
        assert_eq!([count("Size3", ""), count("Regression", ""), count("nothing", "")], [100, 10, 0]);
    }
}
