//! How a member leaves: a leader first transfers its leadership, and a removed member first lets the others learn of that.

use super::{Evidence, State};
use crate::event::Event;
use crate::member::leadership::arbiter::{self, Motive};
use crate::member::leadership::handover;
use crate::member::replica::Replica;
use crate::member::timers::Timer;
use raft::Role;
use std::time::Duration;
use stdx::Instant;

/// The time from the removal of a member until it ends.
///
/// Source: etcd's server waits as long for its last messages to leave.
const LEAVE_DELAY: Duration = Duration::from_secs(1);

/// Transfers the leadership of a member that stops or is quarantined, which saves the cluster an election timeout.
pub(crate) fn hand_over(replica: &mut Replica, now: Instant) {
    if !matches!(replica.supervisor.state(), State::HandingOver | State::Quarantined(_)) {
        return;
    }
    let status = replica.raft.status();
    let Some(deadline) = replica.timers.get(Timer::Handover) else {
        if let Some(to) = arbiter::transfer(replica, Motive::Leaving) {
            replica.events.push(Event::TransferStarted(to));
            let deadline = now + handover::leaving_timeout(replica, to);
            replica.timers.set(Timer::Handover, deadline);
            replica.handover.leaving_since = now;
        } else if status.role == Role::Leader && !replica.raft.is_sole_voter() {
            finish(replica, Event::TransferFailed { has_timed_out: false });
        } else {
            finish(replica, Event::TransferSkipped { leader: status.leader });
        }
        return;
    };
    // The member stays until then, to forward the proposals that still arrive to the new leader.
    if let Some(leader) = status.leader.filter(|leader| *leader != replica.own) {
        let took = now - replica.handover.leaving_since;
        finish(replica, Event::TransferFinished { leader, took });
    } else if deadline <= now {
        finish(replica, Event::TransferFailed { has_timed_out: true });
    }
}

fn finish(replica: &mut Replica, event: Event) {
    replica.events.push(event);
    replica.timers.set(Timer::Handover, None);
    replica.supervisor.report(Evidence::HandedOver);
}

/// Ends a member a while after it has applied its own removal. If it is started again, it votes and acknowledges until a peer rejects
/// it, as in etcd: only that shows that the peer knows of the removal.
pub(crate) fn leave_if_removed(replica: &mut Replica, now: Instant) {
    let is_newly_removed = replica.cluster().is_removed(replica.own) && !replica.has_booted_removed;
    if is_newly_removed && replica.timers.get(Timer::Leave).is_none() {
        replica.timers.set(Timer::Leave, now + LEAVE_DELAY);
        // A last voter leads as soon as it learns that the removal is committed. A transfer could overtake that news: in its new
        // term the voter would ignore this member's heartbeats, and need this member's vote forever.
        if replica.voters().len() > 1 {
            arbiter::transfer(replica, Motive::Leaving);
        }
    }
    if replica.timers.is_expired(Timer::Leave, now) {
        replica.supervisor.report(Evidence::Removed);
    }
}
