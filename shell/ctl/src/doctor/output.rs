//! The report as text.

use super::cluster::Presence;
use super::report::{Check, Finding, MemberRow, Report, Severity, Verdict};
use ratatui::text::Span;
use stdx::text::size_text;

/// Whether verdicts are coloured.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Colors {
    Off,
    On,
}

impl Colors {
    pub(super) fn of_stdout() -> Self {
        let is_refused = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty())
            || std::env::var_os("TERM").is_some_and(|name| name == "dumb");
        if std::io::IsTerminal::is_terminal(&std::io::stdout()) && !is_refused { Self::On } else { Self::Off }
    }

    fn paint(self, verdict: Verdict, text: &str) -> String {
        let color = match verdict {
            Verdict::Healthy => 32,
            Verdict::Incomplete => 36,
            Verdict::Warning => 33,
            Verdict::Critical => 31,
        };
        if self == Self::On { format!("\x1b[1;{color}m{text}\x1b[0m") } else { text.to_owned() }
    }
}

/// Members, findings, gaps and the verdict, as paragraphs.
pub(super) fn text(report: &Report, colors: Colors) -> String {
    let mut paragraphs = Vec::new();
    if !report.members.is_empty() {
        paragraphs.push(members(&report.members));
    }
    paragraphs.extend(report.findings.iter().map(|it| finding(it, colors)));
    let section =
        |title: &str, lines: String| if lines.is_empty() { lines } else { format!("{title}\n{lines}") };
    let notes =
        report.evidence.iter().map(|note| format!("  {}: {}\n", note.members.join(", "), note.message));
    paragraphs.push(section("The members also report:", notes.collect()));
    let lacks = report.recommendations.iter().map(|it| format!("  {}.\n", it.message));
    paragraphs.push(section("No fault, but before production:", lacks.collect()));
    let title = colors.paint(Verdict::Incomplete, "NOT CHECKED");
    let gap = |gap: &super::report::Gap| format!("{title} {}: {}\n", names(&gap.checks), gap.reason);
    paragraphs.push(report.not_checked.iter().map(gap).collect());
    let list = |title, checks: &[Check]| {
        if checks.is_empty() { String::new() } else { format!("{title}: {}\n", names(checks)) }
    };
    paragraphs.push(
        list("Passed", &report.passed)
            + &list("Not applicable", &report.not_applicable)
            + &verdict(report, colors),
    );
    paragraphs.retain(|paragraph| !paragraph.is_empty());
    paragraphs.join("\n")
}

fn members(members: &[MemberRow]) -> String {
    let row = |member: &MemberRow| {
        let presence = match member.presence {
            Presence::Examined => "up",
            Presence::SeenByPeers => "up for its peers",
            Presence::Silent => "not responding",
            Presence::Down => "down",
            Presence::Unstarted => "never started",
            Presence::Unknown => "unknown",
        };
        let known = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
        [
            member.name.clone(),
            member.id.clone(),
            member.role.to_owned(),
            presence.to_owned(),
            known(member.version.clone())
                + &member.release.as_ref().map(|it| format!(" (oxetcd {it})")).unwrap_or_default(),
            known(member.db_bytes.map(size_text)),
            known(member.endpoint.clone()),
        ]
    };
    let mut rows =
        vec![["MEMBER", "ID", "ROLE", "STATE", "VERSION", "DB SIZE", "ENDPOINT"].map(str::to_owned)];
    rows.extend(members.iter().map(row));
    let width = |text: &str| Span::raw(text).width();
    let padded = |(at, cell): (usize, &String)| {
        let widest = rows.iter().map(|row| width(&row[at])).max().unwrap_or(0);
        format!("{cell}{}", " ".repeat(widest - width(cell) + 2))
    };
    rows.iter()
        .map(|row| row.iter().enumerate().map(padded).collect::<String>().trim_end().to_owned() + "\n")
        .collect()
}

fn finding(finding: &Finding, colors: Colors) -> String {
    let severity = match finding.severity {
        Severity::Critical => colors.paint(Verdict::Critical, "CRITICAL"),
        Severity::Warning => colors.paint(Verdict::Warning, "WARNING"),
    };
    let mut text = format!("{severity} {}: {}\n", finding.code, finding.message);
    let choices: Vec<_> = finding.fix.chunk_by(|a, b| a.keeps == b.keeps).collect();
    let has_alternatives = choices.iter().filter(|steps| !steps[0].keeps.is_empty()).count() > 1;
    let mut title = "EITHER";
    for steps in choices {
        let is_alternative = has_alternatives && !steps[0].keeps.is_empty();
        if is_alternative {
            text += &format!(
                "  {} keep the data of {}:\n",
                std::mem::replace(&mut title, "OR"),
                steps[0].keeps.join(", ")
            );
        }
        let indent = if is_alternative { "    " } else { "  " };
        for step in steps {
            text += &format!("{indent}{}{}\n", step.text, if step.commands.is_empty() { "." } else { ":" });
            text.extend(step.commands.iter().map(|command| format!("{indent}  {command}\n")));
        }
    }
    text
}

fn verdict(report: &Report, colors: Colors) -> String {
    let count = |severity| report.findings.iter().filter(|finding| finding.severity == severity).count();
    let (critical, warnings) = (count(Severity::Critical), count(Severity::Warning));
    let warnings = format!("{warnings} warning{}", if warnings == 1 { "" } else { "s" });
    let result = match report.verdict {
        Verdict::Healthy if report.not_checked.is_empty() => "healthy".to_owned(),
        Verdict::Healthy => "healthy, as far as checked".to_owned(),
        Verdict::Incomplete if report.members.is_empty() => "could not examine the cluster".to_owned(),
        Verdict::Incomplete if !report.findings.is_empty() => {
            format!("incomplete; {warnings}, and the cluster may not be serving")
        }
        Verdict::Incomplete => "incomplete; nothing found in what could be checked".to_owned(),
        Verdict::Warning => warnings,
        Verdict::Critical => format!("{critical} critical, {warnings}"),
    };
    format!("Result: {}\n", colors.paint(report.verdict, &result))
}

fn names(checks: &[Check]) -> String {
    if checks == Check::ALL {
        return "anything".to_owned();
    }
    checks.iter().map(|check| <&str>::from(*check)).collect::<Vec<_>>().join(", ")
}
