//! The report as text.

use super::cluster::Presence;
use super::report::{Check, Finding, MemberRow, Report, Severity, Verdict};
use cli::format::size_text;
use ratatui::text::Span;

/// Members, findings, gaps and the verdict, as paragraphs.
pub(super) fn text(report: &Report) -> String {
    let mut paragraphs = Vec::new();
    if !report.members.is_empty() {
        paragraphs.push(members(&report.members));
    }
    paragraphs.extend(report.findings.iter().map(finding));
    let gap = |gap: &super::report::Gap| format!("NOT CHECKED {}: {}\n", names(&gap.checks), gap.reason);
    paragraphs.push(report.not_checked.iter().map(gap).collect());
    let list = |title, checks: &[Check]| {
        if checks.is_empty() { String::new() } else { format!("{title}: {}\n", names(checks)) }
    };
    paragraphs.push(
        list("Passed", &report.passed) + &list("Not applicable", &report.not_applicable) + &verdict(report),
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
            known(member.version.clone()),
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

fn finding(finding: &Finding) -> String {
    let severity = if finding.severity == Severity::Critical { "CRITICAL" } else { "WARNING" };
    let mut text = format!("{severity} {}: {}\n", finding.code, finding.message);
    for step in &finding.fix {
        text += &format!("  {}{}\n", step.text, if step.commands.is_empty() { "." } else { ":" });
        text.extend(step.commands.iter().map(|command| format!("    {command}\n")));
    }
    text
}

fn verdict(report: &Report) -> String {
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
    format!("Result: {result}\n")
}

fn names(checks: &[Check]) -> String {
    if checks == Check::ALL {
        return "anything".to_owned();
    }
    checks.iter().map(|check| <&str>::from(*check)).collect::<Vec<_>>().join(", ")
}
