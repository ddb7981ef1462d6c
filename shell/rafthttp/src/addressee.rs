//! Requests outside Raft say whom they are for, because a stale DNS record may lead them to another process. Go etcd ignores that.

use crate::headers::{CLUSTER_ID, CLUSTER_MISMATCH};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use net::{HttpResponse, text_error};
use types::ClusterId;

const TO_URL: HeaderName = HeaderName::from_static("x-oxetcd-to-url");
const TO_CLUSTER: HeaderName = HeaderName::from_static("x-oxetcd-to-cluster");

pub(crate) fn add(headers: &mut HeaderMap, url: &str, cluster: Option<ClusterId>) {
    headers.extend(HeaderValue::from_str(url).ok().map(|url| (TO_URL, url)));
    headers.extend(cluster.and_then(|id| id.to_string().parse().ok()).map(|id| (TO_CLUSTER, id)));
}

/// The response to a request with these `headers`, if it is for another cluster than `cluster`, or was sent to a URL that `is_another`
/// member's.
pub fn reject_misdirected(
    headers: &HeaderMap,
    cluster: Option<ClusterId>,
    is_another: impl FnOnce(&str) -> bool,
) -> Option<HttpResponse> {
    let url = headers.get(TO_URL)?.to_str().ok()?;
    (differs(headers.get(TO_CLUSTER), cluster) || is_another(url))
        .then(|| text_error(421, "this request is for another member"))
}

/// Why `response` is not from the member of `cluster` that was dialled, if it shows that.
pub(crate) fn objection<B>(response: &Response<B>, cluster: Option<ClusterId>) -> Option<String> {
    const STALE: &str = "another member has this address; its DNS record may be stale";
    if differs(response.headers().get(CLUSTER_ID), cluster) {
        return Some(format!("{CLUSTER_MISMATCH}: {STALE}"));
    }
    (response.status() == StatusCode::MISDIRECTED_REQUEST).then(|| STALE.to_owned())
}

fn differs(header: Option<&HeaderValue>, cluster: Option<ClusterId>) -> bool {
    header.zip(cluster).is_some_and(|(header, cluster)| *header != cluster.to_string())
}
