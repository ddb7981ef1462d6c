//! `oxetcd_maintenance_*`: the quota warning, and what the member has done about space.

use super::Sources;
use observe::metrics::Page;

pub(super) fn write(page: &mut Page, sources: &Sources<'_>) {
    let size = sources.view.as_ref().map_or(0, |view| view.state.store.data().file().size_bytes());
    page.gauge("oxetcd_maintenance_quota_warning", "Whether the backend has reached 80% of its quota.")
        .value(sources.member.limits.quota.is_nearly_full(size));
    let stats = &sources.member.stats.maintenance;
    page.counter("oxetcd_maintenance_defrags_total", "Automatic defragmentations started.")
        .value(stats.defragmentations.get());
    page.counter(
        "oxetcd_maintenance_defrags_postponed_total",
        "Automatic defragmentations postponed for lack of disk space.",
    )
    .value(stats.postponed.get());
    page.counter("oxetcd_maintenance_disarms_total", "Automatic proposals to disarm a NOSPACE alarm.")
        .value(stats.disarms.get());
}
