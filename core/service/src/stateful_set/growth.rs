//! The leader's help for a new pod that cannot join through the Cluster API.
//!
//! A rollout that scales up and changes client TLS or the credentials updates the old pods only once the new ones are ready. The
//! new ones may be unable to call the old ones until then. The peer port still works, and the StatefulSet says who may join.

use super::{Kubernetes, Pod, Report};
use crate::join::Peers;
use crate::wait::{all, timeout};
use crate::{Host, propose};
use membership::{Change, Member};
use node::Joining;
use types::MemberId;

impl<H: Host, P: Peers, K: Kubernetes> Pod<'_, H, P, K> {
    /// Promotes a learner that has caught up, or else adds a waiting pod as a learner. A pod that can use the Cluster
    /// API usually does this sooner itself.
    pub(super) async fn grow(&self) {
        let (Some(spec), members) = (self.spec.get(), self.members()) else { return };
        // Only a sole member can correct its peer URL, so that comes first.
        if !self.own().is_some_and(|own| self.pods.has_url_of(&own)) {
            return;
        }
        let is_wanted =
            |member: &Member| self.pods.ordinal_at(&member.peer_urls).is_some_and(|it| spec.has(it));
        let has_started = |member: &&Member| member.is_learner && member.is_started() && is_wanted(member);
        let learners: Vec<_> = members.iter().filter(has_started).cloned().collect();
        let healthy = self.healthy(&learners).await;
        if let Some(learner) = learners.iter().find(|learner| healthy.contains(&learner.id)) {
            return self.change(Change::Promote(learner.id), Report::Promoted(learner.id)).await;
        }
        let Some(ordinal) = self.first_waiting(self.pods.missing(spec, &members)).await else {
            return;
        };
        let peer_urls = vec![self.pods.url(ordinal)];
        let id = membership::member_id(&peer_urls, "", Some(self.host.unix_time()));
        let learner = Member { id, peer_urls, is_learner: true, ..Member::default() };
        self.change(Change::Add(learner), Report::Added(ordinal)).await;
    }

    async fn first_waiting(&self, ordinals: Vec<u32>) -> Option<u32> {
        let ask =
            async |ordinal: u32| self.peers.waits_to_join(&self.pods.url(ordinal)).await.then_some(ordinal);
        let limit = self.host.settings().request_timeout;
        let responses =
            all(ordinals.into_iter().map(|ordinal| timeout(self.host, limit, ask(ordinal)))).await;
        responses.into_iter().flatten().flatten().next()
    }

    /// A rejection needs no report: the pod says why it waits, and the next round tries again.
    async fn change(&self, change: Change, report: Report) {
        let limit = self.host.settings().request_timeout;
        if crate::standby::reject(self.host).is_ok()
            && timeout(self.host, limit, propose::change(self.host, change)).await == Some(Ok(()))
        {
            self.kubernetes.report(report);
        }
    }
}

/// The learner at `own_urls` that has never started and is not the `fenced` one, with all members. `known` are those that the
/// peers have listed.
pub async fn find_learner(
    peers: &impl Peers,
    own_urls: &[String],
    fenced: Option<MemberId>,
    known: &[Member],
) -> Option<(Joining, Vec<Member>)> {
    let is_own = |member: &&Member| {
        member.is_learner && !member.is_started() && member.peer_urls == own_urls && Some(member.id) != fenced
    };
    known.iter().find(is_own)?;
    let mut urls: Vec<_> =
        known.iter().filter(|it| !it.is_learner).flat_map(|voter| &voter.peer_urls).collect();
    urls.sort_unstable();
    urls.dedup();
    for url in urls {
        // The peer serves this with a linearizable read, so its member list is then current. A lagging peer could list
        // a learner that has since been promoted and has voted.
        if peers.downgrade_is_enabled(url).await.is_some()
            && let Some((cluster, members)) = peers.members(url).await
            && membership::address::owner(url, &members).is_some()
        {
            let member = members.iter().find(is_own)?.id;
            return Some((Joining { cluster, member }, members));
        }
    }
    None
}
