//! etcd's own `benchmark` program, whose clients spread their requests over three members.

use std::process::Command;

use anyhow::{Context, bail};

use crate::harness::figures::{OPERATIONS_PER_SECOND, P50, P99};
use crate::harness::load::{Kind, Load};
use crate::harness::run::Run;
use crate::harness::server::THREE;
use crate::harness::target::runtime;
use crate::harness::tools::{self, BENCHMARK};

pub(crate) fn steady_puts(run: &mut Run<'_>) -> anyhow::Result<()> {
    measure(run, "put --clients=100 --conns=3 --val-size=1024 --key-space-size=10000 --rate=1000", 2000.0)
}

pub(crate) fn light_puts(run: &mut Run<'_>) -> anyhow::Result<()> {
    measure(run, "put --clients=100 --conns=3 --val-size=1024 --key-space-size=10000 --rate=100", 300.0)
}

pub(crate) fn gets(run: &mut Run<'_>) -> anyhow::Result<()> {
    measure(run, &format!("range {KEY} --clients=1000 --conns=100 --consistency=l"), 20_000.0)
}

pub(crate) fn saturated_puts(run: &mut Run<'_>) -> anyhow::Result<()> {
    measure(run, "put --clients=1000 --conns=100 --val-size=256 --key-space-size=10000", 15_000.0)
}

/// The program takes a count, not a duration: it makes `requests` for each of `--seconds`.
fn measure(run: &mut Run<'_>, arguments: &str, requests: f64) -> anyhow::Result<()> {
    let mut command = Command::new(run.tools.path(BENCHMARK)?);
    let servers = run.start(&THREE)?;
    Load { make_key: |_| KEY.into(), ..Load::new(Kind::Put, &servers[0].target, 1, 1) }.call_all(1)?;
    // With fewer it reports no p99.
    let total = ((requests * run.extent.seconds) as usize).max(200);
    command.args(arguments.split(' ')).args(["--precise", &format!("--total={total}")]);
    command.args(servers.iter().map(|server| format!("--endpoints={}", server.target.address)));
    let work = async || tools::output(&mut command);
    let (usage, report) = runtime()?.block_on(run.usage_of("", &servers, work))?;
    run.add_cluster_costs(&usage, total);
    for (name, value) in figures(&report)? {
        run.add("", name, value);
    }
    Ok(())
}

fn figures(report: &str) -> anyhow::Result<[(&'static str, f64); 3]> {
    // The program exits with 0 even so.
    if let Some((_, errors)) = report.split_once("Error distribution:") {
        bail!("requests failed: {}", errors.trim());
    }
    let number = |label: &str| {
        let rest = report.lines().find_map(|line| line.trim().strip_prefix(label));
        rest.and_then(|rest| rest.split_whitespace().next()?.parse::<f64>().ok())
            .with_context(|| format!("the report of benchmark lacks {label:?}"))
    };
    Ok([
        (OPERATIONS_PER_SECOND, number("Requests/sec:")?),
        (P50, number("50% in")? * 1000.0),
        (P99, number("99% in")? * 1000.0),
    ])
}

const KEY: &str = "key";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_counts_only_if_it_is_complete_and_has_no_errors() {
        let report =
            "  Requests/sec:\t999.5\n  50% in 5e-04 secs.\n  99% in 0.25 secs.\n  99.9% in 1 secs.\n";
        assert_eq!(figures(report).unwrap().map(|(_, value)| value), [999.5, 0.5, 250.0]);
        assert!(figures(&report.replace("99% in", "95% in")).is_err());
        assert!(figures(&format!("{report}\nError distribution:\n  [3]\ttimed out\n")).is_err());
    }
}
