//! Repeatability: whether the ratios of two runs have overlapping intervals.

use std::path::PathBuf;

use anyhow::ensure;
use clap::Args;

use crate::harness::figures::SERIES;
use crate::report::data::{self, Row};

#[derive(Debug, Args)]
pub(crate) struct Agree {
    /// Data file that `compare` has written
    first: PathBuf,
    /// Data file of another run
    second: PathBuf,
}

/// Prints the ratios that disagree, and how many agree.
pub(crate) fn run(agree: &Agree) -> anyhow::Result<()> {
    let (first, second) = (data::read(&agree.first)?, data::read(&agree.second)?);
    let agreement = Agreement::of(&first, &second);
    ensure!(agreement.compared > 0, "the files have no figure with an interval in common");
    for (first, second) in &agreement.disjoint {
        println!("{}, {}: {}, {}", first.scenario, first.figure, first.ratio_text(), second.ratio_text());
    }
    print!("{}", agreement.summary());
    Ok(())
}

#[derive(Default)]
struct Agreement<'a> {
    compared: usize,
    disjoint: Vec<(&'a Row, &'a Row)>,
}

impl<'a> Agreement<'a> {
    fn of(first: &'a [Row], second: &'a [Row]) -> Self {
        let mut agreement = Self::default();
        for row in first.iter().filter(|row| !row.figure.starts_with(SERIES)) {
            let Some(other) = data::find(second, &row.scenario, &row.figure) else { continue };
            let Some(((low, high), (other_low, other_high))) = row.interval().zip(other.interval()) else {
                continue;
            };
            agreement.compared += 1;
            if high < other_low || other_high < low {
                agreement.disjoint.push((row, other));
            }
        }
        agreement
    }

    fn summary(&self) -> String {
        let overlapping = self.compared - self.disjoint.len();
        format!("The intervals of the two runs overlap for {overlapping} of {} ratios.\n", self.compared)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::data::tests::row;

    #[test]
    fn ratios_agree_if_their_intervals_overlap() {
        let run = |cpu, p50| [row("put", "cpu", cpu), row("put", "p50", p50), Row::default()];
        let (first, second) = (run([0.4, 0.5, 0.6], [0.1, 0.2, 0.3]), run([0.6, 0.7, 0.8], [0.4, 0.5, 0.6]));
        let agreement = Agreement::of(&first, &second);
        assert_eq!((agreement.compared, agreement.disjoint), (2, vec![(&first[1], &second[1])]));
        assert_eq!(Agreement::of(&first, &[row("get", "cpu", [1.0; 3])]).compared, 0);
    }
}
