//! HTTP requests between the peer ports, over the same bad network as Raft's messages.

use super::host::SimHost;
use membership::Member;
use service::join::Peers;
use service::peer::PeerError;
use service::{Clock, Host, read};
use std::rc::Rc;
use std::time::Duration;
use types::{ClusterId, MemberId, Version};

/// Where a peer URL leads instead. As in Go etcd, whoever is there responds.
#[derive(Clone, Copy)]
pub enum Detour {
    Nowhere,
    Member(MemberId),
    /// A healthy cluster with these members.
    OtherCluster(fn() -> Vec<Member>),
}

impl SimHost {
    fn detour(&self, url: &str) -> Option<Detour> {
        self.world.detours.borrow().get(&(self.settings().id, url.to_owned())).copied()
    }

    /// Runs `handler` in the process at `url`. A partition or a paused peer gives no error, only silence.
    pub async fn ask_peer<T>(
        &self,
        url: &str,
        handler: impl AsyncFnOnce(&Self) -> T,
    ) -> Result<T, PeerError> {
        let peer = self.peer_at(url).ok_or(PeerError::NotSent)?;
        let (from, to) = (self.settings().id, peer.settings().id);
        self.travel(from, to).await?;
        let response = peer.run(Box::pin(handler(&peer))).await.ok_or(PeerError::Broken)?;
        self.travel(to, from).await?;
        Ok(response)
    }

    fn peer_at(&self, url: &str) -> Option<Rc<Self>> {
        let listed = || {
            let is_at_url = |member: &&Member| member.peer_urls.iter().any(|own| own == url);
            Some(self.published()?.state.cluster.members().find(is_at_url)?.id)
        };
        let id = match self.detour(url) {
            Some(Detour::Member(id)) => id,
            Some(_) => return None,
            None => self.world.addresses.borrow().get(url).copied().or_else(listed)?,
        };
        self.world.hosts.borrow().values().find(|host| host.settings().id == id).cloned()
    }

    async fn travel(&self, from: MemberId, to: MemberId) -> Result<(), PeerError> {
        let world = &self.world;
        while world.links.borrow().cut.contains(&(from, to)) {
            self.sleep(Duration::from_millis(200)).await;
        }
        let delay = world.links.borrow().delay.draw(&mut world.rng.borrow_mut());
        self.sleep(Duration::from_nanos(delay)).await;
        if world.below(1000) < world.links.borrow().lost { Err(PeerError::Broken) } else { Ok(()) }
    }
}

/// For a new member on the same side of any partition.
impl Peers for SimHost {
    async fn members(&self, url: &str) -> Option<(ClusterId, Vec<Member>)> {
        self.health_checks.update(|count| count + 1);
        if let Some(Detour::OtherCluster(members)) = self.detour(url) {
            return Some((ClusterId(!self.settings().cluster.0), members()));
        }
        let view = self.ask_peer(url, async |peer| peer.published()).await.ok()??;
        Some((self.settings().cluster, view.state.cluster.members().cloned().collect()))
    }

    async fn downgrade_is_enabled(&self, url: &str) -> Option<bool> {
        if let Some(Detour::OtherCluster(_)) = self.detour(url) {
            return Some(false);
        }
        let view = self.ask_peer(url, async |peer| read::linearizable_view(peer).await).await.ok()?.ok()?;
        Some(view.state.cluster.downgrade_is_enabled())
    }

    async fn has_removed(&self, url: &str, _: ClusterId, id: MemberId) -> bool {
        let view = self.ask_peer(url, async |peer| peer.published()).await;
        view.ok().flatten().is_some_and(|view| view.state.cluster.is_removed(id))
    }

    async fn waits_to_join(&self, url: &str) -> bool {
        self.detour(url).is_none()
            && self.world.waiting.borrow().get(url).is_some_and(|until| self.world.now() <= *until)
    }

    async fn cluster_version(&self, peer: &Member) -> Option<Version> {
        self.ask_peer(&peer.peer_urls[0], async |peer| peer.published()).await.ok()??.state.cluster.version()
    }

    async fn resolve(&self, url: &str) -> Result<String, String> {
        Ok(url.to_owned())
    }
}
