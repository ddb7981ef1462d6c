//! Renders the tables and plots of a page from its data file, without measuring.

use std::path::Path;

use crate::commands::table::SCENARIOS;
use crate::report::{data, page};

pub(crate) fn run(path: &Path) -> anyhow::Result<()> {
    page::publish(path, SCENARIOS, &data::read(&page::data_file(path))?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::figures::OPERATIONS_PER_SECOND;
    use crate::report::data::Row;
    use crate::report::page::{SUMMARY, data_file, files};

    const PAGE: &str = "../docs/benchmarks.md";

    /// The names of the committed files that would change if `edit` changed their data.
    fn changed_by(edit: impl FnOnce(&mut Vec<Row>)) -> anyhow::Result<Vec<String>> {
        let mut rows = data::read(&data_file(Path::new(PAGE)))?;
        edit(&mut rows);
        let mut files = files(Path::new(PAGE), SCENARIOS, &rows)?;
        files.retain(|(path, text)| std::fs::read_to_string(path).ok().as_ref() != Some(text));
        Ok(files.iter().map(|(path, _)| path.file_name().unwrap().to_string_lossy().into_owned()).collect())
    }

    #[test]
    fn committed_page_and_plots_match_the_committed_data() {
        let stale = changed_by(|_| ()).unwrap();
        assert!(stale.is_empty(), "{stale:?} are stale: run `cargo run --profile ci -p bench -- render`");
    }

    #[test]
    fn new_figures_reach_the_data_file_the_page_and_the_plot() {
        let double = |rows: &mut Vec<Row>| {
            let rates = rows.iter_mut().filter(|row| row.figure.ends_with(OPERATIONS_PER_SECOND));
            rates.for_each(|row| row.oxetcd *= 2.0);
        };
        assert_eq!(changed_by(double).unwrap(), ["results.csv", "benchmarks.md", "throughput.svg"]);
    }

    #[test]
    fn figures_of_two_commits_are_not_published() {
        let error = changed_by(|rows| rows[3].commit.push_str("-dirty")).unwrap_err();
        assert!(error.to_string().contains("are from different runs"), "{error}");
    }

    #[test]
    fn the_summary_names_only_scenarios_that_exist() {
        for (_, _, name, _) in SUMMARY {
            assert!(SCENARIOS.iter().any(|scenario| scenario.name == *name), "{name}");
        }
    }

    #[test]
    fn a_missing_figure_is_an_error() {
        for (scenario, remedy) in [
            ("put", "--only put"),
            ("sustained", "--only sustained"),
            ("backup", "--only backup"),
            ("shapes", "--only shapes"),
            ("sizes", "clients,sizes"),
        ] {
            let error = changed_by(|rows| rows.retain(|row| row.scenario != scenario)).unwrap_err();
            assert!(error.to_string().ends_with(remedy), "{error}");
        }
    }
}
