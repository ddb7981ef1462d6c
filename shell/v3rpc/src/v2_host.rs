//! A network thread as the host of v2 requests, and both ends of the probe for a v2 store.

use crate::Local;
use apply::v2::Shared;
use http::{HeaderValue, Request, Response, Uri};
use service::v2::{Capabilities, Probe, Report, V2Host};
use std::sync::Arc;
use types::LogIndex;

/// Every etcd serves `/version` to its peers and ignores the query.
const PROBE: &str = "/version?v2store";
/// The response header that holds the fields of a [`Report`] as a JSON array.
const REPORT: &str = "x-oxetcd-v2-store";
const RESPONSE_BYTES_MAX: usize = 4 << 10;

pub(crate) fn unix_nanos() -> i64 {
    os::clock::wall_ns().cast_signed()
}

/// Asks the member at a peer URL whether it has a v2 store; `None` without a valid response. There is no timeout.
pub async fn probe_v2_store(client: &rafthttp::Client, url: &str) -> Option<Probe> {
    let mut request = Request::default();
    *request.uri_mut() = Uri::from_static(PROBE);
    let response = Box::pin(client.ask(url, request, RESPONSE_BYTES_MAX)).await.ok()?;
    let Some(report) = response.headers().get(REPORT) else {
        let version: rafthttp::PeerVersion = serde_json::from_slice(response.body()).ok()?;
        return version.etcdserver.parse().ok().map(Probe::Release);
    };
    let (applied, used_since, index, entry, index_there): (u64, Option<u64>, u64, u64, u64) =
        serde_json::from_slice(report.as_bytes()).ok()?;
    Some(Probe::Store(Report {
        applied: LogIndex(applied),
        used_since: used_since.map(LogIndex),
        index,
        checkpoint: (LogIndex(entry), index_there),
    }))
}

impl V2Host for Local {
    fn v2(&self) -> Arc<Shared> {
        self.member().v2.clone()
    }

    fn capabilities(&self) -> &Capabilities {
        &self.member().v2_capabilities
    }

    async fn probe(&self, url: &str) -> Option<Probe> {
        probe_v2_store(self.client(), url).await
    }

    fn unix_nanos(&self) -> i64 {
        unix_nanos()
    }
}

impl Local {
    /// Adds this member's report to the `response` of `/version`, if `uri` is a probe for a v2 store.
    pub fn report_v2_store<B>(&self, uri: &Uri, mut response: Response<B>) -> Response<B> {
        if uri.path_and_query().is_some_and(|asked| asked == PROBE) {
            let Report { applied, used_since, index, checkpoint: (entry, index_there) } =
                service::v2::report(self);
            let report =
                serde_json::json!([applied.0, used_since.map(|entry| entry.0), index, entry.0, index_there])
                    .to_string();
            response.headers_mut().insert(REPORT, HeaderValue::from_str(&report).expect("it is ASCII"));
        }
        response
    }
}
