//! `--stateful-set`: the members keep the membership equal to the pods of their StatefulSet (decision 30).
//!
//! Each member removes those whose pods are gone. That alone would come too late for a scale-down that takes the quorum with
//! it, so a member that is told to stop first takes part in the shrinking. Any number of members may act at once: each step is
//! decided again from the member list, by [`Pods::next`].

mod growth;
mod health;
mod reachability;
mod siblings;
mod stopping;

use stdx::Instant;

pub use growth::find_learner;

use crate::join::Peers;
use crate::wait::{timeout, unless};
use crate::{Host, propose, read};
use membership::prune::Step;
use membership::stateful_set::{Pods, Spec};
use membership::{Change, Member};
use std::cell::{Cell, RefCell};
use std::time::Duration;
use types::MemberId;

/// The interval between reads of the StatefulSet while there is nothing to do.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// How long a surplus pod that is stopping acts on one read. A busy API server may not grant it a second.
const READ_VALID_FOR: Duration = Duration::from_secs(15);
/// A longer `Retry-After` could outlast the grace period.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(32);

/// Why the StatefulSet is unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unreadable {
    /// It is deleted, or this pod may not read it.
    #[error("{0}")]
    Denied(String),
    /// The request to the API server failed for another reason.
    #[error("{0}")]
    Failed(String),
    /// The API server is reachable but overloaded, and asks for this pause.
    #[error("{0}")]
    Busy(String, Duration),
}

/// What a member has seen or done.
#[derive(Clone, Debug, PartialEq, Eq)]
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
    /// These pods are up, and not yet connected with this one in both directions.
    NotReached(Vec<u32>),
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
    /// When that read ended, and the members from before it began.
    last_read: RefCell<(Instant, Vec<MemberId>)>,
    /// When the API server last asked for a pause, and its length.
    pause: Cell<(Instant, Duration)>,
    has_reached_api: Cell<bool>,
    is_stopping: Cell<bool>,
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
        Self {
            host,
            peers,
            kubernetes,
            pods,
            spec: Cell::new(None),
            last_read: RefCell::default(),
            pause: Cell::default(),
            has_reached_api: Cell::new(false),
            is_stopping: Cell::new(false),
        }
    }

    /// Follows the StatefulSet for as long as the member runs.
    pub async fn follow(&self) {
        loop {
            let leader = self.host.leader();
            let has_surplus = self.look().await;
            // Not only the leader: it may be no pod, or unable to read the StatefulSet.
            if has_surplus == Ok(true) && leader.is_some() && self.shrink().await == Outcome::Shrunk {
                continue;
            }
            self.correct_own_urls().await;
            if let Some(spec) = self.spec.get() {
                if self.has_missed_own_removal(spec).await {
                    self.kubernetes.report(Report::OwnRemoval);
                } else if let Some(rivals) = self.rivals(spec).await {
                    self.kubernetes.report(Report::Rivals(rivals));
                }
            }
            if has_surplus.is_ok() && self.host.leader() == Some(self.host.settings().id) {
                self.grow().await;
            }
            // A new leader may be the first step of a scale-down.
            timeout(self.host, POLL_INTERVAL, self.host.leader_change(leader)).await;
        }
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

    async fn removal_of(&self, id: MemberId) {
        while !self.has_left(id) {
            self.host.sleep(RETRY_INTERVAL).await;
        }
    }

    /// The last read, if a stopping pod may still act on it. It would show a pod that has joined since as surplus.
    fn recent_spec(&self) -> Option<Spec> {
        let (read_at, listed) = &*self.last_read.borrow();
        let is_valid = self.host.since(*read_at) < READ_VALID_FOR
            && self.members().iter().all(|member| listed.contains(&member.id));
        self.spec.get().filter(|_| self.is_stopping.get() && self.is_surplus() && is_valid)
    }

    async fn read(&self) -> Result<Spec, Outcome> {
        if let Some(spec) = self.recent_spec() {
            return Ok(spec);
        }
        let (paused_at, pause) = self.pause.get();
        if let Some(rest) = pause.checked_sub(self.host.since(paused_at)) {
            self.host.sleep(rest).await;
        }
        let listed = self.members().iter().map(|member| member.id).collect();
        match self.kubernetes.read().await {
            Ok(spec) => {
                self.spec.set(Some(spec));
                self.last_read.replace((self.host.now(), listed));
                self.has_reached_api.set(true);
                let replicas_for_quorum = self.pods.replicas_for_quorum(spec, &self.members());
                self.kubernetes.report(Report::Read { spec, replicas_for_quorum });
                Ok(spec)
            }
            Err(error) => {
                if let Unreadable::Busy(_, pause) = error {
                    self.pause.set((self.host.now(), pause.min(RETRY_AFTER_MAX)));
                    self.has_reached_api.set(true);
                }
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
            Err(error) if error == crate::api::error::STOPPED => return Outcome::Settled,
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
            Ok(Step::MoveLeader(to)) => self.move_leader(to).await,
            Ok(Step::Remove(id)) => self.remove(id).await,
            Ok(_) => Outcome::Settled,
            Err(_) if self.must_lead(spec, &members, &healthy) => {
                self.move_leader(self.host.settings().id).await
            }
            Err(_) => self.delay(Outcome::Blocked, "too few of the members that stay are healthy"),
        }
    }

    async fn move_leader(&self, to: MemberId) -> Outcome {
        let leader = self.host.leader();
        self.host.transfer_leader(to);
        timeout(self.host, self.host.settings().election_timeout, self.host.leader_change(leader)).await;
        Outcome::Underway
    }

    async fn remove(&self, id: MemberId) -> Outcome {
        // Raft drops the proposal without a reply if another member's is in progress.
        let removal = unless(propose::change(self.host, Change::Remove(id)), self.removal_of(id));
        match timeout(self.host, self.host.settings().request_timeout, removal).await.flatten() {
            _ if self.has_left(id) => {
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
