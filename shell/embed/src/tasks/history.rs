//! Fetches the hashes by which the runtime compares this member's keys with its peers'.

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use node::{HashRequest, HashResults, Input, PeerHash};
use server::v3rpc::Local;
use service::Host;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// A round that takes longer is logged.
const SLOW: Duration = Duration::from_secs(5);
/// A peer gets this long for its hash, plus the time in which a slow disk reads the database.
const PEER_TIMEOUT: Duration = Duration::from_secs(30);
const SLOW_DISK_BYTES_PER_SECOND: u64 = 20 << 20;
/// After the local hash is done, a peer gets at least this many times as long as that took.
const PEER_SLOWNESS_MAX: u32 = 10;
/// The minimum wait for the remaining peers once the member has the hashes that it needs.
const STRAGGLER_GRACE: Duration = Duration::from_millis(500);

/// Performs the requests one after the other, for as long as the member runs.
pub(crate) async fn serve(local: Rc<Local>, mut requests: net::MailboxReceiver<HashRequest>) {
    // Only the first round counts as startup progress: later ones repeat for as long as the peers disagree.
    let mut is_progress = true;
    while let Some(batch) = requests.next_batch().await {
        for request in batch {
            let mut fetching = pin!(fetch(&local, &request, std::mem::take(&mut is_progress)));
            let results = match tokio::time::timeout(SLOW, &mut fetching).await {
                Ok(results) => results,
                Err(_) => {
                    let peers: Vec<_> = request.peers.iter().map(ToString::to_string).collect();
                    tracing::warn!(
                        "remote-peer-ids" = peers.join(","),
                        "comparing history with peers is slow, and a starting member waits for it; the \
                         database is large, or a proxy holds requests for /members/hashkv"
                    );
                    fetching.await
                }
            };
            local.member().proposer.push(Input::Hashes(results));
        }
    }
}

/// What a peer has responded.
enum Response {
    Hash(PeerHash, Read),
    /// It cannot hash that revision, or does not know the request.
    Rejected,
    Unreachable,
}

/// The linearizable read that a peer was to make before its hash.
#[derive(Clone, Copy, PartialEq)]
enum Read {
    Made,
    /// None was needed, or the peer lacks the route, as etcd 3.4 does.
    Skipped,
    Failed,
}

async fn fetch(local: &Local, request: &HashRequest, is_progress: bool) -> HashResults {
    let cluster = local.published().map(|view| view.state.cluster.clone()).unwrap_or_default();
    let size = local.published().map_or(0, |view| view.state.store.data().file().in_use_bytes);
    let asked = request.peers.iter().filter_map(|id| cluster.member(*id));
    let mut asking: FuturesUnordered<_> =
        asked.map(async |peer| (peer.id, ask(local, peer, request).await)).collect();
    let hashing = service::maintenance::hash_at(local, request.revision);
    let mut hashing =
        pin!(async { if is_progress { os::progress::in_steps(hashing).await } else { hashing.await } });
    let (mut own, mut hashes, mut caught_up, mut unreachable) =
        (None, Vec::new(), Vec::new(), request.peers.clone());
    let began = Instant::now();
    let mut deadline = began + PEER_TIMEOUT + Duration::from_secs(size / SLOW_DISK_BYTES_PER_SECOND);
    // This member's own hash is the measure of how long a peer may need, so no deadline applies before it is done.
    while own.is_none() || !asking.is_empty() {
        tokio::select! {
            hash = &mut hashing, if own.is_none() => {
                own = Some(hash.ok());
                deadline = deadline.max(Instant::now() + PEER_SLOWNESS_MAX * began.elapsed());
            }
            Some((peer, response)) = asking.next() => {
                let has_failed = matches!(response, Response::Unreachable | Response::Hash(_, Read::Failed));
                unreachable.retain(|id| *id != peer || has_failed);
                if let Response::Hash(hash, read) = response {
                    hashes.push(hash);
                    caught_up.extend((read == Read::Made).then_some(peer));
                }
            }
            () = sleep_until(deadline), if own.is_some() => break,
        }
        if own.flatten().is_some_and(|own| request.is_satisfied_by(&own, &hashes)) {
            // Peers that are about as fast need not hash again in the next round.
            deadline = deadline.min(Instant::now() + began.elapsed().max(STRAGGLER_GRACE));
        }
    }
    request.results(own.flatten(), hashes).with_caught_up(caught_up).with_unreachable(unreachable)
}

/// Requests a peer's hash. The caller enforces the timeout.
async fn ask(local: &Local, peer: &membership::Member, request: &HashRequest) -> Response {
    let mut read = Read::Skipped;
    // Make the peer catch up. Since etcd 3.5, this is the only route of the peer port that makes a linearizable read.
    for url in peer.peer_urls.iter().filter(|_| request.is_thorough) {
        read = match local.client().downgrade_is_enabled(url).await {
            Ok(_) => Read::Made,
            Err(rafthttp::Error::Status(400..500)) => Read::Skipped,
            Err(_) => Read::Failed,
        };
        if read != Read::Failed {
            break;
        }
    }
    let hash_at = async |revision| {
        local
            .client()
            .hash_of_size(peer.id, &peer.peer_urls, local.member().cluster, revision, u64::MAX)
            .await
    };
    let hash = match hash_at(request.revision).await {
        Err(_) if read == Read::Made && request.revision != 0 => hash_at(0).await,
        hash => hash,
    };
    match hash
        .inspect_err(|error| tracing::debug!("remote-peer-id" = %peer.id, %error, "failed to fetch a hash"))
    {
        Ok(hash) => Response::Hash(hash, read),
        Err(rafthttp::Error::Refused(_) | rafthttp::Error::Answer(_)) => Response::Rejected,
        Err(_) => Response::Unreachable,
    }
}
