//! The `etcd_proxy_*` metrics.

use http::{Method, StatusCode};
use observe::metrics::{Histogram, Page, doubling};
use std::collections::BTreeMap;
use std::time::Duration;

static BOUNDS_NS: [u64; 13] = doubling(500_000);

/// Everything is counted by method.
#[derive(Default)]
pub(crate) struct Stats {
    received: BTreeMap<&'static str, u64>,
    handled: BTreeMap<(StatusCode, &'static str), u64>,
    dropped: BTreeMap<(&'static str, &'static str), u64>,
    durations: BTreeMap<&'static str, Histogram>,
}

/// Invented methods share one label, which bounds the number of series.
pub(crate) fn label(method: &Method) -> &'static str {
    ["GET", "HEAD", "PUT", "POST", "DELETE", "PATCH"]
        .into_iter()
        .find(|known| method == known)
        .unwrap_or("OTHER")
}

impl Stats {
    pub fn received(&mut self, method: &'static str) {
        *self.received.entry(method).or_default() += 1;
    }

    pub fn handled(&mut self, method: &'static str, status: StatusCode, took: Duration) {
        *self.handled.entry((status, method)).or_default() += 1;
        let histogram = self.durations.entry(method).or_insert_with(|| Histogram::new(&BOUNDS_NS));
        histogram.observe(u64::try_from(took.as_nanos()).unwrap_or(u64::MAX));
    }

    pub fn dropped(&mut self, method: &'static str, cause: &'static str) {
        *self.dropped.entry((method, cause)).or_default() += 1;
    }

    pub fn page(&self) -> String {
        let mut page = Page::default();
        let family = page.counter("etcd_proxy_requests_total", "Requests received for forwarding.");
        for (method, count) in &self.received {
            family.labelled(&[("method", method)], *count);
        }
        let family = page.counter("etcd_proxy_handled_total", "Requests to which a member responded.");
        for ((status, method), count) in &self.handled {
            family.labelled(&[("code", status.as_str()), ("method", method)], *count);
        }
        let family = page.counter("etcd_proxy_dropped_total", "Failed attempts to forward a request.");
        for ((method, cause), count) in &self.dropped {
            family.labelled(&[("method", method), ("proxying_error", cause)], *count);
        }
        let family =
            page.histogram("etcd_proxy_handling_duration_seconds", "Time until a member's response began.");
        for (method, histogram) in &self.durations {
            family.distribution(&[("method", method)], &histogram.into(), 1e9);
        }
        page.into_text()
    }
}
