//! `/metrics`: names, types, labels and buckets are those of etcd 3.7.5, on which dashboards and alerts rest.
//!
//! The counters of all threads are summed at each scrape. Source: `docs/internals/formats/http.md 9`.

mod audit_log;
mod backup;
mod debugging;
mod disk;
mod maintenance;
mod network;
mod overload;
mod rules;
mod runtime;
mod scrub;
mod self_check;
mod server;
mod standby;
mod store;
pub(crate) mod v2;

use crate::reply::reply;
use crate::site::{Counts, Site};
use ::server::shared::LocalMember;
use ::server::shared::stats::ThreadStats;
use flate2::Compression;
use flate2::write::GzEncoder;
use grpc::MethodStats;
use http::header::{ACCEPT_ENCODING, CONTENT_ENCODING};
use http::{HeaderMap, HeaderValue};
use net::HttpResponse;
use observe::metrics::{Counter, Distribution, Histogram, Page};
use std::io::Write;
use std::sync::Arc;

/// Answers with all metrics, compressed if the caller reads that.
pub(crate) fn respond(headers: &HeaderMap, member: &LocalMember, site: &Site) -> HttpResponse {
    let text = page(member, site).into_text();
    let accepted = headers.get_all(ACCEPT_ENCODING).iter().filter_map(|value| value.to_str().ok());
    if !accepted.flat_map(|value| value.split(',')).any(accepts_gzip) {
        return reply(200, PROMETHEUS_TEXT, text);
    }
    let mut encoder = GzEncoder::new(Vec::with_capacity(text.len() / 8), Compression::fast());
    let compressed = encoder.write_all(text.as_bytes()).and_then(|()| encoder.finish());
    let mut response = reply(200, PROMETHEUS_TEXT, compressed.expect("memory takes everything"));
    response.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    response
}

/// Whether a word of the header says so; `q=0` takes it back.
fn accepts_gzip(word: &str) -> bool {
    let mut parts = word.split(';').map(str::trim);
    parts.next() == Some("gzip") && !parts.any(|part| matches!(part, "q=0" | "q=0.0" | "q=0.00" | "q=0.000"))
}

fn page(member: &LocalMember, site: &Site) -> Page {
    let counts = {
        let mut counts = site.counts.lock();
        counts.scrapes += 1;
        counts.clone()
    };
    let sources = Sources {
        member,
        site,
        counts,
        view: member.view(),
        threads: member.stats.threads(),
        methods: member.stats.methods(),
    };
    let mut page = Page::default();
    server::write(&mut page, &sources);
    store::write(&mut page, &sources);
    maintenance::write(&mut page, &sources);
    overload::write(&mut page, &sources);
    rules::write(&mut page, &sources);
    disk::write(&mut page, &sources);
    backup::write(&mut page, &sources);
    standby::write(&mut page, &sources);
    audit_log::write(&mut page, &sources);
    scrub::write(&mut page, &sources);
    self_check::write(&mut page, &sources);
    network::write(&mut page, &sources);
    grpc::write_metrics(&mut page, &sources.methods);
    debugging::write(&mut page, &sources);
    v2::write(&mut page, &sources);
    observe::metrics::write_process(&mut page, sources.counts.scrapes);
    runtime::write(&mut page, &sources);
    page
}

/// Where the numbers are.
struct Sources<'a> {
    member: &'a LocalMember,
    site: &'a Site,
    counts: Counts,
    /// `None` before the member has started.
    view: Option<Arc<node::View>>,
    threads: Vec<Arc<ThreadStats>>,
    methods: Vec<Arc<MethodStats>>,
}

impl Sources<'_> {
    /// A counter of all net threads together.
    fn sum(&self, counter: impl Fn(&ThreadStats) -> &Counter) -> u64 {
        self.threads.iter().map(|thread| counter(thread).get()).sum()
    }

    /// A histogram of all net threads together.
    fn distribution(&self, histogram: impl Fn(&ThreadStats) -> &Histogram) -> Distribution {
        let histograms = self.threads.iter().map(|thread| histogram(thread));
        Distribution::of(histograms).unwrap_or_else(|| Distribution::new(&[]))
    }
}

/// Names of the two outcomes.
fn truth(value: bool) -> &'static str {
    if value { "true" } else { "false" }
}

/// Nanoseconds in the units that are shown.
const SECOND: f64 = 1e9;
const MILLISECOND: f64 = 1e6;

const PROMETHEUS_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8; escaping=underscores";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gzip_is_taken_by_those_who_say_so() {
        for (word, accepts) in
            [("gzip", true), (" gzip;q=0.5", true), ("gzip; q=0", false), ("deflate", false), ("*", false)]
        {
            assert_eq!(accepts_gzip(word), accepts, "{word}");
        }
    }
}
