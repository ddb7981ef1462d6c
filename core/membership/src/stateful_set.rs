//! A cluster whose members are the pods of a Kubernetes StatefulSet (decision 30).
//!
//! Pods that are new join by themselves ([`crate::replace`]). This module decides which members have to leave, and whom a pod
//! without data has to ask before it founds a cluster.

mod spec;
#[cfg(test)]
mod tests;

pub use spec::Spec;

use crate::address::Claim;
use crate::bootstrap::{Status, Waiting};
use crate::prune::{NoQuorum, Step};
use crate::shrink::{self, Candidate};
use crate::{Cluster, Member};
use std::ops::Range;
use types::{MemberId, Voters};

/// Ordinals that are looked up in DNS. A larger cluster has some of its members among them.
const SEARCHED: Range<u32> = 0..9;
/// More pods than this are not asked, whatever the StatefulSet says.
const SIBLINGS_MAX: usize = 100;

/// The names and peer URLs of a StatefulSet's pods, as one of them derives them from its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pods {
    set: String,
    own: u32,
    own_urls: Vec<String>,
    /// What follows a pod's name in its host name.
    domain: String,
    /// What precedes and follows a pod's host name in its peer URL.
    around_host: (String, String),
}

/// The flags of a member are not those of a pod of its StatefulSet.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotAPod {
    /// Its name.
    #[error("--stateful-set={0} needs the pod's name as --name, such as {0}-0")]
    Name(String),
    /// Its peer URLs.
    #[error(
        "--stateful-set needs the pod's host name in --initial-advertise-peer-urls, such as \
         http://{0}.SERVICE.NAMESPACE.svc.cluster.local:2380"
    )]
    Url(String),
}

/// A pod that one without data asks for the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sibling {
    /// Its name.
    pub name: String,
    /// Its peer URLs.
    pub urls: Vec<String>,
    /// Its silence keeps a cluster from being founded. Otherwise it is being deleted.
    pub is_required: bool,
}

impl Sibling {
    /// Whether its `status` has a say. A pod that is being deleted has one only if it knows of a cluster.
    pub fn counts(&self, status: &Status) -> bool {
        self.is_required || matches!(status, Status::Running(_) | Status::Waiting(Waiting::ToRejoin))
    }
}

impl Pods {
    /// The pods of the StatefulSet `set`, for the member with this `name` and these `peer_urls`.
    ///
    /// # Errors
    /// [`NotAPod`].
    pub fn new(set: &str, name: &str, peer_urls: &[String]) -> Result<Self, NotAPod> {
        let own = ordinal_in(set, name).ok_or_else(|| NotAPod::Name(set.to_owned()))?;
        for url in peer_urls {
            if let Some((scheme, host, port)) = split(url)
                && let Some(domain) = host.strip_prefix(name).filter(|domain| domain.starts_with('.'))
            {
                return Ok(Self {
                    set: set.to_owned(),
                    own,
                    own_urls: peer_urls.to_vec(),
                    domain: domain.to_owned(),
                    around_host: (format!("{scheme}://"), format!(":{port}")),
                });
            }
        }
        Err(NotAPod::Url(name.to_owned()))
    }

    /// The StatefulSet's name.
    pub fn set(&self) -> &str {
        &self.set
    }

    /// The ordinal of this pod.
    pub fn own(&self) -> u32 {
        self.own
    }

    /// The peer URLs of this pod.
    pub fn own_urls(&self) -> &[String] {
        &self.own_urls
    }

    /// The host name of a pod.
    pub fn host(&self, ordinal: u32) -> String {
        format!("{}-{ordinal}{}", self.set, self.domain)
    }

    /// The peer URL of a pod.
    pub fn url(&self, ordinal: u32) -> String {
        format!("{}{}{}", self.around_host.0, self.host(ordinal), self.around_host.1)
    }

    /// The ordinals of the StatefulSet's other pods.
    pub fn others(&self, spec: Spec) -> impl Iterator<Item = u32> {
        spec.ordinals().take(SIBLINGS_MAX).filter(|ordinal| *ordinal != self.own)
    }

    /// Whether the pod that has `listed` these members is one that the `known` cluster has never had.
    pub fn is_stranger(&self, ordinal: u32, listed: &[Member], known: &Cluster) -> bool {
        let mut at_pod = listed.iter().filter(|member| self.ordinal_at(&member.peer_urls) == Some(ordinal));
        at_pod.any(|member| known.member(member.id).is_none() && !known.is_removed(member.id))
    }

    /// Whether one of these `members` is the pod with this ordinal.
    pub fn is_listed(&self, ordinal: u32, members: &[Member]) -> bool {
        members.iter().any(|member| self.ordinal_at(&member.peer_urls) == Some(ordinal))
    }

    /// Whether the `status` that was received at a pod's `urls` is that of an unrelated cluster, which has an old IP address of the pod.
    pub fn is_unrelated(&self, urls: &[String], status: &Status) -> bool {
        let is_pod = |member: &Member| self.ordinal_at(&member.peer_urls).is_some();
        self.ordinal_at(urls).is_some()
            && matches!(status, Status::Running(members) if !members.is_empty() && !members.iter().any(is_pod))
    }

    /// How far this pod, which runs in `namespace`, may assume that its host name is its own.
    pub fn claim(&self, namespace: Option<&str>) -> Claim {
        match (&self.domain.split('.').collect::<Vec<_>>()[..], namespace) {
            // DNS completes it with the pod's namespace.
            (["", _service], _) => Claim::Presumed,
            (["", _, named] | ["", _, named, "svc", ..], Some(own)) if *named == own => Claim::Presumed,
            (["", _, _, "svc", ..], Some(_)) => Claim::Foreign,
            _ => Claim::Doubted,
        }
    }

    /// Whether these peer URLs have the host name of another pod, of this StatefulSet or in another namespace.
    pub fn is_other_pod(&self, peer_urls: &[String]) -> bool {
        let is_elsewhere = |url: &String| {
            let labels: Vec<_> = split(url).into_iter().flat_map(|(_, host, _)| host.split('.')).collect();
            !self.own_urls.contains(url)
                && matches!(labels[..], [_, _, namespace, "svc", ..] if self.claim(Some(namespace)) == Claim::Foreign)
        };
        self.ordinal_at(peer_urls)
            .map_or_else(|| peer_urls.iter().any(is_elsewhere), |ordinal| ordinal != self.own)
    }

    /// Whether a pod can have this name.
    pub fn has_name(&self, name: &str) -> bool {
        ordinal_in(&self.set, name).is_some()
    }

    /// The pod that these peer URLs lead to. A member's name would not do: a namesake may run in another namespace.
    pub fn ordinal_at(&self, peer_urls: &[String]) -> Option<u32> {
        let ordinal = |url: &String| ordinal_in(&self.set, split(url)?.1.strip_suffix(&self.domain)?);
        peer_urls.iter().find_map(ordinal)
    }

    /// Whether `member` is recorded at the very peer URL of one of the pods.
    pub fn has_url_of(&self, member: &Member) -> bool {
        self.ordinal_at(&member.peer_urls)
            .is_some_and(|ordinal| member.peer_urls.contains(&self.url(ordinal)))
    }

    /// Whether `member` is a pod that the StatefulSet no longer has. A set without pods is only stopped.
    pub fn is_surplus(&self, spec: Spec, member: &Member) -> bool {
        !spec.is_stopped() && self.ordinal_at(&member.peer_urls).is_some_and(|ordinal| !spec.has(ordinal))
    }

    /// The next step toward a cluster without surplus members. The `healthy` ones have shown that they follow the leader.
    ///
    /// # Errors
    /// [`NoQuorum`], which may pass.
    pub fn next(
        &self,
        spec: Spec,
        members: &[Member],
        healthy: &[MemberId],
        leader: Option<MemberId>,
    ) -> Result<Step, NoQuorum> {
        let candidate = |member: &Member| Candidate {
            id: member.id,
            is_learner: member.is_learner,
            is_surplus: self.is_surplus(spec, member),
            is_healthy: healthy.contains(&member.id),
        };
        let mut members: Vec<_> = members.iter().map(candidate).collect();
        let step = shrink::next(&members, leader)?;
        if let Step::Remove(id) = step {
            // A member that is only slow looks like one that is down, and the quorum may rest on it.
            members.retain(|member| member.id != id);
            shrink::check_quorum(&members)?;
        }
        Ok(step)
    }

    /// The pods of the StatefulSet that are no members, neither at their host name nor elsewhere under their name.
    pub fn missing(&self, spec: Spec, members: &[Member]) -> Vec<u32> {
        let is_member = |ordinal| {
            let is_it = |it: &Member| {
                [self.ordinal_at(&it.peer_urls), ordinal_in(&self.set, &it.name)].contains(&Some(ordinal))
            };
            members.iter().any(is_it)
        };
        spec.ordinals().take(SIBLINGS_MAX).filter(|ordinal| !is_member(*ordinal)).collect()
    }

    /// The replicas that a quorum of `members` needs, if the StatefulSet has fewer. The pods that it has may lack
    /// acknowledged writes, so they must not go on by themselves.
    pub fn replicas_for_quorum(&self, spec: Spec, members: &[Member]) -> Option<u32> {
        let voters = members.iter().filter(|member| !member.is_learner);
        let needed_by = |voter: &Member| match self.ordinal_at(&voter.peer_urls) {
            Some(ordinal) => spec.replicas_to_have(ordinal),
            None => Some(0),
        };
        let quorum = voters.clone().map(|voter| voter.id).collect::<Voters>().quorum();
        let mut replicas: Vec<_> = voters.filter_map(needed_by).collect();
        replicas.sort_unstable();
        replicas.get(quorum - 1).copied().filter(|needed| !spec.is_stopped() && *needed > spec.replicas())
    }

    /// The ordinals whose host names [`Pods::siblings`] needs looked up.
    pub fn searched(&self) -> impl Iterator<Item = u32> {
        SEARCHED.filter(|ordinal| *ordinal != self.own)
    }

    /// Whom to ask for the cluster. `listed` are the other members of `--initial-cluster`, and `absent` the
    /// [searched](Pods::searched) ordinals that DNS has denied.
    ///
    /// A listed pod may have data on its volume, whatever the replicas are now. Only the StatefulSet knows of an unlisted pod
    /// that has no address yet. If that cannot be read, every pod counts that is not known to be absent, and so does the first,
    /// which is the one that founds a cluster.
    pub fn siblings(
        &self,
        spec: Option<Spec>,
        listed: &[(String, Vec<String>)],
        absent: &[u32],
    ) -> Vec<Sibling> {
        let listed_pods: Vec<_> = listed.iter().filter_map(|(_, urls)| self.ordinal_at(urls)).collect();
        let mut ordinals: Vec<_> = self.searched().filter(|ordinal| !absent.contains(ordinal)).collect();
        let spec = spec.filter(|spec| !spec.is_stopped());
        match spec {
            Some(spec) => ordinals.extend(spec.ordinals().take(SIBLINGS_MAX)),
            None => ordinals.push(0),
        }
        ordinals.extend(&listed_pods);
        ordinals.sort_unstable();
        ordinals.dedup();
        let pods = ordinals.into_iter().filter(|ordinal| *ordinal != self.own).map(|ordinal| Sibling {
            name: format!("{}-{ordinal}", self.set),
            urls: vec![self.url(ordinal)],
            is_required: listed_pods.contains(&ordinal) || spec.is_none_or(|spec| spec.has(ordinal)),
        });
        let outsiders = listed.iter().filter(|(_, urls)| self.ordinal_at(urls).is_none());
        let outsiders = outsiders.map(|(name, urls)| Sibling {
            name: name.clone(),
            urls: urls.clone(),
            is_required: true,
        });
        pods.chain(outsiders).collect()
    }
}

/// The ordinal in the name of a pod of `set`, as Kubernetes writes it.
fn ordinal_in(set: &str, name: &str) -> Option<u32> {
    let digits = name.strip_prefix(set)?.strip_prefix('-')?;
    digits.parse().ok().filter(|ordinal: &u32| ordinal.to_string() == digits)
}

/// Scheme, host and port.
fn split(url: &str) -> Option<(&str, &str, &str)> {
    let (scheme, address) = url.split_once("://")?;
    let (host, port) = address.rsplit_once(':')?;
    Some((scheme, host, port))
}
