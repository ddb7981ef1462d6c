//! `oxetcd_audit_*`: the lines of the audit log, with `--audit-log`.

use super::Sources;
use observe::metrics::Page;

pub(super) fn write(page: &mut Page, sources: &Sources<'_>) {
    let Some((_, log)) = &sources.member.audit else { return };
    let lines = log.counts();
    page.counter("oxetcd_audit_written_lines_total", "Lines written to the audit log.").value(lines.written);
    page.counter(
        "oxetcd_audit_dropped_lines_total",
        "Lines that the audit log lacks, because a write failed or was too slow.",
    )
    .value(lines.dropped);
    page.gauge("oxetcd_audit_queued_lines", "Lines that wait to be written to the audit log.")
        .value(lines.queued);
}
