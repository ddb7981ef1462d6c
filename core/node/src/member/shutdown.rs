//! How a member leaves: it transfers its leadership before it stops, and exits when it was removed.

use crate::member::event::Event;
use crate::member::io::Output;
use crate::member::replica::{Phase, Replica};
use raft::Role;
use std::time::Duration;
use types::MemberId;

/// Nanoseconds from the removal of a member until it ends.
///
/// Source: etcd's server waits as long for its last messages to leave.
const LEAVE_NS: u64 = 1_000_000_000;

/// How far a member is with leaving.
#[derive(Debug, Default)]
pub(crate) struct Shutdown {
    /// Until when it waits for another leader.
    transfer_deadline: Option<u64>,
    /// When a member that was removed ends: first it lets the others learn of it.
    leaves_at: Option<u64>,
}

impl Shutdown {
    /// When something is to be done.
    pub fn wake_at(&self) -> Option<u64> {
        self.leaves_at.into_iter().chain(self.transfer_deadline).min()
    }

    /// A leader that shuts down transfers its leadership first, which saves an election timeout.
    pub fn transfer_leadership(&mut self, replica: &mut Replica, now: u64) {
        if replica.phase() != Phase::Stopping {
            return;
        }
        let status = replica.raft.status();
        let leads_others = status.role == Role::Leader && !replica.raft.is_sole_voter();
        let until = match self.transfer_deadline {
            None if leads_others => successor(replica).map(|to| {
                replica.raft.transfer_leader(to);
                replica.events.push(Event::TransferStarted(to));
                // It is given up after one.
                now + replica.settings.timing.election_ns()
            }),
            until => until,
        };
        self.transfer_deadline = until;
        // Proposals that still arrive have to be forwarded to the new leader.
        let is_led = status.leader.is_some_and(|leader| leader != replica.settings.own);
        if until.is_none_or(|until| is_led || until <= now) {
            replica.events.push(match (until, status.leader) {
                (None, leader) if !leads_others => Event::TransferSkipped { leader },
                (Some(until), Some(leader)) if is_led => {
                    let began = until - replica.settings.timing.election_ns();
                    Event::TransferFinished { leader, took: Duration::from_nanos(now.saturating_sub(began)) }
                }
                _ => Event::TransferFailed { has_timed_out: until.is_some() },
            });
            self.transfer_deadline = None;
            replica.enter(Phase::Draining);
        }
    }

    /// A peer says that this member was removed, so it need not wait to replicate that.
    pub fn was_removed(&mut self) {
        self.leaves_at = Some(0);
    }

    /// Ends a member that was removed, after a while; returns whether it has ended.
    pub fn leave_if_removed(&mut self, replica: &mut Replica, now: u64) -> bool {
        if self.leaves_at.is_none() && replica.cluster().is_removed(replica.settings.own) {
            self.leaves_at = Some(now + LEAVE_NS);
            // The followers need not wait for an election timeout.
            if replica.raft.status().role == Role::Leader
                && let Some(to) = successor(replica)
            {
                replica.raft.transfer_leader(to);
            }
        }
        let leaves = replica.phase() != Phase::Ended && self.leaves_at.is_some_and(|at| at <= now);
        if leaves {
            replica.enter(Phase::Ended);
            replica.apply.lessor().demote();
            replica.outbox.push(Output::Removed);
        }
        leaves
    }
}

/// Of the voters with the highest priority, the one that has been connected for the longest time.
fn successor(replica: &Replica) -> Option<MemberId> {
    let cluster = replica.cluster();
    let is_voter = |id: MemberId| cluster.member(id).is_some_and(|member| !member.is_learner);
    let voters = replica.connections.iter().filter(|(id, _)| is_voter(*id));
    voters
        .min_by_key(|(id, since)| (std::cmp::Reverse(replica.priorities.preference(*id)), *since))
        .map(|(id, _)| *id)
}
