//! The rules file: which prefixes are near their quota.

use super::super::report::{Check, Finding};
use super::Exam;
use extapi::usage::report::PrefixQuota;
use stdx::text::size_text;

const USED_MAX: f64 = 0.8;
const NAMED_PREFIXES_MAX: usize = 5;

pub(super) fn check(exam: &mut Exam) {
    let findings = [near_quota(exam), too_large(exam)];
    exam.findings.extend(findings.into_iter().flatten());
}

fn near_quota(exam: &Exam) -> Option<Finding> {
    let rows = exam.cluster.facts.usage.as_ref()?.quotas.iter();
    let full = Vec::from_iter(rows.filter_map(fullest_limit).take(NAMED_PREFIXES_MAX));
    let parts = Vec::from_iter(full.iter().map(|(_, text)| text.as_str()));
    let message = format!("writes to a prefix stop at its quota, and {}", parts.join(", "));
    let mut finding = Finding::warning(Check::Space, "prefix-quota-nearly-full", message);
    if full.iter().any(|(limit, _)| *limit != "history") {
        finding = finding.advise("Delete keys there, or raise the limit in the rules file");
    }
    if full.iter().any(|(limit, _)| *limit == "history") {
        finding = finding.advise(
            "Only a compaction frees history: wait for the next one, run etcdctl compaction, or raise `history` in the rules file",
        );
    }
    (!full.is_empty()).then_some(finding)
}

/// The name of the limit that a prefix is nearest to, and its state in words. `None` if it has room.
fn fullest_limit(row: &PrefixQuota) -> Option<(&'static str, String)> {
    let limits = [
        ("bytes", Some(row.size.bytes), row.bytes_max),
        ("keys", Some(row.size.keys), row.keys_max),
        ("history", row.size.history_bytes, row.history_bytes_max),
    ];
    let shares =
        limits.into_iter().filter_map(|(name, used, max)| Some((name, used? as f64 / max?.max(1) as f64)));
    let (name, share) = shares.max_by(|a, b| a.1.total_cmp(&b.1)).filter(|(_, share)| *share >= USED_MAX)?;
    let state =
        if share >= 1.0 { "has reached".to_owned() } else { format!("is at {:.0}% of", 100.0 * share) };
    Some((name, format!("\"{}\" {state} its limit `{name}`", row.size.prefix)))
}

fn too_large(exam: &Exam) -> Option<Finding> {
    let quotas = exam.cluster.examined().filter_map(|it| Some(it.vitals.as_ref()?.quota_bytes));
    let quota = quotas.filter(|bytes| *bytes > 0).min()?;
    let allowed =
        |row: &PrefixQuota| row.bytes_max.unwrap_or(0).saturating_add(row.history_bytes_max.unwrap_or(0));
    let row = exam.cluster.facts.usage.as_ref()?.quotas.iter().find(|row| allowed(row) >= quota)?;
    let message = format!(
        "the quota of \"{}\" allows {}, so it can fill the database's {} and stop all writes",
        row.size.prefix,
        size_text(allowed(row)),
        size_text(quota)
    );
    let advice = "Lower its `bytes` and `history` in the rules file, or raise --quota-backend-bytes";
    Some(Finding::warning(Check::Space, "prefix-quota-too-large", message).advise(advice))
}
