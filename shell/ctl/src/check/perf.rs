//! `check perf`: whether a cluster writes as fast as a load wants it.

use super::load::{Load, Outcome, run as run_load};
use super::{check_unused, chosen, clean_up, failed, flags, report_errors};
use crate::print::Format;
use crate::session::{Session, block_on};
use cli::{Command, Failure, Invocation, print};
use std::time::Duration;

pub(super) const COMMAND: Command = Command {
    name: "perf",
    usage: "[options]",
    about: "Measures write throughput and latency",
    details: "Writes for 60 seconds at the workload's rate, and reports whether throughput and latency pass.

  load        writes/s  clients
  s(small)         150       50
  m(medium)       1000      200
  l(large)        8000      500
  xl(xLarge)     15000     1000",
    flags: &flags("/etcdctl-check-perf/"),
    run: Some(run),
    ..Command::EMPTY
};

const DURATION: Duration = Duration::from_secs(60);
/// Less of the wanted throughput fails.
const THROUGHPUT_PART_MIN: f64 = 0.9;
const SLOWEST_SECONDS_MAX: f64 = 0.5;
const DEVIATION_SECONDS_MAX: f64 = 0.1;

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let loads = [(150, 50), (1000, 200), (8000, 500), (15_000, 1000)];
    let (puts_per_second, clients) = chosen(&invocation.flags, loads)?;
    let load = Load {
        clients,
        puts: puts_per_second * DURATION.as_secs(),
        puts_per_second,
        time_max: DURATION,
        key_bytes: 256,
        value_bytes: 1024,
    };
    let session = Session::new(invocation, &Format::ALL)?;
    let prefix = session.flags.text("prefix");
    check_unused(&session, &prefix, &format!("'etcdctl del --prefix {prefix}'"))?;
    let outcome = block_on(run_load(&session, &prefix, load))??;
    clean_up(&session, &prefix)?;
    let has_no_errors = report_errors(&outcome);
    let (lines, is_good) = judge(&outcome, puts_per_second);
    print(lines);
    if !(has_no_errors && is_good) {
        print("FAIL\n");
        return Err(failed());
    }
    print("PASS\n");
    Ok(())
}

/// A line for each figure, and whether all are good enough.
fn judge(outcome: &Outcome, wanted: u64) -> (String, bool) {
    let per_second = outcome.puts_per_second();
    let (slowest, deviation) = (outcome.slowest_seconds, outcome.deviation_seconds());
    let judged = [
        if per_second > wanted as f64 * THROUGHPUT_PART_MIN {
            Ok(format!("PASS: Throughput is {per_second:.0} writes/s\n"))
        } else {
            Err(format!("FAIL: Throughput too low: {per_second:.0} writes/s\n"))
        },
        if slowest <= SLOWEST_SECONDS_MAX {
            Ok(format!("PASS: Slowest request took {slowest:.6}s\n"))
        } else {
            Err(format!("Slowest request took too long: {slowest:.6}s\n"))
        },
        if deviation <= DEVIATION_SECONDS_MAX {
            Ok(format!("PASS: Stddev is {deviation:.6}s\n"))
        } else {
            Err(format!("Stddev too high: {deviation:.6}s\n"))
        },
    ];
    let is_good = judged.iter().all(Result::is_ok);
    (judged.map(|line| line.unwrap_or_else(|line| line)).concat(), is_good)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_cluster_fails() {
        let outcome = |puts, slowest_seconds| Outcome {
            puts,
            slowest_seconds,
            elapsed: Duration::from_secs(60),
            ..Default::default()
        };
        let (lines, is_good) = judge(&outcome(9000, 0.25), 150);
        let expected = "PASS: Throughput is 150 writes/s\nPASS: Slowest request took 0.250000s\n\
                        PASS: Stddev is 0.000000s\n";
        assert_eq!((lines.as_str(), is_good), (expected, true));
        let (lines, is_good) = judge(&outcome(8100, 0.75), 150);
        let expected = "FAIL: Throughput too low: 135 writes/s\n\
                        Slowest request took too long: 0.750000s\nPASS: Stddev is 0.000000s\n";
        assert_eq!((lines.as_str(), is_good), (expected, false));
    }
}
