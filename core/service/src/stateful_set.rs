//! `--stateful-set`: the members keep the membership equal to the pods of their StatefulSet (decision 30).
//!
//! The leader removes members whose pods are gone. That alone would come too late for a scale-down that takes the quorum with
//! it, so a member that is told to stop first takes part in the shrinking. Any number of members may act at once: each step is
//! decided again from the member list, by [`Pods::next`].

mod growth;
mod siblings;

pub use growth::find_learner;

use crate::join::Peers;
use crate::wait::{all, timeout, unless};
use crate::{Host, propose, read};
use membership::prune::Step;
use membership::stateful_set::{Pods, Spec};
use membership::{Change, Member};
use std::cell::Cell;
use std::time::Duration;
use types::MemberId;

/// The interval between reads of the StatefulSet while there is nothing to do.
pub const POLL_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// How long a member that is not known to be surplus delays its stop without progress. It serves meanwhile, and the
/// shrinking goes on after its restart.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// Why the StatefulSet is unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Unreadable {
    /// It is deleted, or this pod may not read it.
    #[error("{0}")]
    Denied(String),
    /// The request to the API server failed for another reason.
    #[error("{0}")]
    Failed(String),
}

/// What a member has seen or done.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Report {
    /// It has read the StatefulSet.
    Read {
        /// The spec that it read.
        spec: Spec,
        /// See [`Pods::replicas_for_quorum`].
        replicas_for_quorum: Option<u32>,
    },
    /// It could not read the StatefulSet.
    Unreadable(Unreadable),
    /// This surplus member is no longer in the member list.
    Removed(MemberId),
    /// The cluster has removed this member, which has not noticed. The caller must pass it [`node::Input::Removed`].
    OwnRemoval,
    /// The leader has added this pod as a learner.
    Added(u32),
    /// The leader has promoted this learner.
    Promoted(MemberId),
    /// These pods, often none, serve other data than this member. It must not be ready while there are any.
    Rivals(Vec<u32>),
    /// Why surplus members stay for now.
    Delayed(String),
    /// The sole member has recorded its pod's peer URLs in place of these.
    Moved(Vec<String>),
}

/// Access to the StatefulSet.
pub trait Kubernetes {
    /// Reads it from the API server, never from a cache.
    fn read(&self) -> impl Future<Output = Result<Spec, Unreadable>>;

    /// Logs and shows `report`.
    fn report(&self, report: Report);
}

/// Reconciles the membership with the StatefulSet, on one member.
pub struct Pod<'a, H, P, K> {
    host: &'a H,
    peers: &'a P,
    kubernetes: &'a K,
    pods: &'a Pods,
    /// The spec from the last successful read.
    spec: Cell<Option<Spec>>,
}

/// The result of one reconciliation step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// No member is surplus.
    Settled,
    /// One was removed.
    Shrunk,
    /// The leadership is moving, or the attempt should be repeated.
    Underway,
    /// The cluster has no quorum, or would have none.
    Blocked,
    Denied,
    Unknown,
}

impl<'a, H: Host, P: Peers, K: Kubernetes> Pod<'a, H, P, K> {
    /// The member of `host`, which is one of `pods`.
    pub fn new(host: &'a H, peers: &'a P, kubernetes: &'a K, pods: &'a Pods) -> Self {
        Self { host, peers, kubernetes, pods, spec: Cell::new(None) }
    }

    /// Follows the StatefulSet for as long as the member runs.
    pub async fn follow(&self) {
        loop {
            let has_surplus = self.look().await;
            self.correct_own_urls().await;
            if let Some(spec) = self.spec.get() {
                if self.has_missed_own_removal(spec).await {
                    self.kubernetes.report(Report::OwnRemoval);
                } else if let Some(rivals) = self.rivals(spec).await {
                    self.kubernetes.report(Report::Rivals(rivals));
                }
            }
            if has_surplus == Ok(true) && self.is_in_charge() && self.shrink().await == Outcome::Shrunk {
                continue;
            }
            if has_surplus.is_ok() && self.host.leader() == Some(self.host.settings().id) {
                self.grow().await;
            }
            self.host.sleep(POLL_INTERVAL).await;
        }
    }

    /// Completes once the member may stop. A surplus one waits for its removal until the kubelet kills it: without its vote
    /// the rest may never have a quorum again.
    pub async fn prepare_to_stop(&self) {
        let mut progress_at = self.host.now();
        while !self.has_left(self.host.settings().id) {
            let outcome = match self.look().await {
                Ok(true) => self.shrink().await,
                Ok(false) => Outcome::Settled,
                Err(outcome) => outcome,
            };
            match outcome {
                Outcome::Settled => return,
                Outcome::Shrunk => progress_at = self.host.now(),
                _ if self.is_surplus() => {}
                // Its restart may be what the cluster needs.
                Outcome::Blocked | Outcome::Denied => return,
                // This pod has never reached the API server, as under a NetworkPolicy.
                Outcome::Unknown if self.spec.get().is_none() => return,
                Outcome::Underway | Outcome::Unknown if self.host.since(progress_at) >= STOP_TIMEOUT => {
                    return;
                }
                Outcome::Underway | Outcome::Unknown => {}
            }
            self.host.sleep(RETRY_INTERVAL).await;
        }
    }

    /// Whether this member should remove surplus members. Normally only the leader does. A leader outside the
    /// StatefulSet does not read it, so then every pod does.
    fn is_in_charge(&self) -> bool {
        let leader = self.members().into_iter().find(|member| Some(member.id) == self.host.leader());
        leader.is_some_and(|leader| {
            leader.id == self.host.settings().id || self.pods.ordinal_at(&leader.peer_urls).is_none()
        })
    }

    /// Whether the last read has shown that the StatefulSet goes on without this pod.
    fn is_surplus(&self) -> bool {
        self.spec.get().is_some_and(|spec| spec.replicas() > 0 && !spec.has(self.pods.own()))
    }

    fn members(&self) -> Vec<Member> {
        self.host.published().iter().flat_map(|view| view.state.cluster.members().cloned()).collect()
    }

    fn own(&self) -> Option<Member> {
        self.members().into_iter().find(|member| member.id == self.host.settings().id)
    }

    /// Whether `id` is known to be removed. False during a start or repair, when this member has no member list.
    fn has_left(&self, id: MemberId) -> bool {
        self.host.published().is_some_and(|view| view.state.cluster.is_removed(id))
    }

    async fn read(&self) -> Result<Spec, Outcome> {
        match self.kubernetes.read().await {
            Ok(spec) => {
                self.spec.set(Some(spec));
                let replicas_for_quorum = self.pods.replicas_for_quorum(spec, &self.members());
                self.kubernetes.report(Report::Read { spec, replicas_for_quorum });
                Ok(spec)
            }
            Err(error) => {
                let is_denied = matches!(error, Unreadable::Denied(_));
                self.kubernetes.report(Report::Unreadable(error));
                Err(if is_denied { Outcome::Denied } else { Outcome::Unknown })
            }
        }
    }

    /// Reads the StatefulSet, and returns whether the local member list has a surplus member. Sends no request to
    /// peers.
    async fn look(&self) -> Result<bool, Outcome> {
        let spec = self.read().await?;
        let members = self.members();
        // Without a member list, it goes by its own pod.
        let is_unlisted_surplus = members.is_empty() && self.is_surplus();
        Ok(is_unlisted_surplus || members.iter().any(|member| self.pods.is_surplus(spec, member)))
    }

    /// Takes one step of a scale-down: transfers the leadership or removes one member.
    async fn shrink(&self) -> Outcome {
        match read::linearizable_view(self.host).await {
            Ok(_) => {}
            Err(error) if error == api::error::STOPPED => return Outcome::Settled,
            Err(error) => {
                return self
                    .delay(Outcome::Blocked, &format!("the cluster has no quorum: {}", error.message));
            }
        }
        let (members, leader) = (self.members(), self.host.leader());
        let healthy = self.healthy(&members).await;
        // Read the spec after the member list. With an older spec, a pod that has just joined would look surplus.
        let spec = match self.read().await {
            Ok(spec) => spec,
            Err(outcome) => return outcome,
        };
        // A new leader may not replicate to the surplus member yet, which would then miss its removal and keep its clients waiting.
        if members != self.members() || leader != self.host.leader() {
            return Outcome::Underway;
        }
        match self.pods.next(spec, &members, &healthy, leader) {
            Ok(Step::MoveLeader(to)) => {
                self.host.transfer_leader(to);
                timeout(self.host, self.host.settings().election_timeout, self.host.leader_change(leader))
                    .await;
                Outcome::Underway
            }
            Ok(Step::Remove(id)) => self.remove(id).await,
            Ok(_) => Outcome::Settled,
            Err(_) => self.delay(Outcome::Blocked, "too few of the members that stay are healthy"),
        }
    }

    /// The members that belong to this cluster and serve a linearizable read. Go etcd responds to both requests too.
    async fn healthy(&self, members: &[Member]) -> Vec<MemberId> {
        let settings = self.host.settings();
        let check = async |(id, url): (MemberId, &String)| {
            self.peers.members(url).await.filter(|(cluster, _)| *cluster == settings.cluster)?;
            self.peers.downgrade_is_enabled(url).await.map(|_| id)
        };
        let others = members.iter().filter(|member| member.id != settings.id);
        let urls = others.flat_map(|member| member.peer_urls.iter().map(|url| (member.id, url)));
        let checks = all(urls.map(|url| timeout(self.host, settings.request_timeout, check(url)))).await;
        checks.into_iter().flatten().flatten().chain([settings.id]).collect()
    }

    async fn remove(&self, id: MemberId) -> Outcome {
        let is_gone = || self.has_left(id);
        // Raft drops the proposal without a reply if another member's is in progress.
        let others_succeed = async {
            while !is_gone() {
                self.host.sleep(RETRY_INTERVAL).await;
            }
        };
        let removal = unless(propose::change(self.host, Change::Remove(id)), others_succeed);
        match timeout(self.host, self.host.settings().request_timeout, removal).await.flatten() {
            _ if is_gone() => {
                self.kubernetes.report(Report::Removed(id));
                Outcome::Shrunk
            }
            Some(Err(error)) => self.delay(Outcome::Underway, &error.message),
            _ => Outcome::Underway,
        }
    }

    fn delay(&self, outcome: Outcome, reason: &str) -> Outcome {
        self.kubernetes.report(Report::Delayed(reason.to_owned()));
        outcome
    }

    /// Updates a sole member's peer URLs to its pod's. No peer dials it, so a wrong URL would go unnoticed until the
    /// StatefulSet grows. That happens after a change of peer TLS, or in a copy in another namespace.
    async fn correct_own_urls(&self) {
        let urls = self.pods.own_urls();
        let is_wrong = |own: &Member| !own.peer_urls.iter().any(|url| urls.contains(url));
        let [own] = &self.members()[..] else { return };
        if own.id != self.host.settings().id || !is_wrong(own) || crate::standby::reject(self.host).is_err() {
            return;
        }
        let update = propose::change(self.host, Change::Update { id: own.id, peer_urls: urls.to_vec() });
        if timeout(self.host, self.host.settings().request_timeout, update).await == Some(Ok(())) {
            self.kubernetes.report(Report::Moved(own.peer_urls.clone()));
        }
    }
}
