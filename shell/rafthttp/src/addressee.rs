//! Requests say whom they are for, because a stale DNS record may lead them to another process. Go etcd ignores that.

use crate::headers::{CLUSTER_ID, Mismatch};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use net::{HttpResponse, text_error};
use types::ClusterId;

const TO_URL: HeaderName = HeaderName::from_static("x-oxetcd-to-url");
const TO_CLUSTER: HeaderName = HeaderName::from_static("x-oxetcd-to-cluster");

pub(crate) fn add_url(headers: &mut HeaderMap, url: &str) {
    headers.extend(HeaderValue::from_str(url).ok().map(|url| (TO_URL, url)));
}

/// Marks `response` as that of the member which the request with these `headers` was for.
pub fn confirm_addressee(headers: &HeaderMap, response: &mut HttpResponse) {
    response.headers_mut().extend(headers.get(TO_URL).map(|url| (TO_URL, url.clone())));
}

pub(crate) fn is_confirmed<B>(response: &Response<B>) -> bool {
    response.headers().contains_key(TO_URL)
}

pub(crate) fn add_cluster(headers: &mut HeaderMap, cluster: Option<ClusterId>) {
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
    const CAUSES: &str = "its DNS record may be stale, or one of the two was bootstrapped or restored apart from the other; \
        run `etcdctl doctor` on both";
    if differs(response.headers().get(CLUSTER_ID), cluster) {
        return Some(format!("{}: another cluster has this address; {CAUSES}", Mismatch::Cluster.text()));
    }
    (response.status() == StatusCode::MISDIRECTED_REQUEST)
        .then(|| format!("another member or cluster has this address; {CAUSES}"))
}

pub(crate) fn differs(header: Option<&HeaderValue>, cluster: Option<ClusterId>) -> bool {
    header.zip(cluster).is_some_and(|(header, cluster)| *header != cluster.to_string())
}

#[cfg(test)]
mod tests {
    use super::{CLUSTER_ID, ClusterId, Response, objection};
    use crate::{Client, Dialing};
    use std::time::Duration;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[test]
    fn an_objection_names_who_has_the_address_and_the_next_step() {
        for (status, cluster, cause) in [
            (200, "9", None),
            (503, "9", None),
            (200, "8", Some("cluster ID mismatch: another cluster has this address")),
            (421, "8", Some("cluster ID mismatch: another cluster has this address")),
            (421, "9", Some("another member or cluster has this address")),
        ] {
            let response = Response::builder().status(status).header(CLUSTER_ID, cluster).body(()).unwrap();
            let text = objection(&response, Some(ClusterId(9)));
            let parts = text.as_deref().and_then(|text| text.split_once("; "));
            assert_eq!(parts.map(|(cause, _)| cause), cause, "{status} from cluster {cluster}");
            assert!(parts.is_none_or(|(_, remedy)| remedy.contains("`etcdctl doctor`")), "{text:?}");
        }
    }

    #[tokio::test]
    async fn an_empty_member_counts_only_if_it_confirms_the_url_and_is_of_no_other_cluster() {
        for (headers, counts) in [
            ("Via: 1", false),
            ("X-Oxetcd-To-Url: u", true),
            ("X-Oxetcd-To-Url: u\r\nX-Etcd-Cluster-ID: 8", false),
        ] {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            let url = format!("http://{}", listener.local_addr().unwrap());
            let peer = async {
                let mut socket = listener.accept().await.unwrap().0;
                socket.read_u8().await.unwrap();
                let head = format!(
                    "HTTP/1.1 503 No\r\nX-Oxetcd-Waiting: rejoin\r\n{headers}\r\nContent-Length: 0\r\n\r\n"
                );
                socket.write_all(head.as_bytes()).await.unwrap();
                socket
            };
            let dialing = Dialing { timeout: Duration::from_secs(5), source: None, tls: None };
            let (client, tasks) = (Client::of_cluster(dialing, ClusterId(9)), tokio::task::LocalSet::new());
            let (status, _socket) = tokio::join!(tasks.run_until(client.confirmed_status(&url)), peer);
            assert_eq!(status.is_ok(), counts, "{headers}");
        }
    }
}
