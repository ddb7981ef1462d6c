//! `process_*`, `os_*` and `promhttp_*`: the process, and the look at it.

use crate::metrics::Page;

/// Writes the series of this process. `scrape_count` includes the scrape in progress.
pub fn write_process(page: &mut Page, scrape_count: u64) {
    let usage = os::process::usage();
    page.counter("process_cpu_seconds_total", "User and system CPU time.").value(usage.cpu_ns as f64 / 1e9);
    page.gauge("process_open_fds", "Open file descriptors.").value(usage.fd_count);
    page.gauge("process_max_fds", "File descriptor limit.").value(usage.fd_limit);
    page.gauge("process_resident_memory_bytes", "Resident memory (RSS).").value(usage.resident_bytes);
    page.gauge("process_virtual_memory_bytes", "Address space in use.").value(usage.virtual_bytes);
    page.gauge("process_virtual_memory_max_bytes", "Address space limit.").value(usage.virtual_limit_bytes);
    page.gauge("process_start_time_seconds", "When the process started, in seconds since 1970.")
        .value(usage.started_wall_ms as f64 / 1e3);
    let network = os::process::network();
    page.counter("process_network_receive_bytes_total", "IP bytes received in the network namespace.")
        .value(network.received_bytes);
    page.counter("process_network_transmit_bytes_total", "IP bytes sent in the network namespace.")
        .value(network.sent_bytes);
    page.gauge("os_fd_used", "Open file descriptors.").value(usage.fd_count);
    page.gauge("os_fd_limit", "File descriptor limit.").value(usage.fd_limit);
    page.gauge("promhttp_metric_handler_requests_in_flight", "Placeholder, always 1: this scrape.")
        .value(1_u64);
    let scrapes = page.counter("promhttp_metric_handler_requests_total", "Completed scrapes.");
    scrapes.labelled(&[("code", "200")], scrape_count.saturating_sub(1));
    scrapes.labelled(&[("code", "500")], 0_u64);
    scrapes.labelled(&[("code", "503")], 0_u64);
}
