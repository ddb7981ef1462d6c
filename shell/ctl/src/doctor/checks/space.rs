//! What takes the space of a full database: live keys, history or free pages, and under which prefix.

use super::super::report::Finding;
use super::Exam;
use extapi::usage::report::{PrefixSize, Vitals};
use stdx::text::size_text;

/// What frees enough space.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Remedy {
    /// There is much history, or it is not known how much.
    Compact,
    /// There is little history, but the file has many free pages.
    Defragment,
    /// Live keys fill it.
    Delete,
}

/// For the member with these `vitals`, which should come down to `used_max` of its quota.
pub(super) fn remedy(exam: &Exam, vitals: &Vitals, used_max: f64) -> Remedy {
    match exam.cluster.facts.usage.as_ref().and_then(|report| report.history_bytes) {
        Some(history) if history < vitals.quota_bytes / 20 => {
            let fits = (vitals.db_in_use_bytes as f64) < used_max * vitals.quota_bytes as f64;
            // A large write raises the alarm before the file is full, so the file must have shrunk too.
            let shrinks = vitals.db_bytes.saturating_sub(vitals.db_in_use_bytes) >= vitals.quota_bytes / 10;
            if fits && shrinks { Remedy::Defragment } else { Remedy::Delete }
        }
        _ => Remedy::Compact,
    }
}

/// The longest prefix that has most of what the largest one has.
fn holder<'a>(exam: &Exam<'a>) -> Option<&'a PrefixSize> {
    let rows = &exam.cluster.facts.usage.as_ref()?.largest_prefixes;
    let total = |row: &PrefixSize| row.bytes.saturating_add(row.history_bytes.unwrap_or(0));
    let largest = rows.first()?;
    let parts =
        rows.iter().filter(|row| row.prefix.starts_with(&largest.prefix) && total(row) > total(largest) / 2);
    parts.max_by_key(|row| row.prefix.len())
}

/// The end of a finding's message; empty if the prefixes are not known.
pub(super) fn holder_text(exam: &Exam) -> String {
    let text = |row: &PrefixSize| {
        let [live, history] = [row.bytes, row.history_bytes.unwrap_or(0)].map(size_text);
        format!(
            "; the largest prefix is \"{}\", with {live} in live keys and {history} of history",
            row.prefix
        )
    };
    holder(exam).map(text).unwrap_or_default()
}

/// Adds how to find the prefix, if it is not known.
pub(super) fn with_search(exam: &Exam, finding: Finding) -> Finding {
    if holder(exam).is_some() {
        return finding;
    }
    finding.advise(
        "A compaction frees only history. To see whether live keys take the space, and under which prefix, run etcdctl top \
         on an oxetcd member, or etcdutl analyze on a snapshot",
    )
}

/// Adds the steps for a database that live keys fill.
pub(super) fn with_deletion(exam: &Exam, finding: Finding) -> Finding {
    // A prefix that had to be escaped or shortened would select other keys.
    let exact = holder(exam).map(|row| &row.prefix).filter(|it| !it.contains('\\') && !it.contains("..."));
    let list = exam.command(&format!("ls -- {}", cli::shell_word(exact.map_or("", |it| it))));
    finding
        .run("Live keys take the space, so a compaction would free next to nothing. See which they are", [list])
        .advise(
            "Stop the client that writes them, and delete those that are not needed; for Kubernetes, with kubectl. Then run \
             doctor again, or leave the rest to --auto-maintenance and the next compactions",
        )
        .advise("To keep them, restart the members with a larger --quota-backend-bytes. A quota in the --rules-file keeps one prefix from filling the database")
}
