//! `oxetcd_standby_*`: with `--standby-url`.

use super::Sources;
use node::standby::State;
use observe::metrics::Page;

pub(super) fn write(page: &mut Page, sources: &Sources<'_>) {
    let Some(status) = sources.member.standby_status() else { return };
    let states = page.gauge("oxetcd_standby_state", "1 for what the standby does.");
    for state in State::ALL {
        states.labelled(&[("state", state.name())], u64::from(status.state == *state));
    }
    if let Some(lag) = status.lag {
        page.gauge(
            "oxetcd_standby_lag_seconds",
            "Age of the oldest change of the primary that the standby may lack.",
        )
        .value(lag.as_secs_f64());
    }
    let is_sealed = sources.member.view().is_some_and(|view| service::seal::reason(&view).is_some());
    page.gauge(
        "oxetcd_standby_primary_sealed",
        "Whether a switchover has sealed the primary that it follows.",
    )
    .value(u64::from(is_sealed && sources.member.is_standby()));
    page.gauge("oxetcd_standby_revision", "The last revision that it has from the primary; 0 if none.")
        .value(status.record.position.map_or(0, |at| at.revision.cast_unsigned()));
    page.counter("oxetcd_standby_bases_total", "Base snapshots that it has read.").value(status.source.bases);
    page.counter("oxetcd_standby_failures_total", "Failed attempts to read the archive.")
        .value(status.source.failures);
}
