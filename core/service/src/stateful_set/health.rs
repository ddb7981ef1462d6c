//! Which members a change of the membership may count on.

use super::{Kubernetes, Pod};
use crate::api::Command;
use crate::join::Peers;
use crate::wait::{all, timeout};
use crate::{Host, propose};
use membership::Member;
use membership::stateful_set::Spec;
use proto::etcdserverpb::AlarmRequest;
use std::time::Duration;
use types::MemberId;

const ACKNOWLEDGEMENT_POLL_INTERVAL: Duration = Duration::from_millis(10);

impl<H: Host, P: Peers, K: Kubernetes> Pod<'_, H, P, K> {
    /// This member, and those of `members` that have shown that they follow the leader.
    pub(super) async fn healthy(&self, members: &[Member]) -> Vec<MemberId> {
        let settings = self.host.settings();
        let others: Vec<_> = members.iter().filter(|member| member.id != settings.id).collect();
        let urls = others.iter().flat_map(|member| member.peer_urls.iter().map(|url| (member.id, url)));
        let checks =
            urls.map(|(id, url)| timeout(self.host, settings.request_timeout, self.serves_read(id, url)));
        let mut healthy: Vec<_> = all(checks).await.into_iter().flatten().flatten().collect();
        // A stale DNS record or a stopping sidecar prevents new connections, while the Raft streams go on.
        let rest = others.iter().map(|member| member.id).filter(|id| !healthy.contains(id));
        let followers = self.acknowledging(rest.collect()).await;
        healthy.extend(followers.into_iter().chain([settings.id]));
        healthy
    }

    /// Whether this member, which finds too few `healthy` ones for a removal, should ask for the leadership. Only a leader can
    /// see that a pod behind a closed sidecar is healthy, and the current one may never remove anybody.
    pub(super) fn must_lead(&self, spec: Spec, members: &[Member], healthy: &[MemberId]) -> bool {
        let own = self.host.settings().id;
        let stays =
            !self.is_stopping.get() && !self.is_surplus() && self.own().is_some_and(|own| !own.is_learner);
        let leader = members.iter().find(|member| Some(member.id) == self.host.leader());
        let leader_may_not_act = leader.is_some_and(|leader| match self.pods.ordinal_at(&leader.peer_urls) {
            // It does not read this StatefulSet.
            None => leader.id != own,
            // Behind a closed sidecar it cannot. Leadership only moves to earlier pods, or two that cannot dial each other
            // would take turns.
            Some(ordinal) => !healthy.contains(&leader.id) && ordinal > self.pods.own(),
        });
        if !stays || !leader_may_not_act {
            return false;
        }
        // If the others are really down, a new leader changes nothing.
        let has_stream = |id: &MemberId| {
            let link = self.host.link(*id);
            link.is_dialled || link.is_calling
        };
        let connected: Vec<_> =
            members.iter().map(|member| member.id).filter(has_stream).chain([own]).collect();
        self.pods.next(spec, members, &connected, Some(own)).is_ok()
    }

    /// Returns `id` if that member serves a linearizable read at `url`. Go etcd responds to both requests too, but in place of any
    /// member, so only a Raft stream shows whose address this is.
    async fn serves_read(&self, id: MemberId, url: &str) -> Option<MemberId> {
        if !self.host.link(id).is_dialled {
            return None;
        }
        self.peers.members(url).await.filter(|(cluster, _)| *cluster == self.host.settings().cluster)?;
        self.peers.downgrade_is_enabled(url).await.map(|_| id)
    }

    /// Those of `ids` that acknowledge a new entry. Only the leader can tell.
    async fn acknowledging(&self, mut ids: Vec<MemberId>) -> Vec<MemberId> {
        let settings = self.host.settings();
        let Some(view) = self.host.published().filter(|view| view.leader == Some(settings.id)) else {
            return Vec::new();
        };
        let (term, commit) = (view.term, view.commit);
        drop(view);
        ids.retain(|id| self.host.link(*id).acknowledged.0 == term);
        // Listing the alarms takes an entry, and changes nothing.
        if ids.is_empty()
            || propose::internal(self.host, Command::Alarm, &AlarmRequest::default()).await.is_err()
        {
            return Vec::new();
        }
        let has_acknowledged = |id: &MemberId| self.host.link(*id).acknowledged > (term, commit);
        let began = self.host.now();
        while !ids.iter().all(has_acknowledged) && self.host.since(began) < settings.election_timeout {
            self.host.sleep(ACKNOWLEDGEMENT_POLL_INTERVAL).await;
        }
        ids.retain(has_acknowledged);
        ids
    }
}
