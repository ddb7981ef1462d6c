//! The saved runs of a scenario, one file each, and their medians and ranges.

use std::collections::HashSet;
use std::path::Path;

use anyhow::Context;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::harness::figures::{Figures, P50, RAFT_CPU, median};
use crate::report::data::{DROPPED, Row};

/// Two programs in turn, and how long a sync took before and after each, in milliseconds.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Pair {
    pub(crate) ours: Figures,
    pub(crate) theirs: Figures,
    pub(crate) syncs_ms: Vec<f64>,
}

impl Pair {
    /// Whether the disk was the same for both, or differed by less than clients notice.
    fn is_fair(&self) -> bool {
        let most = self.syncs_ms.iter().copied().fold(0.0, f64::max);
        let least = self.syncs_ms.iter().copied().fold(f64::INFINITY, f64::min);
        let medians = [&self.ours, &self.theirs].into_iter().filter_map(quickest_median);
        let noticed_ms = medians.min_by(f64::total_cmp).unwrap_or(0.0) * NOTICED_FROM;
        most <= least * UNFAIR_ABOVE || most - least < noticed_ms
    }
}

/// Runs of a commit that are in no pair of its results.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Dropped {
    pub(crate) baseline_failures: usize,
    pub(crate) oxetcd_failures: usize,
    replaced_pairs: usize,
}

/// All that is known of a scenario.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Results {
    /// The commit that was measured.
    #[serde(default)]
    pub(crate) commit: String,
    /// Date, processors, kernel and file system.
    pub(crate) machine: String,
    /// The value of `--seconds`.
    pub(crate) seconds: Option<f64>,
    /// The value of `--many`.
    #[serde(default)]
    pub(crate) many: u64,
    /// The value of `--write-rate`.
    #[serde(default)]
    pub(crate) write_rate: u32,
    /// Checksums of both programs: a commit can be built in several ways, or with uncommitted changes.
    #[serde(default)]
    pub(crate) builds: String,
    #[serde(default)]
    pub(crate) dropped: Dropped,
    pub(crate) pairs: Vec<Pair>,
    /// Whether `theirs` in each pair is oxetcd too.
    #[serde(default)]
    pub(crate) is_against_itself: bool,
    /// Figures that are not measured in pairs, such as those of the machine itself.
    #[serde(default)]
    pub(crate) unpaired: Figures,
    /// The criteria that were missed.
    #[serde(default)]
    pub(crate) misses: Vec<String>,
    /// Theirs with settings that somebody who knows it might choose.
    pub(crate) tuned: Option<Figures>,
}

impl Results {
    /// Continues `earlier` if it measured the same as these empty results will. Other pairs of the commit count as dropped.
    pub(crate) fn continuing(self, earlier: Results) -> Results {
        // The machine starts with the date.
        let setup = |it: &Results| {
            (
                it.machine.split_once("; ").map(|it| it.1.to_owned()),
                it.builds.clone(),
                it.seconds,
                it.many,
                it.write_rate,
            )
        };
        if earlier.commit != self.commit {
            return self;
        }
        if setup(&earlier) == setup(&self) {
            return earlier;
        }
        let replaced_pairs = earlier.dropped.replaced_pairs + earlier.pairs.len();
        Results { dropped: Dropped { replaced_pairs, ..earlier.dropped }, ..self }
    }

    /// How many pairs found a steady disk.
    pub(crate) fn fair(&self) -> usize {
        self.pairs.iter().filter(|pair| pair.is_fair()).count()
    }

    /// Those pairs, or all if there is none.
    fn counted(&self) -> impl Iterator<Item = &Pair> {
        let are_all = self.fair() == 0;
        self.pairs.iter().filter(move |pair| are_all || pair.is_fair())
    }

    /// One row for each figure.
    pub(crate) fn rows(&self, scenario: &str) -> Vec<Row> {
        let base = self.base_row(scenario);
        let row = |name: &str| {
            let values = self.values(name);
            let (ours, theirs): (Vec<f64>, Vec<f64>) = values.iter().copied().unzip();
            let ratios: Vec<f64> =
                values.iter().map(|(ours, theirs)| ours / theirs).filter(|ratio| ratio.is_finite()).collect();
            let (low, high) = range(&ratios).unzip();
            Some(Row {
                figure: name.to_owned(),
                oxetcd: rounded(median(&ours)?),
                go: median(&theirs).map(rounded),
                ratio: median(&ratios).map(rounded),
                ratio_low: low.map(rounded),
                ratio_high: high.map(rounded),
                go_gogc400: self.tuned.as_ref().and_then(|tuned| tuned.get(name)).map(rounded),
                ..base.clone()
            })
        };
        let mut rows = Vec::new();
        for mut row in self.names().filter_map(row) {
            if let Some(oxetcd) = row.go.take_if(|_| self.is_against_itself) {
                rows.push(Row { figure: format!("{BASELINE}{}", row.figure), oxetcd, ..base.clone() });
            }
            rows.push(row);
        }
        let mut one_sided = self.unpaired.clone();
        for name in self.names().filter(|name| name.ends_with(RAFT_CPU) && self.values(name).is_empty()) {
            for value in self.counted().filter_map(|pair| pair.ours.get(name)) {
                one_sided.add(name.to_owned(), value);
            }
        }
        let alone = |(name, value): (&str, f64)| Row {
            figure: name.to_owned(),
            oxetcd: rounded(value),
            ..base.clone()
        };
        rows.extend(one_sided.medians().map(alone));
        rows
    }

    /// One row for each reason for which [`Results::rows`] leaves out runs.
    pub(crate) fn dropped_rows(&self, scenario: &str) -> Vec<Row> {
        let counts = [
            ("failed runs of the baseline", self.dropped.baseline_failures),
            ("failed runs of oxetcd", self.dropped.oxetcd_failures),
            ("pairs on an unsteady disk", self.pairs.len() - self.counted().count()),
            ("earlier pairs with another build, machine, length, size or rate", self.dropped.replaced_pairs),
        ];
        let row = |(reason, count)| Row {
            figure: format!("{DROPPED}{reason}"),
            oxetcd: count as f64,
            ..self.base_row(scenario)
        };
        counts.into_iter().filter(|(_, count)| *count > 0).map(row).collect()
    }

    fn base_row(&self, scenario: &str) -> Row {
        Row {
            scenario: scenario.to_owned(),
            pairs: self.counted().count(),
            unsteady_pairs: self.pairs.len() - self.fair(),
            seconds: self.seconds,
            commit: self.commit.clone(),
            machine: self.machine.clone(),
            ..Row::default()
        }
    }

    /// Of all pairs, because a run lacks the latencies of a part without samples.
    fn names(&self) -> impl Iterator<Item = &str> {
        let mut seen = HashSet::new();
        let names = self.pairs.iter().flat_map(|pair| pair.ours.medians()).map(|(name, _)| name);
        names.filter(move |name| seen.insert(*name))
    }

    /// A figure of ours and of theirs, in each pair that counts.
    fn values(&self, name: &str) -> Vec<(f64, f64)> {
        let both = |pair: &Pair| pair.ours.get(name).zip(pair.theirs.get(name));
        self.counted().filter_map(both).collect()
    }
}

/// What was kept in a directory under `name`, if there is anything.
pub(crate) fn read<T: DeserializeOwned>(directory: &Path, name: &str) -> anyhow::Result<Option<T>> {
    let path = directory.join(format!("{name}.json"));
    if !path.exists() {
        return Ok(None);
    }
    let text = std::fs::read(&path)?;
    Ok(Some(serde_json::from_slice(&text).with_context(|| format!("parse {}", path.display()))?))
}

/// Keeps something in a directory under `name`.
pub(crate) fn write(directory: &Path, name: &str, kept: &impl Serialize) -> anyhow::Result<()> {
    std::fs::create_dir_all(directory)?;
    let path = directory.join(format!("{name}.json"));
    std::fs::write(&path, serde_json::to_vec_pretty(kept)?)
        .with_context(|| format!("write {}", path.display()))
}

/// The lowest p50 of any part, in milliseconds.
fn quickest_median(figures: &Figures) -> Option<f64> {
    let medians = figures.medians().filter(|(name, _)| name.ends_with(P50));
    medians.map(|(_, value)| value).min_by(f64::total_cmp)
}

/// The lowest and the highest of two or more ratios.
fn range(ratios: &[f64]) -> Option<(f64, f64)> {
    let all = || ratios.iter().copied();
    all().reduce(f64::min).zip(all().reduce(f64::max)).filter(|_| ratios.len() > 1)
}

fn rounded(value: f64) -> f64 {
    (value * 1e4).round() / 1e4
}

/// Largest of the times that a sync took in a pair, by the smallest.
const UNFAIR_ABOVE: f64 = 1.3;
/// Unless they differ by a smaller part than this of the time in which half of the calls were answered.
const NOTICED_FROM: f64 = 0.1;
/// Prefix of the figures of oxetcd without the feature that a scenario measures.
pub(crate) const BASELINE: &str = "baseline, ";

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(ours: f64, theirs: f64, syncs_ms: &[f64]) -> Pair {
        let figures = |value| {
            let mut figures = Figures::default();
            figures.add("cpu".to_owned(), value);
            figures
        };
        Pair { ours: figures(ours), theirs: figures(theirs), syncs_ms: syncs_ms.to_vec() }
    }

    #[test]
    fn table_has_medians_of_pairs_on_a_steady_disk() {
        let mut pairs: Vec<Pair> =
            (1..=7).map(|number| pair(f64::from(number), 10.0, &[1.0, 1.2, 1.1, 1.29])).collect();
        pairs.push(pair(900.0, 10.0, &[1.0, 1.0, 1.0, 1.4]));
        pairs[0].ours.add("only ours".to_owned(), 1.0);
        let results = Results { pairs, ..Results::default() };
        let rows = results.rows("put");
        assert_eq!((rows[0].pairs, rows[0].unsteady_pairs), (7, 1));
        assert_eq!(rows.iter().map(Row::cells).collect::<Vec<_>>(), ["4.00 | 10.0 | 0.40 (0.10 to 0.70)"]);
    }

    #[test]
    fn earlier_pairs_of_a_commit_count_or_are_reported_as_dropped() {
        let check = |edit: fn(&mut Results)| {
            let mut new = Results { machine: "Monday; 2 CPUs".into(), ..Results::default() };
            let earlier = Results { pairs: vec![pair(1.0, 2.0, &[])], ..new.clone() };
            edit(&mut new);
            let results = new.continuing(earlier);
            (results.pairs.len(), results.dropped_rows("put").len())
        };
        assert_eq!(check(|new| new.machine = "Tuesday; 2 CPUs".into()), (1, 0));
        assert_eq!(check(|new| new.machine = "Monday; 4 CPUs".into()), (0, 1));
        assert_eq!(check(|new| new.many = 1), (0, 1));
        assert_eq!(check(|new| new.seconds = Some(1.0)), (0, 1));
        assert_eq!(check(|new| new.builds = "other".into()), (0, 1));
        assert_eq!(check(|new| new.commit = "other".into()), (0, 0));
    }

    #[test]
    fn a_figure_that_the_first_pair_lacks_is_reported() {
        let mut results = Results { pairs: vec![pair(1.0, 2.0, &[]); 2], ..Results::default() };
        results.pairs[1].ours.add("calm".to_owned(), 1.0);
        results.pairs[1].theirs.add("calm".to_owned(), 4.0);
        let ratios: Vec<_> = results.rows("put").iter().map(|row| row.ratio).collect();
        assert_eq!(ratios, [Some(0.5), Some(0.25)]);
    }

    #[test]
    fn the_raft_thread_is_reported_without_a_counterpart() {
        let mut results = Results { pairs: vec![pair(1.0, 2.0, &[])], ..Results::default() };
        results.pairs[0].ours.add(RAFT_CPU.to_owned(), 5.0);
        let row = &results.rows("put")[1];
        assert_eq!((&*row.figure, row.oxetcd, row.go), (RAFT_CPU, 5.0, None));
    }

    #[test]
    fn oxetcd_as_the_baseline_is_not_reported_as_go() {
        let results =
            Results { pairs: vec![pair(3.0, 2.0, &[])], is_against_itself: true, ..Results::default() };
        let rows = results.rows("backup");
        let rows: Vec<_> = rows.iter().map(|row| (&*row.figure, row.oxetcd, row.go, row.ratio)).collect();
        assert_eq!(rows, [("baseline, cpu", 2.0, None, None), ("cpu", 3.0, None, Some(1.5))]);
    }

    #[test]
    fn a_sync_that_clients_do_not_notice_spoils_no_pair() {
        let pair = |p50_ms| {
            let mut pair = pair(1.0, 1.0, &[0.05, 0.10]);
            pair.theirs.add("p50, ms".to_owned(), 20.0);
            pair.ours.add("p50, ms".to_owned(), 9.0);
            pair.ours.add("half load: p50, ms".to_owned(), p50_ms);
            pair
        };
        assert!(pair(0.6).is_fair());
        assert!(!pair(0.4).is_fair(), "a tenth of these is more");
    }
}
