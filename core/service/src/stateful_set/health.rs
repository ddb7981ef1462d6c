//! Which members a change of the membership may count on.

use super::{Kubernetes, Pod};
use crate::join::Peers;
use crate::wait::{all, timeout};
use crate::{Host, propose};
use api::Command;
use membership::Member;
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
