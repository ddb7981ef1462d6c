//! `oxetcd_backup_*`: the continuous backup, if there is one.

use super::Sources;
use observe::metrics::Page;

pub(super) fn write(page: &mut Page, sources: &Sources<'_>) {
    let Some(feed) = sources.member.active_backup() else { return };
    let status = feed.status(os::clock::monotonic());
    page.gauge(
        "oxetcd_backup_lag_seconds",
        "Age of the oldest applied entry that is not known to be restorable, or of the oldest problem.",
    )
    .value(status.lag.as_secs_f64());
    page.gauge("oxetcd_backup_revision", "The newest revision known to be restorable; 0 if none.")
        .value(status.revision.cast_unsigned());
    page.gauge(
        "oxetcd_backup_last_base_timestamp_seconds",
        "When the newest base snapshot was taken; 0 if none.",
    )
    .value(status.base_time_us as f64 / 1e6);
    let problems = page.gauge(
        "oxetcd_backup_problem",
        "1 for the oldest problem that stops uploads, for a recent loss, and for not owning the archive.",
    );
    for problem in archive::Problem::ALL {
        let applies = match problem {
            archive::Problem::HistoryLost => status.has_lost_history,
            archive::Problem::NotOwner => status.is_not_owner,
            _ => status.problem == Some(*problem),
        };
        problems.labelled(&[("problem", problem.name())], u64::from(applies));
    }
    if let Some(timeline) = status.timeline {
        page.gauge("oxetcd_backup_timeline", "1 for the timeline that this member archives to.")
            .labelled(&[("timeline", &timeline.to_string())], 1_u64);
    }
    page.gauge(
        "oxetcd_backup_other_histories",
        "Other clusters that have written to the backup URL since its last takeover.",
    )
    .value(status.other_histories);
    page.counter("oxetcd_backup_failures_total", "Failed attempts to archive.").value(status.failures);
    page.counter("oxetcd_backup_uploaded_bytes_total", "Bytes that this member has archived.")
        .value(status.uploaded_bytes);
}
