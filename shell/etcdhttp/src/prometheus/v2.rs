//! `etcd_debugging_store_*` and `etcd_http_*`: the v2 store, and requests for its keys.

use super::{SECOND, Sources};
use http::Method;
use net::HttpRequest;
use observe::metrics::{Histogram, Page, doubling};
use std::collections::BTreeMap;
use std::time::Duration;
use stdx::gostd::Query;
use v2api::v2store::Action;

/// The requests of one method for v2 keys.
#[derive(Debug)]
pub(crate) struct KeyRequests {
    received: u64,
    /// By HTTP status.
    failed: BTreeMap<u16, u64>,
    succeeded: Histogram,
}

impl Default for KeyRequests {
    fn default() -> Self {
        static BOUNDS_NS: [u64; 13] = doubling(500_000);
        Self { received: 0, failed: BTreeMap::new(), succeeded: Histogram::new(&BOUNDS_NS) }
    }
}

impl KeyRequests {
    /// The label `method` of a request for keys; `None` for watches and other paths.
    pub fn method_of(request: &HttpRequest) -> Option<&'static str> {
        let query = Query::new(request.uri().query().unwrap_or_default());
        let is_set =
            |name| query.values(name).next().is_some_and(|it| stdx::gostd::parse_bool(&it) == Ok(true));
        if !request.uri().path().starts_with("/v2/keys") || is_set("wait") {
            return None;
        }
        if request.method() == Method::GET && is_set("quorum") {
            return Some("QGET");
        }
        ["GET", "HEAD", "PUT", "POST", "DELETE"]
            .into_iter()
            .find(|method| *method == request.method().as_str())
    }

    /// Counts a response. As in etcd, malformed and unauthorized requests do not count.
    pub fn count(&mut self, status: u16, took: Duration) {
        match status {
            400 | 401 => return,
            ..400 => self.succeeded.observe(stdx::nanos(took)),
            _ => *self.failed.entry(status).or_default() += 1,
        }
        self.received += 1;
    }
}

pub(super) fn write(page: &mut Page, sources: &Sources<'_>) {
    let (store, watchers) = (sources.member.v2.store(), sources.member.v2.watchers());
    let reads = page.counter("etcd_debugging_store_reads_total", "Reads of the v2 store.");
    // A series appears with its first operation. Those that etcd's membership records cause are always there.
    if let count @ 1.. = store.action_count(Action::Get) {
        reads.labelled(&[("action", "get")], count);
    }
    reads.labelled(&[("action", "getRecursive")], store.recursive_get_count());
    let writes = page.counter("etcd_debugging_store_writes_total", "Writes to the v2 store.");
    for action in [
        Action::CompareAndDelete,
        Action::CompareAndSwap,
        Action::Create,
        Action::Delete,
        Action::Set,
        Action::Update,
    ] {
        let count = store.action_count(action);
        if count > 0 || matches!(action, Action::Create | Action::Set) {
            writes.labelled(&[("action", action.name())], count);
        }
    }
    page.counter("etcd_debugging_store_expires_total", "Expired v2 keys.")
        .value(store.action_count(Action::Expire));
    page.counter("etcd_debugging_store_watch_requests_total", "Started v2 watches.")
        .value(watchers.started_count());
    page.gauge("etcd_debugging_store_watchers", "Waiting v2 watchers.").value(watchers.count());
    for (&method, requests) in sources.site.v2_requests.lock().iter() {
        page.counter("etcd_http_received_total", "Requests for v2 keys, without watches.")
            .labelled(&[("method", method)], requests.received);
        for (status, count) in &requests.failed {
            page.counter("etcd_http_failed_total", "Failed requests for v2 keys.")
                .labelled(&[("code", &status.to_string()), ("method", method)], *count);
        }
        page.histogram(
            "etcd_http_successful_duration_seconds",
            "Latency of successful requests for v2 keys.",
        )
        .distribution(&[("method", method)], &(&requests.succeeded).into(), SECOND);
    }
}
