//! A new pod is ready only once the other pods can reach it.
//!
//! Raft works if either of two members can dial the other, so a pod serves although DNS still has its old address. But two such
//! pods have no connection, and a rollout that went on would cost the quorum. The same holds in the other direction: with peer TLS,
//! the others reject a new address until DNS has a name for it.

use super::{Kubernetes, Pod, RETRY_INTERVAL, Report};
use crate::join::Peers;
use crate::wait::{all, timeout};
use crate::{Host, read};
use membership::Member;
use std::time::Duration;

/// Longer than two DNS caches in a row keep a record. A minority that is still missing then is probably at fault itself, and must
/// not keep the healthy pods out of the client Service.
const MINORITY_TIMEOUT: Duration = Duration::from_secs(65);

impl<H: Host, P: Peers, K: Kubernetes> Pod<'_, H, P, K> {
    /// Completes once each voting pod that is up has streams to and from this process.
    pub async fn await_callers(&self) {
        let began = self.host.now();
        loop {
            match self.awaited_callers().await {
                Some(awaited) if awaited.is_empty() => return,
                Some(_) if self.host.since(began) >= MINORITY_TIMEOUT && self.is_linked_with_quorum() => {
                    return;
                }
                Some(awaited) => self.kubernetes.report(Report::NotReached(awaited)),
                None => {}
            }
            self.host.sleep(RETRY_INTERVAL).await;
        }
    }

    fn is_linked_with_quorum(&self) -> bool {
        let is_linked = |id| {
            let link = self.host.link(id);
            id == self.host.settings().id || link.is_dialled && link.is_calling
        };
        self.host.published().is_some_and(|view| view.state.cluster.voter_set().is_quorum(is_linked))
    }

    /// The pods that are up, and lack a stream to or from this one. `None` unless this is a voter with a current member list.
    async fn awaited_callers(&self) -> Option<Vec<u32>> {
        let own = self.own().filter(|own| !own.is_learner)?;
        if self.members().len() > 1 {
            read::linearizable_view(self.host).await.ok()?;
        }
        let members = self.members();
        let awaited = async |voter: &Member| {
            let ordinal = self.pods.ordinal_at(&voter.peer_urls)?;
            self.is_awaited(voter, ordinal).await.then_some(ordinal)
        };
        let voters = members.iter().filter(|member| !member.is_learner && member.id != own.id);
        Some(all(voters.map(&awaited)).await.into_iter().flatten().collect())
    }

    async fn is_awaited(&self, voter: &Member, ordinal: u32) -> bool {
        let (settings, url) = (self.host.settings(), self.pods.url(ordinal));
        let link = self.host.link(voter.id);
        if link.is_dialled || link.is_calling {
            return link.is_dialled != link.is_calling;
        }
        // It may be up although no stream is yet.
        let response = timeout(self.host, settings.request_timeout, self.peers.members(&url)).await;
        response.flatten().is_some_and(|(cluster, _)| cluster == settings.cluster)
            || self.host.link(voter.id) != link
    }
}
