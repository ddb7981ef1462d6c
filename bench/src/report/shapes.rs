//! The tables of the scenario shapes, and its budgets: a share of Go's CPU time, and growth no faster than the work's.

use anyhow::Context;

use crate::harness::figures::{median, shown};
use crate::report::data::{self, Row};
use crate::scenarios::shapes::{FIGURES, NAME, parts};

/// The budgets that the shapes in `rows` miss.
pub(crate) fn misses(rows: &[Row]) -> Vec<String> {
    let mut misses = Vec::new();
    for (part, work, [small, large, growth]) in measured(rows) {
        for row in [small, large] {
            // There is no ratio if Go's figure is 0.
            let ratio = row.ratio.unwrap_or(f64::INFINITY);
            if ratio > RATIO_MAX {
                misses.push(format!("{NAME}, {}: {} of Go's, above {RATIO_MAX}", row.figure, shown(ratio)));
            }
        }
        if growth.oxetcd > work * EXCESS_GROWTH_MAX {
            misses.push(format!(
                "{NAME}, {part}: CPU grows {} times, above {EXCESS_GROWTH_MAX} times the work's {work}",
                shown(growth.oxetcd)
            ));
        }
    }
    misses
}

/// The shapes in `rows` as Markdown.
pub(crate) fn table(rows: &[Row]) -> String {
    table_of(measured(rows))
}

/// The median ratio at 10 N, and a table of the shapes with the highest.
pub(crate) fn costliest(rows: &[Row]) -> anyhow::Result<String> {
    let ratio = |(_, _, [_, large, _]): &Measured<'_>| large.ratio.unwrap_or(f64::INFINITY);
    let mut all: Vec<_> = measured(rows).collect();
    all.sort_by(|a, b| ratio(b).total_cmp(&ratio(a)));
    let ratios: Vec<_> = all.iter().map(ratio).collect();
    let median = median(&ratios).context("the results lack the shapes: measure again with --only shapes")?;
    Ok(format!(
        "At 10 N the median ratio of the {} rows is {}. These have the highest:\n\n{}",
        ratios.len(),
        shown(median),
        table_of(all.into_iter().take(COSTLIEST))
    ))
}

fn table_of<'a>(measured: impl Iterator<Item = Measured<'a>>) -> String {
    let mut text = String::from(
        "| Shape | oxetcd at N, us | Go | Ratio | oxetcd at 10 N, us | Go | Ratio | Growth | Go's | The work's |\n",
    );
    text.push_str("|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|\n");
    text.extend(measured.map(|(part, work, [small, large, growth])| {
        let (oxetcd, go) = (shown(growth.oxetcd), growth.go.map(shown).unwrap_or_default());
        format!("| {part} | {} | {} | {oxetcd} | {go} | {work} |\n", small.cells(), large.cells())
    }));
    text
}

/// A shape and role, the growth of its work, and its [`FIGURES`].
type Measured<'a> = (String, f64, [&'a Row; 3]);

fn measured(rows: &[Row]) -> impl Iterator<Item = Measured<'_>> {
    parts().filter_map(|(part, work)| {
        let [small, large, growth] = FIGURES.map(|it| data::find(rows, NAME, &format!("{part}: {it}")));
        Some((part, work as f64, [small?, large?, growth?]))
    })
}

const COSTLIEST: usize = 6;
const RATIO_MAX: f64 = 0.7;
/// Leaves room for logarithmic factors, CPU caches and noise.
const EXCESS_GROWTH_MAX: f64 = 2.5;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::data::tests::row;

    fn check(part: &str, ratios: [f64; 2], growth: f64) -> Vec<String> {
        let [small, large, grown] = FIGURES.map(|figure| format!("{part}: {figure}"));
        misses(&[
            row(NAME, &small, [ratios[0]; 3]),
            row(NAME, &large, [ratios[1]; 3]),
            Row { oxetcd: growth, ..row(NAME, &grown, [1.0; 3]) },
        ])
    }

    #[test]
    fn a_ratio_above_the_budget_is_a_miss_at_either_size() {
        assert_eq!(check("put, root", [0.7, 0.7], 1.0), [""; 0]);
        assert_eq!(
            check("put, root", [0.8, 0.7], 1.0),
            ["shapes, put, root: CPU at N, us per operation: 0.80 of Go's, above 0.7"]
        );
        assert_eq!(check("put, tenant", [0.7, 0.8], 1.0).len(), 1);
    }

    #[test]
    fn growth_is_judged_by_that_of_the_work() {
        assert_eq!(
            check("put, root", [0.1; 2], 10.0),
            ["shapes, put, root: CPU grows 10.0 times, above 2.5 times the work's 1"]
        );
        assert_eq!(check("lease-list, root", [0.1; 2], 25.0), [""; 0]);
        assert_eq!(check("lease-list, root", [0.1; 2], 26.0).len(), 1);
    }
}
