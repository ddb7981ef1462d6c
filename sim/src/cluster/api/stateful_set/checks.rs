//! What must hold while the members follow their StatefulSet, and the client whose writes must survive.

use super::process::Process;
use super::{OUTSIDER, Release, Shared, ordinal_of};
use crate::cluster::{ELECTION_NS, SECOND_NS, Text};
use crate::machine::Seen;
use crate::state::range;
use bytes::Bytes;
use proto::etcdserverpb::{PutRequest, RangeRequest};
use proto::raftpb::{Message, MessageType};
use service::wait::timeout;
use service::{Caller, Credentials, interceptor, kv};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;
use types::{LogIndex, MemberId};

/// The longest that a pod that stays may delay its stop without progress: 30 s, and a last round of two reads and three
/// requests that all time out.
const DELAY_NS_MAX: u64 = 113 * SECOND_NS;

/// A member of the cluster.
#[derive(Clone, Copy)]
pub struct Listed {
    pub id: MemberId,
    pub ordinal: u32,
    pub is_learner: bool,
}

impl std::fmt::Display for Listed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {} {}", self.ordinal, if self.is_learner { "learner" } else { "voter" }, self.id)
    }
}

/// What has been seen of all members together.
#[derive(Default)]
pub struct Checks {
    applied: LogIndex,
    /// As of the highest entry that any member has applied.
    pub members: Vec<Listed>,
    pub removed: BTreeSet<MemberId>,
    /// Of all members that there have been.
    ordinals: BTreeMap<MemberId, u32>,
    /// The leader may change only by a transfer.
    pub forbids_elections: bool,
    /// Puts, and the revision with which each was acknowledged.
    acknowledged: Vec<(PutRequest, i64)>,
}

impl Checks {
    pub fn see(&mut self, seen: &Seen) -> Result<(), String> {
        let is_election = |it: &&Message| {
            it.r#type() == MessageType::MsgVote && it.context.as_ref().is_none_or(Bytes::is_empty)
        };
        match seen {
            Seen::View(view) if view.state.applied > self.applied => {
                self.applied = view.state.applied;
                self.members.clear();
                for member in view.state.cluster.members() {
                    let ordinal = *self.ordinals.entry(member.id).or_insert_with(|| ordinal_of(member));
                    self.members.push(Listed { id: member.id, ordinal, is_learner: member.is_learner });
                }
                self.removed.extend(view.state.cluster.removed());
            }
            Seen::Sent(messages) if self.forbids_elections => {
                if let Some(vote) = messages.iter().find(is_election) {
                    return Err(format!("{} calls an election in a scale-down", MemberId(vote.from)));
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// `process` proposes to remove `id`. Its latest read must justify that.
    pub fn check_removal(&self, process: &Process, id: MemberId) -> Result<(), String> {
        let (ordinal, own) = (self.ordinals[&id], process.ordinal);
        let objection = match process.last_read.get() {
            _ if ordinal == OUTSIDER => "it is the outsider".to_owned(),
            None => "the StatefulSet is unreadable".to_owned(),
            Some(replicas) if replicas == 0 || ordinal < replicas => {
                format!("the API server had {replicas} replicas")
            }
            Some(_) => return Ok(()),
        };
        Err(format!("pod {own} removes member {ordinal}, although {objection}"))
    }

    /// The fewest replicas with which a quorum of the voters has pods.
    pub fn replicas_for_quorum(&self) -> u32 {
        let has_quorum =
            |replicas: &u32| self.has_quorum(|it| it.ordinal < *replicas || it.ordinal == OUTSIDER);
        (0..=OUTSIDER).find(has_quorum).expect("all voters are a quorum")
    }

    fn has_quorum(&self, is_up: impl Fn(&Listed) -> bool) -> bool {
        let voters = self.members.iter().filter(|member| !member.is_learner);
        2 * voters.clone().filter(|voter| is_up(voter)).count() > voters.count()
    }
}

/// Sends one put after another, each to any member.
pub async fn write(shared: Rc<Shared>) {
    let world = &shared.world;
    while world.think(1000).await {
        let host =
            world.pick(world.hosts.borrow().values().filter(|host| host.serves_clients.get())).cloned();
        let Some(host) = host.filter(|host| interceptor::admit(&**host, "Put").is_ok()) else { continue };
        let (key, value) = (format!("k{}", world.below(4)).into(), world.serial().to_string().into());
        let (caller, put) =
            (Caller::new(&host, Credentials::None), PutRequest { key, value, ..PutRequest::default() });
        let response =
            timeout(&*host, Duration::from_secs(2), host.run(Box::pin(kv::put(&caller, &put)))).await;
        if let Some(Some(Ok(answer))) = response {
            world.reach("acknowledged puts");
            shared.checks.borrow_mut().acknowledged.push((put, answer.revision));
        }
    }
}

impl Release {
    /// A scale-down without faults costs neither the quorum nor an election timeout.
    pub fn check_undisturbed(&self) -> Result<(), Text> {
        let checks = self.shared.checks.borrow();
        if !checks.forbids_elections {
            return Ok(());
        }
        let runs = |voter: &Listed| {
            (self.cluster.nodes.iter().enumerate())
                .any(|(place, node)| node.id == voter.id && !self.has_ended(place))
        };
        if !checks.has_quorum(runs) {
            return Err(self.explain("a scale-down loses the quorum"));
        }
        if self.cluster.now - self.led_at >= ELECTION_NS {
            return Err(
                self.explain("a scale-down leaves the cluster without a leader for an election timeout")
            );
        }
        Ok(())
    }

    /// In a scale-down without faults, every process exits by itself.
    pub fn check_kill(&self, ordinal: u32) -> Result<(), Text> {
        if self.episode.is_plain {
            return Err(self.explain(&format!("pod {ordinal} is killed at the end of its grace period")));
        }
        Ok(())
    }

    /// The member at `place` has concluded that it was removed.
    pub fn check_own_removal(&self, place: usize) -> Result<(), Text> {
        let id = self.cluster.nodes[place].id;
        if self.shared.is_removed(id) {
            Ok(())
        } else {
            Err(self.explain(&format!("{id} wrongly believes that it was removed")))
        }
    }

    /// `process` has received SIGTERM.
    pub fn check_delay(&self, process: &Process) -> Result<(), Text> {
        let is_late = self.cluster.now - process.progress_at.get() > DELAY_NS_MAX;
        if is_late && !process.is_surplus.get() && !process.may_stop.get() {
            return Err(self
                .explain(&format!("pod {} is not known to be surplus, and does not stop", process.ordinal)));
        }
        Ok(())
    }

    /// All members have the same state, with every acknowledged put at its revision.
    pub fn verify_writes(&self) -> Result<(), Text> {
        let state = self.cluster.agreed_state()?;
        for (put, revision) in &self.shared.checks.borrow().acknowledged {
            let request =
                RangeRequest { key: put.key.clone(), revision: *revision, ..RangeRequest::default() };
            if range(&state.view, &request)?.kvs.first().is_none_or(|found| found.value != put.value) {
                return Err(self.explain(&format!("{put:?}, acknowledged at revision {revision}, is lost")));
            }
        }
        Ok(())
    }
}
