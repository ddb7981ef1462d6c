//! The figures of one run, and the names of those that several scenarios have.

use serde::{Deserialize, Serialize};

/// Figures by name, in the order in which they were first added. One that is added again has the median.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Figures(Vec<(String, Vec<f64>)>);

impl Figures {
    /// Leaves out what is no number: a part of nothing.
    pub(crate) fn add(&mut self, name: String, value: f64) {
        if !value.is_finite() {
            return;
        }
        match self.0.iter_mut().find(|(known, _)| *known == name) {
            Some((_, values)) => values.push(value),
            None => self.0.push((name, vec![value])),
        }
    }

    pub(crate) fn get(&self, name: &str) -> Option<f64> {
        self.0.iter().find(|(known, _)| known == name).and_then(|(_, values)| median(values))
    }

    /// Each name with its median.
    pub(crate) fn medians(&self) -> impl Iterator<Item = (&str, f64)> {
        self.0.iter().filter_map(|(name, values)| Some((name.as_str(), median(values)?)))
    }

    /// On one line.
    pub(crate) fn summary(&self) -> String {
        self.lines().collect::<Vec<_>>().join("; ")
    }

    /// Each figure with its value, except those of a time series.
    pub(crate) fn lines(&self) -> impl Iterator<Item = String> {
        let medians = self.medians().filter(|(name, _)| !name.starts_with(SERIES));
        medians.map(|(name, value)| format!("{name} {}", shown(value)))
    }
}

pub(crate) fn median(values: &[f64]) -> Option<f64> {
    let mut values = values.to_vec();
    values.sort_by(f64::total_cmp);
    let upper = *values.get(values.len() / 2)?;
    Some((values[(values.len() - 1) / 2] + upper) / 2.0)
}

pub(crate) fn shown(value: f64) -> String {
    match value {
        100.0.. => format!("{value:.0}"),
        10.0.. => format!("{value:.1}"),
        0.0 => "0".to_owned(),
        0.0..0.005 => "<0.01".to_owned(),
        _ => format!("{value:.2}"),
    }
}

/// A figure of the time in which half of the calls were answered.
pub(crate) const P50: &str = "p50, ms";
/// Prefix of the figures that are only plotted.
pub(crate) const SERIES: &str = "series, ";
/// The only figure without `/s` in its name of which more is better.
pub(crate) const CALM_WINDOWS: &str = "calm windows, %";
/// The figure that tells how much a server can do.
pub(crate) const OPERATIONS_PER_SECOND: &str = "operations/s";
/// Go etcd has no counterpart.
pub(crate) const RAFT_CPU: &str = "leader's Raft thread CPU, us per operation";
pub(crate) const TIME: &str = "time, ms";
pub(crate) const P99: &str = "p99, ms";
pub(crate) const ANONYMOUS_MIB: &str = "anonymous memory, MiB";
pub(crate) const RSS_MIB: &str = "RSS, MiB";
pub(crate) const MIB: f64 = 1_048_576.0;
pub(crate) const FIRST_READ: &str = "exec to first linearizable read, ms";
pub(crate) const CLUSTER_CPU: &str = "all members: server CPU, us per operation";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_figure_that_is_added_again_has_the_median() {
        let mut figures = Figures::default();
        [5.0, 1.0, f64::NAN, 2.0, 100.0].into_iter().for_each(|value| figures.add("ms".to_owned(), value));
        assert_eq!(figures.get("ms"), Some(3.5));
        assert_eq!(figures.get("s"), None);
    }
}
