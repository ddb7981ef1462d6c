//! Fetches the hashes by which the runtime compares this member's keys with its peers'.

use node::{Completion, HashRequest, HashResults, PeerHash};
use service::Host;
use std::rc::Rc;
use std::time::Duration;
use v3rpc::Local;

/// A round that takes longer is logged.
const SLOW: Duration = Duration::from_secs(5);

/// Performs the requests one after the other, for as long as the member runs.
pub(crate) async fn serve(local: Rc<Local>, mut requests: grpc::MailboxReceiver<HashRequest>) {
    // Later rounds repeat for as long as the peers disagree.
    let mut is_progress = true;
    while let Some(batch) = requests.next_batch().await {
        for request in batch {
            let mut fetching = std::pin::pin!(fetch(&local, &request, std::mem::take(&mut is_progress)));
            let results = match tokio::time::timeout(SLOW, &mut fetching).await {
                Ok(results) => results,
                Err(_) => {
                    let peers: Vec<_> = request.peers.iter().map(ToString::to_string).collect();
                    tracing::warn!(
                        "remote-peer-ids" = peers.join(","),
                        "comparing history with peers is slow, which delays a starting member by up to 35 s and then goes \
                         on while it serves; the database is large, or a proxy holds requests for /members/hashkv"
                    );
                    fetching.await
                }
            };
            local.member().proposer.complete(Completion::Hashes(results));
        }
    }
}

async fn fetch(local: &Local, request: &HashRequest, is_progress: bool) -> HashResults {
    let cluster = local.published().map(|view| view.state.cluster.clone()).unwrap_or_default();
    let asked = request.peers.iter().filter_map(|id| cluster.member(*id));
    let peers = futures_util::future::join_all(asked.map(|peer| ask(local, peer, request)));
    let own = service::maintenance::hash_at(local, request.revision);
    let own = async { if is_progress { os::progress::in_steps(own).await } else { own.await } };
    let (own, peers) = tokio::join!(own, peers);
    let caught_up =
        peers.iter().flatten().filter(|(_, is_caught_up)| *is_caught_up).map(|(hash, _)| hash.member);
    let hashes = peers.iter().flatten().map(|(hash, _)| *hash);
    request.results(own.ok(), hashes.collect()).with_caught_up(caught_up.collect())
}

/// The peer's hash, and whether it made a linearizable read before.
async fn ask(local: &Local, peer: &membership::Member, request: &HashRequest) -> Option<(PeerHash, bool)> {
    let mut is_caught_up = false;
    // Since etcd 3.5 this is the one route of the peer port that makes such a read.
    for url in peer.peer_urls.iter().filter(|_| request.is_thorough) {
        is_caught_up = is_caught_up || local.client().downgrade_is_enabled(url).await.is_ok();
    }
    let size = local.published().map_or(0, |view| view.state.store.data().file().in_use_bytes);
    let hash_at = async |revision| {
        local.client().hash_of_size(peer.id, &peer.peer_urls, local.member().cluster, revision, size).await
    };
    let hash = match hash_at(request.revision).await {
        Err(_) if is_caught_up && request.revision != 0 => hash_at(0).await,
        hash => hash,
    };
    let hash = hash
        .inspect_err(|error| tracing::debug!("remote-peer-id" = %peer.id, %error, "failed to fetch a hash"));
    Some((hash.ok()?, is_caught_up))
}
