//! Renders the plots of docs/benchmarks.md, and its blocks between `<!-- NAME -->` and `<!-- end -->`, from the data file.

use std::fmt::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};

use crate::agree::Agreement;
use crate::data::{self, Row, shown};
use crate::keys::{FIRST_READ, KEYS};
use crate::run::{ANONYMOUS_MIB, OPERATIONS_PER_SECOND, P99};
use crate::scenarios::{CLIENTS, SCENARIOS};
use crate::svg::{Curve, chart};

/// Merges `measured` into the data file of `page` and renders it. Writes nothing if rendering fails.
pub(crate) fn update(page: &Path, measured: Vec<Row>) -> anyhow::Result<()> {
    for (path, text) in files(page, measured)? {
        std::fs::write(&path, text).with_context(|| format!("write {}", path.display()))?;
    }
    Ok(())
}

/// The new contents of the data file, the page and the plots.
fn files(page: &Path, measured: Vec<Row>) -> anyhow::Result<Vec<(PathBuf, String)>> {
    let directory = page.with_extension("");
    let results = directory.join("results.csv");
    let rows = data::merged(data::read(&results)?, measured);
    let repeat = data::read(&directory.join("repeat.csv"))?;
    let mut text = std::fs::read_to_string(page).with_context(|| format!("read {}", page.display()))?;
    for (name, block) in [
        ("summary", summary(&rows, &repeat)?),
        ("worse", data::table(rows.iter().filter(|row| row.is_worse()))),
        ("scenarios", scenarios(&rows)?),
        ("repeatability", Agreement::of(&rows, &repeat).summary()),
    ] {
        text = with_block(&text, name, &block)?;
    }
    let mut files = vec![(results, data::to_csv(&rows)?), (page.to_owned(), text)];
    for (file, title, axis, figure) in PLOTS {
        files.push((directory.join(file), chart(title, axis, &curves(&rows, axis, figure)?)));
    }
    Ok(files)
}

fn with_block(page: &str, name: &str, block: &str) -> anyhow::Result<String> {
    let (begin, end) = (format!("<!-- {name} -->"), "<!-- end -->");
    let (before, rest) = page.split_once(&begin).with_context(|| format!("the page lacks {begin}"))?;
    let (_, after) = rest.split_once(end).with_context(|| format!("the page lacks {end} after {begin}"))?;
    Ok(format!("{before}{begin}\n\n{block}\n{end}{after}"))
}

fn summary(rows: &[Row], repeat: &[Row]) -> anyhow::Result<String> {
    let mut text =
        String::from("| Load | Figure | oxetcd | Go | Ratio | Repeat run |\n|---|---|--:|--:|--:|--:|\n");
    for (load, label, scenario, figure) in SUMMARY {
        let row = data::find(rows, scenario, figure)
            .with_context(|| format!("the results lack {figure:?}: measure again with --only {scenario}"))?;
        let again = data::find(repeat, scenario, figure).and_then(|row| row.ratio);
        let cells =
            [Some(row.oxetcd), row.go, row.ratio, again].map(|cell| cell.map(shown).unwrap_or_default());
        let mark = if row.is_worse() { " **(worse)**" } else { "" };
        writeln!(text, "| {load} | {label}{mark} | {} |", cells.join(" | "))?;
    }
    Ok(text)
}

fn scenarios(rows: &[Row]) -> anyhow::Result<String> {
    let mut text = String::from("| Scenario | Workload | Pairs | Commit |\n|---|---|--:|---|\n");
    for scenario in SCENARIOS {
        if let Some(row) = rows.iter().find(|row| row.scenario == scenario.name) {
            writeln!(text, "| `{}` | {} | {} | {} |", scenario.name, scenario.about, row.pairs, row.commit)?;
        }
    }
    Ok(text)
}

/// The curves through figures named like `10 clients: p99, ms`.
fn curves(rows: &[Row], axis: &str, figure: &str) -> anyhow::Result<[Curve; 2]> {
    let suffix = format!(" {axis}: {figure}");
    let points = |side: fn(&Row) -> Option<f64>| {
        // The axes are logarithmic.
        let point =
            |row: &Row| row.figure.strip_suffix(&suffix)?.parse().ok().zip(side(row).filter(|y| *y > 0.0));
        let points: Vec<_> = rows.iter().filter_map(point).collect();
        ensure!(!points.is_empty(), "the results lack {figure:?} by {axis}: measure again with --plots");
        Ok(points)
    };
    Ok([("oxetcd", points(|row| Some(row.oxetcd))?), ("Go etcd", points(|row| row.go)?)])
}

/// Load, label, scenario and figure.
const SUMMARY: &[(&str, &str, &str, &str)] = &[
    ("Saturated", "puts/s", "put", OPERATIONS_PER_SECOND),
    ("", "CPU per put, µs", "put", "server CPU, us per operation"),
    ("", "linearizable gets/s", "get", OPERATIONS_PER_SECOND),
    ("", "puts/s at the leader of three", "put-three", OPERATIONS_PER_SECOND),
    ("Half of Go's maximum", "CPU per put, µs", "put", "half load: server CPU, us per operation"),
    ("", "put p99, ms", "put", "half load: p99, ms"),
    ("", "bytes written per put", "put", "half load: bytes written per operation"),
    ("", "put to event with 1,000 watchers, p99.9, ms", "watch", "half load, put to event: p99.9, ms"),
    ("One client", "put p50, ms", "put-one", "p50, ms"),
    ("1,000 puts/s, RAM disk", "slowest put during a defrag, ms", "upkeep", "defragment: max, ms"),
    ("A million keys", "restart, ms", "keys", FIRST_READ),
    ("", "anonymous memory after it, MiB", "keys", "after the restart: anonymous memory, MiB"),
    ("Leader killed", "until writes resume, ms", "cluster", "SIGKILL of the leader until writes, ms"),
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

    /// The names of the committed files that `measured` would change.
    fn changed_by(measured: Vec<Row>) -> anyhow::Result<Vec<String>> {
        let mut files = files(Path::new("../docs/benchmarks.md"), measured)?;
        files.retain(|(path, text)| std::fs::read_to_string(path).ok().as_ref() != Some(text));
        Ok(files.iter().map(|(path, _)| path.file_name().unwrap().to_string_lossy().into_owned()).collect())
    }

    #[test]
    fn committed_page_and_plots_match_the_committed_data() {
        let stale = changed_by(Vec::new()).unwrap();
        assert!(stale.is_empty(), "{stale:?} are stale: run `cargo run --profile ci -p bench -- render`");
    }

    #[test]
    fn new_figures_reach_the_data_file_the_page_and_the_plot() {
        let mut rows = data::read(Path::new("../docs/benchmarks/results.csv")).unwrap();
        for row in rows.iter_mut().filter(|row| row.figure.ends_with(OPERATIONS_PER_SECOND)) {
            row.oxetcd *= 2.0;
        }
        assert_eq!(changed_by(rows).unwrap(), ["results.csv", "benchmarks.md", "throughput.svg"]);
    }

    #[test]
    fn a_missing_figure_is_an_error() {
        for (scenario, remedy) in [("put", "--only put"), ("sizes", "--plots")] {
            let error = changed_by(vec![Row { scenario: scenario.into(), ..Row::default() }]).unwrap_err();
            assert!(error.to_string().ends_with(remedy), "{error}");
        }
    }
}
