//! `process_*` and `grpc_server_*` of the proxy, from the collectors of a member's `/metrics`.

#[path = "../../../etcdhttp/src/prometheus/calls.rs"]
mod calls;
#[path = "../../../etcdhttp/src/prometheus/process.rs"]
mod process;

use grpc::MethodStats;
use metrics::Page;
use std::cell::Ref;
use std::sync::Arc;

/// What the collectors read.
struct Sources<'a> {
    methods: Ref<'a, Vec<Arc<MethodStats>>>,
    counts: Counts,
}

struct Counts {
    scrapes: u64,
}

/// In nanoseconds.
const SECOND: f64 = 1e9;

/// The series of this process, which serves `methods`. `scrapes` includes the current one.
pub(super) fn common_metrics(methods: Ref<'_, Vec<Arc<MethodStats>>>, scrapes: u64) -> Page {
    let (mut page, sources) = (Page::default(), Sources { methods, counts: Counts { scrapes } });
    calls::write(&mut page, &sources);
    process::write(&mut page, &sources);
    page
}
