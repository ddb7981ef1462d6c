//! Asks the other members for their figures, on the peer port.

use crate::v3rpc::local::Local;
use bytes::Bytes;
use grpc::Status;
use http::{Request, Uri};
use rafthttp::PeerStats;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::timeout;
use types::MemberId;

/// The body, or else the HTTP status if the peer responded.
pub(super) type Response = Result<Bytes, Option<u16>>;

/// Whether this member has an open Raft stream from the peer `id`.
pub(super) fn is_connected(stats: &PeerStats, id: MemberId) -> bool {
    stats.iter().any(|(peer, counters)| *peer == id && counters.is_active.get() > 0)
}

/// Gets `path` from all peers at once, beginning before the future is polled.
pub(super) fn get_from_all(
    local: &Rc<Local>,
    path: &'static str,
) -> Result<impl Future<Output = Vec<(MemberId, Response)>> + use<>, Status> {
    let view = local.view()?;
    let peers = view.state.cluster.members().filter(|peer| peer.id != local.member().id);
    let tasks: Vec<_> = peers
        .map(|peer| (peer.id, os::unwind::spawn_local(get(local.clone(), peer.peer_urls.clone(), path))))
        .collect();
    Ok(async move {
        let mut responses = Vec::new();
        for (id, task) in tasks {
            responses.push((id, task.await.unwrap_or(Err(None))));
        }
        responses
    })
}

/// Gets `path` from the first of a peer's `urls` that serves it. The timeout is divided among the URLs.
async fn get(local: Rc<Local>, urls: Vec<String>, path: &'static str) -> Response {
    let each = TIMEOUT / u32::try_from(urls.len().max(1)).unwrap_or(u32::MAX);
    let (cluster, mut status) = (local.member().cluster.to_string(), None);
    for url in &urls {
        let mut request = Request::new(Bytes::new());
        *request.uri_mut() = Uri::from_static(path);
        let Ok(Ok(response)) = timeout(each, local.client().ask(url, request, RESPONSE_BYTES_MAX)).await
        else {
            continue;
        };
        if response.status() == 200
            && response.headers().get(rafthttp::CLUSTER_ID).is_some_and(|id| *id == *cluster)
        {
            return Ok(response.into_body());
        }
        status = Some(response.status().as_u16());
    }
    Err(status)
}

const TIMEOUT: Duration = Duration::from_millis(500);
/// A trend has about 40 kB.
const RESPONSE_BYTES_MAX: usize = 256 << 10;
