//! The memory budget, and the requests that were not admitted.

use super::Sources;
use observe::metrics::Page;

pub(super) fn write(page: &mut Page, sources: &Sources<'_>) {
    let clients = &sources.member.overload.clients;
    page.gauge("oxetcd_memory_budget_bytes", "The memory budget; 0 if there is none.")
        .value(clients.budget().bytes().unwrap_or(0));
    page.gauge("oxetcd_memory_budget_used_bytes", "What requests, responses and watchers hold of it.")
        .value(clients.budget().used_bytes());
    page.gauge("oxetcd_memory_budget_peak_bytes", "The most that they have held since the start.")
        .value(clients.budget().peak_bytes());
    page.gauge(
        "oxetcd_memory_budget_intake_bytes",
        "What connections, RPCs, received requests and watchers hold.",
    )
    .value(clients.budget().intake_bytes());
    page.gauge(
        "oxetcd_memory_budget_capacity_bytes",
        "What requests and responses may hold at present; 0 without a budget.",
    )
    .value(clients.budget().bytes().map_or(0, |_| clients.budget().capacity_bytes()));
    page.gauge("oxetcd_memory_budget_waiting", "Requests and watch streams that wait for memory.")
        .value(clients.budget().waiting());
    let rejected =
        page.counter("oxetcd_requests_rejected_total", "Requests that were not admitted, by reason.");
    clients.rejections().for_each(|(reason, count)| rejected.labelled(&[("reason", reason)], count));
}
