//! The data file of docs/benchmarks.md: CSV with one row per scenario and figure.

use std::path::Path;

use anyhow::Context;
use serde::{Deserialize, Serialize};

use crate::harness::figures::{CALM_WINDOWS, SERIES, shown};

/// Prefix of the counts of runs and pairs that the other figures of a scenario leave out.
pub(crate) const DROPPED: &str = "dropped: ";

/// One figure of both servers. bench/README.md describes the columns.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Row {
    pub(crate) scenario: String,
    /// Contains `/s` if and only if higher is better, except for [`CALM_WINDOWS`].
    pub(crate) figure: String,
    pub(crate) oxetcd: f64,
    pub(crate) go: Option<f64>,
    pub(crate) ratio: Option<f64>,
    pub(crate) ratio_low: Option<f64>,
    pub(crate) ratio_high: Option<f64>,
    pub(crate) go_gogc400: Option<f64>,
    pub(crate) pairs: usize,
    pub(crate) unsteady_pairs: usize,
    pub(crate) commit: String,
    pub(crate) machine: String,
    pub(crate) seconds: Option<f64>,
}

impl Row {
    pub(crate) fn interval(&self) -> Option<(f64, f64)> {
        self.ratio_low.zip(self.ratio_high)
    }

    /// Whether the server is over 10% worse than Go's, and worse in every pair.
    pub(crate) fn is_worse(&self) -> bool {
        let Some(ratio) = self.ratio else { return false };
        let (low, high) = self.interval().unwrap_or((ratio, ratio));
        let is_higher_better = self.figure.contains("/s") || self.figure == CALM_WINDOWS;
        let is_worse = if is_higher_better { ratio < 0.9 && high < 1.0 } else { ratio > 1.1 && low > 1.0 };
        is_worse && !self.figure.contains("load generator")
    }

    /// The ratio and its range.
    pub(crate) fn ratio_text(&self) -> String {
        let interval = self.interval().map(|(low, high)| format!(" ({} to {})", shown(low), shown(high)));
        self.ratio.map(shown).into_iter().chain(interval).collect()
    }

    /// Both values and the ratio, as cells of a Markdown table.
    pub(crate) fn cells(&self) -> String {
        format!("{} | {} | {}", shown(self.oxetcd), self.go.map(shown).unwrap_or_default(), self.ratio_text())
    }
}

pub(crate) fn read(path: &Path) -> anyhow::Result<Vec<Row>> {
    let rows = csv::Reader::from_path(path).and_then(|reader| reader.into_deserialize().collect());
    rows.with_context(|| format!("read the data file {}", path.display()))
}

pub(crate) fn to_csv(rows: &[Row]) -> anyhow::Result<String> {
    let mut writer = csv::Writer::from_writer(Vec::new());
    rows.iter().try_for_each(|row| writer.serialize(row))?;
    Ok(String::from_utf8(writer.into_inner()?)?)
}

pub(crate) fn find<'a>(rows: &'a [Row], scenario: &str, figure: &str) -> Option<&'a Row> {
    rows.iter().find(|row| row.scenario == scenario && row.figure == figure)
}

/// Rows as Markdown, without those of a time series.
pub(crate) fn table<'a>(rows: impl IntoIterator<Item = &'a Row>) -> String {
    let mut text =
        String::from("| Scenario | Figure | oxetcd | Go | Ratio (low to high) |\n|---|---|--:|--:|---|\n");
    text.extend(
        rows.into_iter()
            .filter(|row| !row.figure.starts_with(SERIES))
            .map(|row| format!("| `{}` | {} | {} |\n", row.scenario, row.figure, row.cells())),
    );
    text
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn row(scenario: &str, figure: &str, ratios: [f64; 3]) -> Row {
        let [ratio_low, ratio, ratio_high] = ratios.map(Some);
        Row {
            scenario: scenario.into(),
            figure: figure.into(),
            ratio_low,
            ratio,
            ratio_high,
            ..Row::default()
        }
    }

    #[test]
    fn worse_means_a_higher_cost_or_a_lower_rate_beyond_noise() {
        let verdicts = |figure| {
            [[0.4, 0.5, 0.6], [0.4, 0.5, 1.2], [0.9, 2.0, 3.0], [1.5, 2.0, 3.0]]
                .map(|ratios| row("put", figure, ratios).is_worse())
        };
        assert_eq!(verdicts("operations/s"), [true, false, false, false]);
        assert_eq!(verdicts(CALM_WINDOWS), [true, false, false, false]);
        assert_eq!(verdicts("p99, ms"), [false, false, false, true]);
    }
}
