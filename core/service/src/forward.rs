//! Routes requests that only the leader can serve to the current leader, which may be this member.

use crate::api::error;
use crate::wait::{timeout, unless};
use crate::{Host, Result};
use std::time::Duration;
use types::MemberId;

/// The pause between two attempts at the same leader, as in etcd.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Where an attempt goes.
pub(crate) enum Leader {
    /// This member leads.
    Local,
    /// A peer URL of the leader.
    At(String),
}

/// Repeats `attempt` until it returns a result, within the request timeout. An attempt in flight is abandoned when
/// another leader is known: a paused process or a dead host never fails it.
pub(crate) async fn to_leader<T>(
    host: &impl Host,
    mut attempt: impl AsyncFnMut(Leader) -> Option<Result<T>>,
) -> Result<T> {
    let attempts = async {
        loop {
            let leader = host.leader();
            let round = async {
                for target in targets(host, leader) {
                    if let Some(result) = attempt(target).await {
                        return Some(result);
                    }
                }
                host.sleep(RETRY_PAUSE).await;
                None
            };
            if let Some(Some(result)) = unless(Box::pin(round), host.leader_change(leader)).await {
                return result;
            }
        }
    };
    let began = host.now();
    match timeout(host, host.settings().request_timeout, attempts).await {
        Some(result) => result,
        None if crate::interceptor::is_leaderless_since(host, began) => Err(error::NO_LEADER.into()),
        None => Err(error::TIMEOUT.into()),
    }
}

fn targets(host: &impl Host, leader: Option<MemberId>) -> Vec<Leader> {
    if leader == Some(host.settings().id) {
        return vec![Leader::Local];
    }
    let urls = || Some(host.published()?.state.cluster.member(leader?)?.peer_urls.clone());
    urls().into_iter().flatten().map(Leader::At).collect()
}
