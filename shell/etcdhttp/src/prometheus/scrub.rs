//! `oxetcd_scrub_*`: progress of the background scrub.

use super::Sources;
use observe::metrics::Page;

pub(super) fn write(page: &mut Page, sources: &Sources<'_>) {
    let stats = &sources.member.stats;
    for (file, scrub) in [("db", &stats.database_scrub), ("wal", &stats.wal_scrub)] {
        let labels = [("file", file)];
        page.counter("oxetcd_scrub_bytes_total", "Bytes verified by the scrub.")
            .labelled(&labels, scrub.bytes.get());
        page.counter("oxetcd_scrub_passes_total", "Completed scrub passes.")
            .labelled(&labels, scrub.passes.get());
        page.gauge("oxetcd_scrub_progress_ratio", "Progress of the latest scrub pass.")
            .labelled(&labels, scrub.percent.get() as f64 / 100.0);
        page.gauge(
            "oxetcd_scrub_last_completed_timestamp_seconds",
            "When the last scrub pass ended; 0 before the first.",
        )
        .labelled(&labels, scrub.completed_at.get());
    }
}
