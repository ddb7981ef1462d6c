//! Both ends of the probe for a v2 store.

use crate::{Client, PeerVersion};
use http::{HeaderMap, HeaderValue, Request, Uri};
use service::v2::{Probe, Report};
use types::LogIndex;

/// Every etcd serves `/version` to its peers and ignores the query.
const PROBE: &str = "/version?v2store";
/// The response header that holds the fields of a [`Report`] as a JSON array.
const REPORT: &str = "x-oxetcd-v2-store";
const RESPONSE_BYTES_MAX: usize = 4 << 10;

impl Client {
    /// Asks the member at a peer URL whether it has a v2 store; `None` without a valid response. There is no timeout.
    pub async fn probe_v2_store(&self, url: &str) -> Option<Probe> {
        let mut request = Request::default();
        *request.uri_mut() = Uri::from_static(PROBE);
        let response = Box::pin(self.ask(url, request, RESPONSE_BYTES_MAX)).await.ok()?;
        let Some(report) = response.headers().get(REPORT) else {
            let version: PeerVersion = serde_json::from_slice(response.body()).ok()?;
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
}

/// Adds `report` to the `headers` of a response to `/version`, if `uri` is a probe for a v2 store.
pub fn report_v2_store(uri: &Uri, headers: &mut HeaderMap, report: impl FnOnce() -> Report) {
    if uri.path_and_query().is_some_and(|asked| asked == PROBE) {
        let Report { applied, used_since, index, checkpoint: (entry, index_there) } = report();
        let fields =
            serde_json::json!([applied.0, used_since.map(|entry| entry.0), index, entry.0, index_there]);
        headers.insert(REPORT, HeaderValue::from_str(&fields.to_string()).expect("it is ASCII"));
    }
}
