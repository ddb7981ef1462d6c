//! `grpc_server_*`: calls by method.

use crate::{Code, MethodStats};
use observe::metrics::{Distribution, Page};
use std::collections::BTreeMap;
use std::sync::Arc;

/// In nanoseconds, the unit of the durations.
const SECOND: f64 = 1e9;

/// Methods that are not unary in etcd's API, whatever serves them here.
const STREAMS: &[(&str, &str)] = &[
    ("/etcdserverpb.KV/RangeStream", SERVER_STREAM),
    ("/etcdserverpb.Lease/LeaseKeepAlive", BOTH_STREAM),
    ("/etcdserverpb.Maintenance/Snapshot", SERVER_STREAM),
    ("/etcdserverpb.Watch/Watch", BOTH_STREAM),
    ("/grpc.health.v1.Health/Watch", SERVER_STREAM),
    ("/v3electionpb.Election/Observe", SERVER_STREAM),
];
const UNARY: &str = "unary";
const SERVER_STREAM: &str = "server_stream";
const BOTH_STREAM: &str = "bidi_stream";

/// Services whose methods appear with their first call.
const LATE_SERVICES: [&str; 2] = ["v3lockpb.Lock", "v3electionpb.Election"];

/// A method on all net threads.
struct Method<'a> {
    service: &'a str,
    name: &'a str,
    kind: &'static str,
    stats: Vec<&'a MethodStats>,
}

impl<'a> Method<'a> {
    fn new(path: &'a str, stats: Vec<&'a MethodStats>) -> Self {
        let (service, name) = path.trim_start_matches('/').split_once('/').unwrap_or((path, ""));
        let kind = STREAMS.iter().find(|(known, _)| *known == path).map_or(UNARY, |(_, kind)| *kind);
        Self { service, name, kind, stats }
    }

    fn sum(&self, count: impl Fn(&MethodStats) -> u64) -> u64 {
        self.stats.iter().map(|stats| count(stats)).sum()
    }

    fn labels(&self) -> [(&'static str, &'a str); 3] {
        [("grpc_method", self.name), ("grpc_service", self.service), ("grpc_type", self.kind)]
    }
}

/// Writes the series of `methods`, summed over the network threads.
pub fn write_metrics(page: &mut Page, methods: &[Arc<MethodStats>]) {
    for method in by_path(methods) {
        let is_late = LATE_SERVICES.contains(&method.service);
        let started = method.sum(MethodStats::started);
        if is_late && started == 0 {
            continue;
        }
        let labels = method.labels();
        page.counter("grpc_server_started_total", "RPCs started.").labelled(&labels, started);
        let mut ended = 0;
        for code in Code::ALL {
            let count = method.sum(|stats| stats.handled(code));
            ended += count;
            if count > 0 || !is_late {
                let labels = [&[("grpc_code", code.name())], &labels[..]].concat();
                page.counter("grpc_server_handled_total", "RPCs completed, by status code.")
                    .labelled(&labels, count);
            }
        }
        let (received, sent) = if method.kind == UNARY {
            (started, ended)
        } else {
            (method.sum(|stats| stats.received().messages()), method.sum(|stats| stats.sent().messages()))
        };
        page.counter("grpc_server_msg_received_total", "Messages from clients.").labelled(&labels, received);
        page.counter("grpc_server_msg_sent_total", "Messages to clients.").labelled(&labels, sent);
        let durations = method.stats.iter().filter_map(|stats| stats.durations());
        if let Some(times) = Distribution::of(durations) {
            page.histogram("grpc_server_handling_seconds", "RPC latency.")
                .distribution(&labels, &times, SECOND);
        }
    }
}

fn by_path(all: &[Arc<MethodStats>]) -> impl Iterator<Item = Method<'_>> {
    let mut methods = BTreeMap::<&str, Vec<&MethodStats>>::new();
    for stats in all {
        methods.entry(stats.path()).or_default().push(stats);
    }
    methods.into_iter().map(|(path, stats)| Method::new(path, stats))
}
