//! How a member leaves: it hands the leadership over before it stops, and ends by itself when it was removed.

use crate::io::Output;
use crate::member::{Member, Phase};
use raft::Role;
use types::MemberId;

/// Nanoseconds from the removal of a member until it ends.
///
/// Source: etcd's server waits as long for its last messages to leave.
const LEAVE_NS: u64 = 1_000_000_000;

/// How far a member is with leaving.
#[derive(Debug, Default)]
pub(crate) struct Shutdown {
    /// Until when it waits for another leader.
    hands_over_until: Option<u64>,
    /// It has told the others all it had to say, and hears them no more: what they go on with does not concern it.
    pub ignores_peers: bool,
    /// When a member that was removed ends: first it lets the others learn of it.
    leaves_at: Option<u64>,
}

impl Shutdown {
    /// When something is to be done.
    pub fn wake_at(&self) -> Option<u64> {
        self.leaves_at.into_iter().chain(self.hands_over_until.filter(|_| !self.ignores_peers)).min()
    }
}

impl Member {
    /// A member that stops and leads lets another one lead first, so that nobody waits for an election.
    pub(crate) fn hand_over(&mut self, now: u64) {
        if self.phase != Phase::Stopping || self.shutdown.ignores_peers {
            return;
        }
        let status = self.raft.status();
        let leads_others = status.role == Role::Leader && !self.raft.is_sole_voter();
        let until = match self.shutdown.hands_over_until {
            None if leads_others => self.successor().map(|to| {
                self.raft.transfer_leader(to);
                // It is given up after one.
                now + self.settings.timing.election_ns()
            }),
            until => until,
        };
        self.shutdown.hands_over_until = until;
        // What is still proposed to it has to be passed on to somebody.
        let is_led = status.leader.is_some_and(|leader| leader != self.settings.own);
        self.shutdown.ignores_peers = until.is_none_or(|until| is_led || until <= now);
    }

    /// The voter that has been connected for the longest time.
    fn successor(&self) -> Option<MemberId> {
        let cluster = self.apply.applier().cluster();
        let is_voter = |id: MemberId| cluster.member(id).is_some_and(|member| !member.is_learner);
        let voters = self.connections.iter().filter(|(id, _)| is_voter(*id));
        voters.min_by_key(|(_, since)| *since).map(|(id, _)| *id)
    }

    /// Another member says that this one was removed; it need not wait to tell anybody.
    pub(crate) fn was_removed(&mut self) {
        self.shutdown.leaves_at = Some(0);
    }

    /// Ends a member that was removed, after a while; returns whether it has ended.
    pub(crate) fn leave_if_removed(&mut self, now: u64) -> bool {
        if self.shutdown.leaves_at.is_none() && self.apply.applier().cluster().is_removed(self.settings.own) {
            self.shutdown.leaves_at = Some(now + LEAVE_NS);
            // The others need not find out that nobody leads them any more.
            if self.raft.status().role == Role::Leader
                && let Some(to) = self.successor()
            {
                self.raft.transfer_leader(to);
            }
        }
        let leaves = self.phase != Phase::Ended && self.shutdown.leaves_at.is_some_and(|at| at <= now);
        if leaves {
            self.phase = Phase::Ended;
            self.lessor().demote();
            self.outputs.push_back(Output::Removed);
        }
        leaves
    }
}
