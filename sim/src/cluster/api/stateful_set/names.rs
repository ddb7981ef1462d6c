//! The pods' network. Each new pod has a new address, while DNS caches keep the old one, which another pod may have by now.

use super::{Release, name_of, urls_of};
use crate::cluster::SECOND_NS;
use crate::cluster::api::peers::Detour;
use membership::Member;
use std::collections::BTreeMap;
use stdx::prng::Prng;
use types::MemberId;

/// A common setting of CoreDNS.
const TTL_NS: u64 = 30 * SECOND_NS;

/// Who has an old address.
#[derive(Clone, Copy)]
pub enum Heir {
    Nobody,
    Sibling(u32),
    /// A pod of another release.
    Stranger,
}

impl Heir {
    pub fn draw(rng: &mut Prng, ordinal: u32, replicas: u32) -> Self {
        match (rng.below(3), rng.below(replicas.max(1).into()) as u32) {
            (0, _) => Self::Stranger,
            (1, sibling) if sibling != ordinal => Self::Sibling(sibling),
            _ => Self::Nobody,
        }
    }
}

/// The members of a release with the same name in another namespace.
pub fn strangers() -> Vec<Member> {
    let member = |ordinal: u32| {
        let (name, id) = (name_of(ordinal), MemberId(1 + u64::from(ordinal)));
        let urls = vec![format!("http://{name}.etcd.unrelated.svc:2380")];
        Member { id, name, client_urls: urls.clone(), peer_urls: urls, ..Member::default() }
    };
    (0..3).map(member).collect()
}

/// The DNS caches, one for each ordinal.
pub struct Caches {
    /// `None` if DNS is always current.
    rng: Option<Prng>,
    /// By the pod that asks and the pod that it means, with the time of expiry.
    stale: BTreeMap<(u32, u32), (Heir, u64)>,
}

impl Caches {
    pub fn new(seed: u64) -> Self {
        Self { rng: (!seed.is_multiple_of(3)).then(|| Prng::new(seed ^ 0xd5)), stale: BTreeMap::new() }
    }

    #[cfg(test)]
    pub fn break_lookup(&mut self, from: u32, to: u32) {
        self.rng = None;
        self.stale.insert((from, to), (Heir::Nobody, u64::MAX));
    }

    pub fn are_current(&self) -> bool {
        self.stale.is_empty()
    }
}

impl Release {
    /// A pod has been created.
    pub fn assign_address(&mut self, ordinal: u32) {
        let Some(rng) = self.caches.rng.as_mut().filter(|_| self.led_at > 0) else { return };
        let heir = Heir::draw(rng, ordinal, self.shared.replicas.get());
        let shared_ns = rng.chance(1, 2).then(|| rng.below(TTL_NS));
        // With peer TLS, the others may instead reject the new pod, until they find a name for its address.
        let is_rejected = matches!(heir, Heir::Nobody) && rng.chance(1, 2);
        for slot in &self.slots {
            let until = self.cluster.now + shared_ns.unwrap_or_else(|| rng.below(TTL_NS));
            let pair = if is_rejected { (ordinal, slot.ordinal) } else { (slot.ordinal, ordinal) };
            self.caches.stale.insert(pair, (heir, until));
        }
        let what = match heir {
            Heir::Nobody if is_rejected => "stale reverse records",
            Heir::Nobody => "stale DNS records",
            Heir::Sibling(_) => "addresses reused by a sibling",
            Heir::Stranger => "addresses reused by another release",
        };
        self.note(what, ordinal);
    }

    /// Derives where each process's requests lead, and which Raft streams it has.
    pub fn route(&mut self) {
        self.caches.stale.retain(|_, (_, until)| self.cluster.now < *until);
        let running = self.slots.iter().filter_map(|slot| Some((slot.ordinal, slot.running()?)));
        let pods: BTreeMap<_, _> =
            running.map(|(ordinal, it)| (ordinal, (self.cluster.nodes[it.place].id, it))).collect();
        let is_closed =
            |ordinal| pods.get(&ordinal).is_some_and(|(_, it)| it.process.is_behind_closed_sidecar());
        let mut detours = self.shared.world.detours.borrow_mut();
        detours.clear();
        for (from, (id, _)) in &pods {
            for to in self.slots.iter().map(|slot| slot.ordinal) {
                let detour = match self.caches.stale.get(&(*from, to)) {
                    _ if is_closed(*from) || is_closed(to) => Detour::Nowhere,
                    Some((Heir::Nobody, _)) => Detour::Nowhere,
                    Some((Heir::Sibling(other), _)) => {
                        pods.get(other).map_or(Detour::Nowhere, |it| Detour::Member(it.0))
                    }
                    Some((Heir::Stranger, _)) => Detour::OtherCluster(strangers),
                    None => continue,
                };
                detours.insert((*id, urls_of(to).remove(0)), detour);
            }
        }
        let resolves = |from: &u32, to: &u32| !self.caches.stale.contains_key(&(*from, *to));
        self.cluster.unresolved.clear();
        for (from, (own, running)) in &pods {
            let host = self.cluster.host(running.place);
            host.iter().for_each(|host| {
                host.links
                    .borrow_mut()
                    .values_mut()
                    .for_each(|it| (it.is_dialled, it.is_calling) = (false, false))
            });
            for (to, (peer, _)) in pods.iter().filter(|(to, _)| *to != from) {
                // One direction carries Raft's messages both ways.
                if !resolves(from, to) && !resolves(to, from) {
                    self.cluster.unresolved.push((*own, *peer));
                } else if let (Some(host), Some(_)) = (&host, self.cluster.connected_place(*own, *peer)) {
                    let mut links = host.links.borrow_mut();
                    let link = links.entry(*peer).or_default();
                    link.is_dialled = resolves(from, to);
                    link.is_calling = resolves(to, from);
                }
            }
        }
    }
}
