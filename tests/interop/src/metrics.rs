//! Values from a server's `/metrics` page.

use crate::http;

/// The value of one series, which is a metric's name and then its labels as the page spells them.
///
/// # Panics
/// If the page lacks it.
#[track_caller]
pub fn metric(endpoint: &str, series: &str) -> f64 {
    let page = http::get(endpoint, "/metrics").body;
    let value = page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok());
    value.unwrap_or_else(|| panic!("{endpoint} has no metric {series}"))
}

/// The sum of all series of a metric with labels. It is zero while there is no series.
///
/// # Panics
/// If the server does not serve the page.
#[track_caller]
pub fn metric_sum(endpoint: &str, name: &str) -> f64 {
    let page = http::get(endpoint, "/metrics");
    assert_eq!(page.status, "200", "{endpoint}: {}", page.body);
    let prefix = format!("{name}{{");
    let series = page.body.lines().filter(|line| line.starts_with(&prefix));
    series.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
}
