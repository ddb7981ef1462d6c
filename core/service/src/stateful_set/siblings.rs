//! What a member learns from the other pods that its member list does not tell.

use super::{Kubernetes, Pod};
use crate::join::Peers;
use crate::wait::{all, timeout};
use crate::{Host, read};
use membership::stateful_set::Spec;

impl<H: Host, P: Peers, K: Kubernetes> Pod<'_, H, P, K> {
    /// A member learns of its removal from the peers that it dials. One that was down meanwhile may know none that still run,
    /// or as a new learner none at all, so it asks the other pods.
    pub(super) async fn has_missed_own_removal(&self, spec: Spec) -> bool {
        if self.host.leader().is_some() && self.own().is_some_and(|own| !own.is_learner) {
            return false;
        }
        let settings = self.host.settings();
        let confirms = async |ordinal| {
            let url = self.pods.url(ordinal);
            let omits_own = self.peers.members(&url).await.is_some_and(|(cluster, members)| {
                cluster == settings.cluster && members.iter().all(|member| member.id != settings.id)
            });
            // That proves nothing yet: the pod may run on a copy from before this member was added.
            omits_own && self.peers.has_removed(&url, settings.cluster, settings.id).await
        };
        let checks =
            self.pods.others(spec).map(|it| timeout(self.host, settings.request_timeout, confirms(it)));
        all(checks).await.contains(&Some(true))
    }

    /// The pods that serve another cluster than this member's, or a later state of it. `None` if this member cannot tell.
    pub(super) async fn rivals(&self, spec: Spec) -> Option<Vec<u32>> {
        let settings = self.host.settings();
        let is_rival = async |ordinal| {
            let url = self.pods.url(ordinal);
            let response = timeout(self.host, settings.request_timeout, self.peers.members(&url)).await;
            let Some((cluster, members)) = response.flatten() else { return Some(false) };
            // Any etcd may have the address of a pod that has died.
            if !self.pods.is_listed(ordinal, &members) {
                return Some(false);
            }
            let is_foreign = |view: &node::View| {
                cluster != settings.cluster || self.pods.is_stranger(ordinal, &members, &view.state.cluster)
            };
            if !is_foreign(&*self.host.published()?) {
                return Some(false);
            }
            // This member may only lag behind that pod's addition. And a pod without a quorum misleads no client.
            let is_still_foreign = is_foreign(&*read::linearizable_view(self.host).await.ok()?);
            let read = timeout(self.host, settings.request_timeout, self.peers.downgrade_is_enabled(&url));
            Some(is_still_foreign && read.await.flatten().is_some())
        };
        let findings =
            all(self.pods.others(spec).map(&is_rival)).await.into_iter().collect::<Option<Vec<_>>>()?;
        Some(
            self.pods
                .others(spec)
                .zip(findings)
                .filter(|(_, is_rival)| *is_rival)
                .map(|(it, _)| it)
                .collect(),
        )
    }
}
