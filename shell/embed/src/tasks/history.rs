//! Fetches the hashes by which the runtime compares this member's keys with its peers'.

use node::{Completion, HashRequest, HashResults};
use service::Host;
use std::rc::Rc;
use v3rpc::Local;

/// Performs the requests one after the other, for as long as the member runs.
pub(crate) async fn serve(local: Rc<Local>, mut requests: grpc::MailboxReceiver<HashRequest>) {
    while let Some(batch) = requests.next_batch().await {
        for request in batch {
            let results = fetch(&local, &request).await;
            local.member().proposer.complete(Completion::Hashes(results));
        }
    }
}

async fn fetch(local: &Local, request: &HashRequest) -> HashResults {
    let cluster = local.published().map(|view| view.state.cluster.clone()).unwrap_or_default();
    let of_peer = async |peer: &membership::Member| {
        let hash = local.peer_hash(peer, request.revision).await;
        hash.inspect_err(
            |error| tracing::debug!("remote-peer-id" = %peer.id, error, "failed to fetch a hash"),
        )
        .ok()
    };
    let peers = futures_util::future::join_all(
        request.peers.iter().filter_map(|id| cluster.member(*id)).map(of_peer),
    );
    let (own, peers) = tokio::join!(service::maintenance::hash_at(local, request.revision), peers);
    request.results(own.ok(), peers.into_iter().flatten().collect())
}
