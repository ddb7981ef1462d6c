//! `top --once`: one overview as text or JSON.

use super::merge::Overview;
use super::panels::{Panel, alarm_notice, panels, scope};
use super::poll::Poller;
use crate::print::{Format, table};
use crate::session::block_on;
use cli::{Failure, Progress, code, print, warn};
use ratatui::text::Span;

/// As `endpoint status`, prints what it got and fails if any endpoint did.
pub(super) fn run(mut poller: Poller, is_cluster: bool, format: Format) -> Result<(), Failure> {
    let overview = Progress::during("Waiting for endpoints", || block_on(poller.round(is_cluster, None)))?;
    let mut outcome = Ok(());
    for row in &overview.endpoints {
        if let Some(error) = &row.error {
            warn(format!("Failed to get the report of endpoint {} ({error})", row.endpoint));
            outcome = Err(Failure { code: code::ERROR, message: String::new() });
        }
    }
    if format == Format::Json {
        let json = serde_json::to_string(&overview).map_err(Failure::error)? + "\n";
        print(stdx::gostd::redact::text(&json).as_bytes());
    } else if !overview.members.is_empty() {
        print(tables(&overview, format));
    }
    outcome
}

fn tables(overview: &Overview, format: Format) -> String {
    let mut text = scope(overview, "--cluster asks all") + "\n";
    if let Some(notice) = alarm_notice(overview) {
        text.insert_str(0, &(notice + "\n"));
    }
    if overview.has_leader == Some(false) {
        text.insert_str(0, "NO LEADER: writes and linearizable reads fail on the members that responded\n");
    }
    for panel in panels(overview) {
        let headers: Vec<_> = panel.columns.iter().map(|column| column.header).collect();
        let rows: Vec<Vec<_>> =
            panel.rows.iter().map(|row| row.iter().map(|cell| cell.text.clone()).collect()).collect();
        text += &match format {
            _ if rows.is_empty() => format!("\n{}: {}\n", panel.title, panel.if_empty),
            Format::Table => format!("\n{}\n{}", panel.title, table(&headers, &rows)),
            _ => format!("\n{}\n{}", panel.title, aligned(&panel)),
        };
    }
    text
}

/// Headers and rows in columns, without a box.
fn aligned(panel: &Panel) -> String {
    let mut lines: Vec<Vec<&str>> = vec![panel.columns.iter().map(|column| column.header).collect()];
    lines.extend(panel.rows.iter().map(|row| row.iter().map(|cell| &*cell.text).collect()));
    let width_of = |text: &str| Span::raw(text).width();
    let widths: Vec<_> = (0..panel.columns.len())
        .map(|at| lines.iter().map(|line| width_of(line[at])).max().unwrap_or(0))
        .collect();
    let cell = |(at, text): (usize, &&str)| {
        let padding = " ".repeat(widths[at] - width_of(text));
        if panel.columns[at].is_number { format!("{padding}{text}  ") } else { format!("{text}{padding}  ") }
    };
    lines
        .iter()
        .map(|line| line.iter().enumerate().map(cell).collect::<String>().trim_end().to_owned() + "\n")
        .collect()
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{loaded, overview, read};
    use super::*;

    #[test]
    fn columns_are_aligned_and_empty_lists_say_so() {
        let mut report = loaded("中\x1b");
        report.largest_prefixes.truncate(1);
        report.slow_requests.clear();
        let text = tables(&overview(&[read(report)]), Format::Simple);
        assert!(
            text.starts_with("Clients of m1 only (1 of 3 members); --cluster asks all\n\nMembers\nNAME  ID"),
            "{text}"
        );
        assert!(
            text.contains("\nLargest prefixes\nPREFIX       KEYS    LIVE  HISTORY\n中\\x1b/key0  1000  5.0 MB   2.0 MB\n\n"),
            "{text}"
        );
        assert!(text.contains("\nSlow requests: none\n"), "{text}");
    }

    #[test]
    fn quotas_come_first_with_their_tightest_limit() {
        use extapi::usage::report::{ClientLimits, PrefixQuota};
        let mut report = loaded("app");
        report.largest_prefixes.truncate(2);
        let size = report.largest_prefixes[1].clone();
        let (keys_max, bytes_max) = (Some(1250), Some(50_000_000));
        report.quotas =
            vec![PrefixQuota { size, keys_max, bytes_max, rejected: 7, ..PrefixQuota::default() }];
        report.clients[0].limits = Some(ClientLimits { is_blocked: true, ..ClientLimits::default() });
        let text = tables(&overview(&[read(report)]), Format::Simple);
        let rows = |name| {
            let lines = text.lines().skip_while(move |line| !line.starts_with(name)).skip(2);
            lines.map(|line| Vec::from_iter(line.split_whitespace()).join(" ")).collect::<Vec<_>>()
        };
        let expected =
            ["app/key1 1000 5.0 MB unknown 80% 1250 keys 7", "app/key0 1000 5.0 MB 2.0 MB - - -", ""];
        assert_eq!(rows("Quotas")[..3], expected, "{text}");
        assert!(rows("Heaviest")[0].ends_with(" blocked"), "{text}");
    }

    #[test]
    fn the_first_line_says_that_there_is_no_leader() {
        let mut report = loaded("app");
        report.members[0].is_leader = false;
        assert!(tables(&overview(&[read(report)]), Format::Table).starts_with("NO LEADER: "));
    }
}
