//! Validates membership changes, and proposes them one at a time.

use crate::event::Event;
use crate::io::Failure;
use crate::member::integrity::history::History;
use crate::member::replica::Replica;
use crate::member::requests::proposals::Proposals;
use apply::Refusal;
use membership::{Change, Connections, StrictRefusal};
use proto::raftpb::Message;
use raft::{LogRecovery, Role};
use std::collections::VecDeque;
use std::time::Duration;
use stdx::Instant;
use types::{Dialect, LogIndex, MemberId, RequestId, Voters};

/// Changes that may wait for the one in progress.
const WAITING_MAX: usize = 100;
/// The time after which a peer connection counts as stable.
///
/// Source: etcd's server, `HealthInterval`.
const STABLE_AFTER: Duration = Duration::from_secs(5);

/// A requested change that has not been proposed yet.
#[derive(Debug)]
struct PendingConfChange {
    id: RequestId,
    change: Change,
    /// When `propose_changes` first saw it; its timeout starts then.
    since: Option<Instant>,
    /// Whether an update has told all peers that the member to promote is a learner.
    is_prepared: bool,
}

/// Membership changes that wait for the one in progress, oldest first.
#[derive(Debug, Default)]
pub(crate) struct ConfChanges {
    queue: VecDeque<PendingConfChange>,
}

impl ConfChanges {
    /// Queues a change: Raft silently drops one while another is in progress.
    pub fn take_change(&mut self, replica: &mut Replica, id: RequestId, change: Change) {
        if self.queue.len() >= WAITING_MAX {
            replica.outbox.fail(id, Failure::TooManyRequests);
        } else {
            self.queue.push_back(PendingConfChange { id, change, since: None, is_prepared: false });
        }
    }

    /// Proposes the next change once the previous one is applied, so that it is validated against the resulting membership.
    pub fn propose_changes(
        &mut self,
        replica: &mut Replica,
        proposals: &Proposals,
        history: &History,
        now: Instant,
    ) {
        // Drop changes whose clients have left or timed out, and no longer expect them to take effect.
        let age_max = replica.config.timing.leader_wait();
        self.queue.retain_mut(|pending| {
            let is_old = *pending.since.get_or_insert(now) + age_max <= now;
            let is_dropped = is_old || proposals.is_withdrawn(pending.id);
            if is_dropped {
                replica.outbox.fail(pending.id, Failure::NoLeader);
            }
            !is_dropped
        });
        // Without a leader they wait for one, as in etcd.
        while replica.raft.status().leader.is_some()
            && replica.raft.takes_conf_change()
            && let Some(pending) = self.queue.pop_front()
        {
            if !pending.is_prepared && prepare_promotion(replica, now, &pending.change) {
                self.queue.push_front(PendingConfChange { is_prepared: true, ..pending });
                continue;
            }
            let PendingConfChange { id, change, .. } = pending;
            if let Err(failure) = propose_change(replica, history, now, id, &change) {
                let event = rejection(replica, change, failure.clone());
                replica.events.push(event);
                replica.outbox.fail(id, failure);
            }
        }
    }
}

/// A peer that has forgotten that a member is a learner would reject its promotion, and then count other voters than this
/// member. Proposes an update that corrects such peers, and returns whether it did.
fn prepare_promotion(replica: &mut Replica, now: Instant, change: &Change) -> bool {
    let (Change::Promote(id), applier) = (change, replica.apply.applier()) else { return false };
    let mut peers =
        applier.cluster().members().filter_map(|member| replica.marker_guard.release_of(member.id));
    let is_needed = peers.any(apply::forgets_learners) && check_change(replica, now, change).is_ok();
    drop(peers);
    let Some(learner) = applier.cluster().member(*id).filter(|member| is_needed && member.is_learner) else {
        return false;
    };
    let update = applier
        .encode_change(&Change::Update { id: *id, peer_urls: learner.peer_urls.clone() }, RequestId(0));
    replica.may_propose().is_ok() && replica.propose_change(&update).is_ok()
}

fn rejection(replica: &Replica, change: Change, failure: Failure) -> Event {
    let index = |id| LogIndex(match_index(replica, id).unwrap_or_default());
    match change {
        Change::Promote(id) if failure == Failure::LearnerNotReady => {
            Event::LearnerNotReady { matched: index(id), leader: index(replica.own) }
        }
        _ => {
            let voters = voters_with_log(replica);
            let abstaining = voters.iter().filter(|id| !voters.may_vote(*id)).collect();
            Event::ConfChangeRejected { change, failure, active_peers: replica.connections.len(), abstaining }
        }
    }
}

fn match_index(replica: &Replica, id: MemberId) -> Option<u64> {
    replica.raft.progress().iter().find(|progress| progress.id == id.0).map(|progress| progress.matched)
}

fn propose_change(
    replica: &mut Replica,
    history: &History,
    now: Instant,
    id: RequestId,
    change: &Change,
) -> Result<(), Failure> {
    replica.may_propose()?;
    check_change(replica, now, change)?;
    // As a voter it would count against the quorum that agrees, and a second voter would suspend the first.
    if matches!(change, Change::Promote(learner) if history.differs_from(*learner)) {
        return Err(Failure::LearnerNotReady);
    }
    let encoded = replica.apply.applier().encode_change(change, id);
    replica.propose_change(&encoded)
}

/// The checks of etcd's server, in its order; all others follow when the change is applied.
fn check_change(replica: &Replica, now: Instant, change: &Change) -> Result<(), Failure> {
    let applier = replica.apply.applier();
    if let Change::Promote(id) = change {
        check_learner(replica, *id)?;
    }
    // Go 3.5 has a fixed limit of one. Apply keeps `--max-learners`, under which existing entries were accepted.
    if let Change::Add(added) = change
        && added.is_learner
        && Dialect::new(applier.cluster().version()).applies_as_before(6)
        && applier.cluster().members().any(|member| member.is_learner && member.peer_urls != added.peer_urls)
    {
        return Err(Failure::Refused(Refusal::TooManyLearners));
    }
    let own = replica.own;
    if replica.config.checks_reconfiguration {
        let of = |connections: &[(MemberId, Instant)]| connections.iter().map(|(id, _)| *id).collect();
        let is_stable = |since: Instant| since + STABLE_AFTER <= now;
        let stable = replica.connections.iter().copied().filter(|(_, since)| is_stable(*since));
        let connections =
            Connections { own, connected: of(&replica.connections), stable: of(&stable.collect::<Vec<_>>()) };
        applier.cluster().check_strict(change, &connections).map_err(Failure::Unsafe)?;
    }
    // etcd exits when no voter is left.
    if matches!(change, Change::Remove(id) if replica.voters().is_sole(*id)) {
        return Err(Failure::Unsafe(StrictRefusal::NotEnoughStarted));
    }
    check_recovery(replica, change)
}

/// Whether the peer `id` needs a quorum of the others before it votes. One that has never run does, before it can say so.
fn lacks_log(replica: &Replica, id: MemberId) -> bool {
    let is_unstarted = replica.cluster().member(id).is_some_and(|member| member.client_urls.is_empty());
    id != replica.own && (is_unstarted || replica.peers.is_recovering(id))
}

/// The voters, of which those abstain that [lack a Raft log](lacks_log).
fn voters_with_log(replica: &Replica) -> Voters {
    replica.voters().abstaining(|id| lacks_log(replica, id))
}

/// Rejects a change that leaves no quorum to recover from. The cluster would stop for good, so no flag turns this check off.
fn check_recovery(replica: &Replica, change: &Change) -> Result<(), Failure> {
    let voters = voters_with_log(replica);
    let is_recovering = voters.count(|_| true) < voters.len();
    let after = match change {
        Change::Remove(id) => voters.without(*id),
        // A new voter may never start.
        Change::Add(added) if !added.is_learner => voters.with(added.id).abstaining(|id| id == added.id),
        Change::Promote(id) => voters.with(*id).abstaining(|id| lacks_log(replica, id)),
        Change::Add(_) | Change::Update { .. } => return Ok(()),
    };
    if is_recovering && !LogRecovery::is_possible(&after) {
        Err(Failure::Unsafe(StrictRefusal::Unrecoverable))
    } else {
        Ok(())
    }
}

/// Hands a peer's proposal to Raft. The leader repeats [`check_recovery`], because the peer may lag or run Go etcd.
/// If that fails, the peer's client times out.
pub(super) fn step_forwarded(replica: &mut Replica, message: Message) {
    let is_leader = replica.raft.status().role == Role::Leader;
    let mut changes = message.entries.iter().filter(|_| is_leader).filter_map(apply::change_of);
    let rejected = changes.find_map(|change| {
        let failure = check_recovery(replica, &change).err()?;
        Some(rejection(replica, change, failure))
    });
    match rejected {
        Some(event) => replica.events.push(event),
        None => replica.step(message),
    }
}

/// Checks that a learner's match index is at least 90% of the leader's, as in etcd.
fn check_learner(replica: &Replica, id: MemberId) -> Result<(), Failure> {
    if replica.raft.status().role != Role::Leader {
        return Err(Failure::NotLeader);
    }
    let matched = |id| match_index(replica, id).map(u128::from);
    let Some(learner) = matched(id) else { return Err(Failure::Refused(Refusal::MemberNotFound)) };
    let leader = matched(replica.own).unwrap_or_default();
    if learner * 10 < leader * 9 { Err(Failure::LearnerNotReady) } else { Ok(()) }
}
