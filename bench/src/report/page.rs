//! Renders the plots of docs/benchmarks.md, and its blocks between `<!-- NAME -->` and `<!-- end -->`, from the data file.

use std::fmt::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};

use crate::harness::figures::{
    ANONYMOUS_MIB, CALM_WINDOWS, CLUSTER_CPU, FIRST_READ, OPERATIONS_PER_SECOND, P50, P99, RSS_MIB, TIME,
    shown,
};
use crate::report;
use crate::report::budgets;
use crate::report::chart::{Curve, chart};
use crate::report::data::{self, Row};
use crate::report::results::BASELINE;
use crate::scenarios::keys::KEYS;
use crate::scenarios::kv::CLIENTS;
use crate::scenarios::large::{PER_FILE_BYTE, PER_MISSED_BYTE, READ_PER_BYTE, UNTIL_IT_SERVES};
use crate::scenarios::{Scenario, shapes, sustained};

/// Replaces the data file of `page` with `rows` and renders it. Writes nothing if rendering fails.
pub(crate) fn publish(page: &Path, scenarios: &[Scenario], rows: &[Row]) -> anyhow::Result<()> {
    for (path, text) in files(page, scenarios, rows)? {
        std::fs::write(&path, text).with_context(|| format!("write {}", path.display()))?;
    }
    Ok(())
}

/// The data file of `page`.
pub(crate) fn data_file(page: &Path) -> PathBuf {
    page.with_extension("").join("results.csv")
}

/// The new contents of the data file, the page and the plots.
pub(crate) fn files(
    page: &Path,
    scenarios: &[Scenario],
    rows: &[Row],
) -> anyhow::Result<Vec<(PathBuf, String)>> {
    let mut text = std::fs::read_to_string(page).with_context(|| format!("read {}", page.display()))?;
    for (name, block) in [
        ("run", run(rows)?),
        ("sustained", sustained_table(rows)?),
        ("summary", summary(rows)?),
        (
            "worse",
            data::table(rows.iter().filter(|row| {
                // The shapes that cost more than Go's are among the missed budgets.
                row.go.is_some() && row.is_worse() && !is_headline(row) && row.scenario != shapes::NAME
            })),
        ),
        ("shapes", report::shapes::costliest(rows)?),
        ("budgets", missed_budgets(rows)),
        ("backup", backup(rows)?),
        ("scenarios", scenario_table(scenarios)?),
    ] {
        text = with_block(&text, name, &block)?;
    }
    let mut files = vec![(data_file(page), data::to_csv(rows)?), (page.to_owned(), text)];
    for (file, title, axis, figure) in PLOTS {
        files.push((page.with_extension("").join(file), chart(title, axis, &curves(rows, axis, figure)?)));
    }
    files.push((page.with_extension("").join("sustained.svg"), report::sustained::render(rows)?));
    Ok(files)
}

fn with_block(page: &str, name: &str, block: &str) -> anyhow::Result<String> {
    let (begin, end) = (format!("<!-- {name} -->"), "<!-- end -->");
    let (before, rest) = page.split_once(&begin).with_context(|| format!("the page lacks {begin}"))?;
    let (_, after) = rest.split_once(end).with_context(|| format!("the page lacks {end} after {begin}"))?;
    Ok(format!("{before}{begin}\n\n{block}\n{end}{after}"))
}

/// Whether the page has figures of this scenario. These are what `compare` runs by default.
pub(crate) fn is_published(scenario: &Scenario) -> bool {
    scenario.is_drawn
        || ["backup", sustained::NAME].contains(&scenario.name)
        || SUMMARY.iter().any(|(_, _, name, _)| *name == scenario.name)
}

pub(crate) fn is_headline(row: &Row) -> bool {
    SUMMARY.iter().any(|(_, _, scenario, figure)| *scenario == row.scenario && *figure == row.figure)
        || row.scenario == sustained::NAME && SUSTAINED.iter().any(|(_, figure)| *figure == row.figure)
}

/// The label of a figure, marked if it is worse than Go's, and the cells with its values.
fn labelled_cells(rows: &[Row], label: &str, scenario: &str, figure: &str) -> anyhow::Result<String> {
    let row = data::find(rows, scenario, figure)
        .with_context(|| format!("the results lack {figure:?}: measure again with --only {scenario}"))?;
    let mark = if row.is_worse() { " **(worse)**" } else { "" };
    Ok(format!("{label}{mark} | {}", row.cells()))
}

fn sustained_table(rows: &[Row]) -> anyhow::Result<String> {
    let mut text = String::from("| Figure | oxetcd | Go | Ratio (low to high) |\n|---|--:|--:|---|\n");
    for (label, figure) in SUSTAINED {
        writeln!(text, "| {} |", labelled_cells(rows, label, sustained::NAME, figure)?)?;
    }
    Ok(text)
}

fn missed_budgets(rows: &[Row]) -> String {
    let items: String = budgets::misses(rows, false).iter().map(|miss| format!("- {miss}\n")).collect();
    if items.is_empty() { "None.\n".to_owned() } else { items }
}

fn summary(rows: &[Row]) -> anyhow::Result<String> {
    let mut text =
        String::from("| Load | Figure | oxetcd | Go | Ratio (low to high) | Load generator | Scenario |\n");
    text.push_str("|---|---|--:|--:|---|---|---|\n");
    for (load, label, scenario, figure) in SUMMARY {
        let cells = labelled_cells(rows, label, scenario, figure)?;
        writeln!(text, "| {load} | {cells} | {} | `{scenario}` |", generator(scenario))?;
    }
    Ok(text)
}

fn generator(scenario: &str) -> &'static str {
    match scenario {
        _ if scenario.starts_with("spread-") => "etcd's `benchmark`",
        _ if scenario.starts_with("restart") => "none",
        "kubernetes" => "kube-apiserver",
        "far-snapshot" => "`etcdctl`",
        _ => "oxetcd's",
    }
}

fn backup(rows: &[Row]) -> anyhow::Result<String> {
    let mut text = String::from(
        "| Load | Figure | With backup | Without | Ratio (low to high) |\n|---|---|--:|--:|---|\n",
    );
    for (load, label, figure) in BACKUP {
        let find = |prefix| data::find(rows, "backup", &format!("{prefix}{figure}"));
        let cells = find("").zip(find(BASELINE)).map(|(with, without)| {
            [shown(with.oxetcd), shown(without.oxetcd), with.ratio_text()].join(" | ")
        });
        let cells = cells
            .with_context(|| format!("the results lack {figure:?}: measure again with --only backup"))?;
        writeln!(text, "| {load} | {label} | {cells} |")?;
    }
    Ok(text)
}

fn scenario_table(scenarios: &[Scenario]) -> anyhow::Result<String> {
    let mut text = String::from("| Scenario | Workload | Run by |\n|---|---|---|\n");
    for scenario in scenarios {
        let set = match is_published(scenario) {
            true => "default",
            false if scenario.needs_root => "name, as root",
            false => "`--all`",
        };
        writeln!(text, "| `{}` | {} | {set} |", scenario.name, scenario.about)?;
    }
    Ok(text)
}

/// Where the figures come from: one commit, one machine and one method.
fn run(rows: &[Row]) -> anyhow::Result<String> {
    // The machine starts with the date, which may change during a run.
    let origin =
        |row: &Row| (row.commit.clone(), row.machine.split_once("; ").map(|it| it.1.to_owned()), row.seconds);
    let first = rows.first().context("there are no results: run `cargo xtask compare`")?;
    if let Some(other) = rows.iter().find(|row| origin(row) != origin(first)) {
        let names = [first, other].map(|row| format!("{} ({}; {})", row.scenario, row.commit, row.machine));
        bail!("{} are from different runs: run `cargo xtask compare`", names.join(" and "));
    }
    Ok(format!("Commit {}, measured on {}.\n{}", first.commit, first.machine, dropped(rows)))
}

/// A paragraph on the runs that the figures leave out, if there are any.
fn dropped(rows: &[Row]) -> String {
    let item = |row: &Row| {
        Some(format!("- `{}`, {}: {}\n", row.scenario, row.figure.strip_prefix(data::DROPPED)?, row.oxetcd))
    };
    let items: String = rows.iter().filter_map(item).collect();
    if items.is_empty() { items } else { format!("\nThe figures leave out:\n\n{items}") }
}

/// The curves through figures named like `10 clients: p99, ms`.
fn curves(rows: &[Row], axis: &str, figure: &str) -> anyhow::Result<[Curve; 2]> {
    let suffix = format!(" {axis}: {figure}");
    let points = |side: fn(&Row) -> Option<f64>| {
        // The axes are logarithmic.
        let point =
            |row: &Row| row.figure.strip_suffix(&suffix)?.parse().ok().zip(side(row).filter(|y| *y > 0.0));
        let points: Vec<_> = rows.iter().filter_map(point).collect();
        ensure!(
            !points.is_empty(),
            "the results lack {figure:?} by {axis}: measure again with --only clients,sizes"
        );
        Ok(points)
    };
    Ok([("oxetcd", points(|row| Some(row.oxetcd))?), ("Go etcd", points(|row| row.go)?)])
}

/// Label and figure.
const SUSTAINED: &[(&str, &str)] = &[
    ("CPU of all members, s", "all members: server CPU, s"),
    ("Peak anonymous memory of any member, MiB", "peak anonymous memory, MiB"),
    ("Peak RSS, with the mapped database, MiB", "peak RSS, MiB"),
    ("Peak file size, MiB", "peak file size, MiB"),
    ("Bytes written by all members, MiB", "all members: bytes written, MiB"),
    ("Write p50, ms", "writes: p50, ms"),
    ("Write p99, ms", "writes: p99, ms"),
    ("Write p99.9, ms", "writes: p99.9, ms"),
    ("Write p99.9 outside maintenance, ms", "writes outside maintenance: p99.9, ms"),
    ("Write p99.9 while the disk is calm, ms", "writes while the disk is calm: p99.9, ms"),
    ("Event p50, ms", "events: p50, ms"),
    ("Event p99, ms", "events: p99, ms"),
    ("Event p99.9, ms", "events: p99.9, ms"),
    ("Event p99.9 outside maintenance, ms", "events outside maintenance: p99.9, ms"),
    ("Event p99.9 while the disk is calm, ms", "events while the disk is calm: p99.9, ms"),
    ("Cached get p50, ms", "cached gets: p50, ms"),
    ("Cached get p99, ms", "cached gets: p99, ms"),
    ("Cached get p99 outside maintenance, ms", "cached gets outside maintenance: p99, ms"),
    ("Progress requests", sustained::PROGRESS_REQUESTS),
    ("Snapshot, ms", "snapshot: time, ms"),
    ("Defragmentation, ms", "defragmentation: time, ms"),
    ("Restart, ms", "restart: time, ms"),
    ("Calm windows, %", CALM_WINDOWS),
    ("Probe fsync p50, ms", "probe fsync: p50, ms"),
    ("Probe fsync p99, ms", "probe fsync: p99, ms"),
    ("Slowest probe fsync, ms", "probe fsync: max, ms"),
];

/// Load, label, scenario and figure.
pub(crate) const SUMMARY: &[(&str, &str, &str, &str)] = &[
    ("Three members, 1,000 puts/s", "CPU per put, µs", "spread-steady", CLUSTER_CPU),
    ("", "put p50, ms", "spread-steady", P50),
    ("", "put p99, ms", "spread-steady", P99),
    ("Three members, 100 puts/s", "CPU per put, µs", "spread-light", CLUSTER_CPU),
    ("Three members, saturated", "CPU per linearizable get, µs", "spread-get", CLUSTER_CPU),
    ("", "CPU per put, µs", "spread-put", CLUSTER_CPU),
    ("", "puts/s", "spread-put", OPERATIONS_PER_SECOND),
    ("", "puts/s, all sent to the leader", "put-three", OPERATIONS_PER_SECOND),
    ("Three members, kube-apiserver", "CPU per object created, µs", "kubernetes", CLUSTER_CPU),
    ("Leader's fsync takes 300 ms", "put p50, ms", "slow-leader", "puts: p50, ms"),
    ("", "linearizable get p50, ms", "slow-leader", "gets: p50, ms"),
    ("Every member's fsync takes 50 ms", "linearizable get p50, ms", "slow-members", "gets: p50, ms"),
    ("Leader killed", "until writes resume, ms", "cluster", "SIGKILL of the leader until writes, ms"),
    ("One member, saturated", "puts/s", "put", OPERATIONS_PER_SECOND),
    ("", "CPU per put, µs", "put", "server CPU, us per operation"),
    ("", "linearizable gets/s", "get", OPERATIONS_PER_SECOND),
    ("Half of Go's maximum", "CPU per put, µs", "put", "half load: server CPU, us per operation"),
    ("", "put p99, ms", "put", "half load: p99, ms"),
    ("", "bytes written per put", "put", "half load: bytes written per operation"),
    ("", "put to event with 1,000 watchers, p99.9, ms", "watch", "half load, put to event: p99.9, ms"),
    ("1,000 watchers of every key", "events/s", "watch", OPERATIONS_PER_SECOND),
    ("One client", "put p50, ms", "put-one", "p50, ms"),
    ("500,000 watchers of a key", "one event to all, ms", "fan-out", TIME),
    ("50 ms RTT", "8 MB list on a watch's connection, ms", "far-list", TIME),
    ("100 ms RTT", "`etcdctl snapshot save` of 100 MB, ms", "far-snapshot", TIME),
    ("1,000 puts/s, RAM disk", "slowest put during a defrag of 250,000 revisions, ms", "defrag", "max, ms"),
    ("A million keys", "restart, ms", "restart", FIRST_READ),
    ("", "anonymous memory after it, MiB", "restart", ANONYMOUS_MIB),
    ("", "RSS after it, MiB", "restart", RSS_MIB),
    ("Two million values of 2 KB", "restart, ms", "restart-large", FIRST_READ),
    ("4 GB, killed, nothing cached", "restart, ms", "restart-cold", FIRST_READ),
    ("", "bytes read per byte of the file", "restart-cold", READ_PER_BYTE),
    ("1 GB, a follower misses 30 MB", "bytes received per byte missed", "absent", PER_MISSED_BYTE),
    ("1 GB, half free, a member joins", "bytes received per byte of the file", "join", PER_FILE_BYTE),
    ("", "until it serves, on loopback, ms", "join", UNTIL_IT_SERVES),
];

/// Load, label and figure.
const BACKUP: [(&str, &str, &str); 4] = [
    ("1,000 puts/s of 1 KB", "CPU per put, µs", "steady: server CPU, us per operation"),
    ("", "put p99, ms", "steady: p99, ms"),
    ("Saturated, 256 bytes", "CPU per put, µs", "saturated: server CPU, us per operation"),
    ("", "puts/s", "saturated: operations/s"),
];

/// File, title, x axis and figure.
const PLOTS: [(&str, &str, &str, &str); 4] = [
    ("throughput.svg", "Puts per second (higher is better)", CLIENTS, OPERATIONS_PER_SECOND),
    ("latency.svg", "Put latency, p99 in ms (lower is better)", CLIENTS, P99),
    ("memory.svg", "Anonymous memory after a restart, MiB (lower is better)", KEYS, ANONYMOUS_MIB),
    ("restart.svg", "Restart to first linearizable read, ms (lower is better)", KEYS, FIRST_READ),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::results::Results;

    #[test]
    fn the_page_lists_missed_budgets() {
        let list = |ratio| missed_budgets(&[data::tests::row("spread-get", CLUSTER_CPU, [ratio; 3])]);
        assert_eq!(list(0.1), "None.\n");
        assert!(list(0.9).starts_with("- spread-get, "), "{}", list(0.9));
    }

    #[test]
    fn the_page_says_what_was_dropped() {
        let mut results = Results::default();
        assert_eq!(dropped(&results.dropped_rows("put")), "");
        results.dropped.baseline_failures = 2;
        let text = run(&results.dropped_rows("put")).unwrap();
        assert!(text.ends_with("leave out:\n\n- `put`, failed runs of the baseline: 2\n"), "{text}");
    }
}
