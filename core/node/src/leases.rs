//! The part of the leader in leases: whose time runs here, and what is proposed when it is over.
//!
//! A leader's proposals carry its term (contract C15), so a member that was held up and is no leader any more revokes
//! nothing, whatever its clock says. In its term what it has proposed is applied in any case; so nothing is proposed
//! twice, which could hit a lease that was granted anew under the same identity.

use crate::member::Member;
use auth::Tokens;
use lease::Lessor;
use proto::etcdserverpb::{InternalRaftRequest, LeaseCheckpoint, LeaseCheckpointRequest, LeaseRevokeRequest};
use raft::Status;
use std::sync::Arc;
use types::{LeaseId, RequestId, Term};

/// Deadlines are looked at in steps of this length, so that many that lie close together wake the member once.
const LOOK_EVERY_NS: u64 = 10_000_000;

/// What this member knows of its reign over leases.
#[derive(Debug, Default)]
pub(crate) struct PrimaryLessor {
    /// None while it does not lead, or has not applied an entry of its own term yet.
    term: Option<Term>,
    began_at: u64,
    confirmed_until: u64,
    /// The identity of all its proposals about leases: nobody waits for the outcome of one.
    request: RequestId,
}

impl Member {
    /// When leases end, for whoever serves keep-alives.
    pub fn lessor(&self) -> &Arc<Lessor> {
        self.apply.lessor()
    }

    /// The tokens that stand for users, for whoever takes requests.
    pub fn tokens(&self) -> &Arc<Tokens> {
        self.apply.tokens()
    }

    /// Begins and ends the time of leases with the leadership.
    pub(crate) fn rule_leases(&mut self, now: u64) {
        let status = self.raft.status();
        let leads = self.rules(&status);
        let term = leads.then_some(status.term);
        if term != self.primary_lessor.term {
            if leads {
                self.apply.lessor().promote(now, self.settings.timing.election_ns());
            } else {
                self.apply.lessor().demote();
            }
            self.primary_lessor =
                PrimaryLessor { term, began_at: now, confirmed_until: 0, request: self.ids.next_id() };
        }
        if leads && self.raft.is_sole_voter() {
            self.confirm_reign(u64::MAX);
        } else if self.primary_lessor.confirmed_until == u64::MAX {
            // There are others now.
            self.confirm_reign(now);
        }
    }

    /// A majority has answered a round of reads that this member began at `begun_at`.
    ///
    /// So another leader can have been elected only after that, and will give each lease its time from then on and an
    /// election timeout more: whatever is renewed here within an election timeout is covered.
    pub(crate) fn reads_confirmed(&mut self, begun_at: u64) {
        if self.primary_lessor.term.is_some() && begun_at >= self.primary_lessor.began_at {
            self.confirm_reign(begun_at + self.settings.timing.election_ns());
        }
    }

    fn confirm_reign(&mut self, until: u64) {
        if self.primary_lessor.confirmed_until != until {
            self.primary_lessor.confirmed_until = until;
            self.apply.lessor().confirm(until);
        }
    }

    /// Proposes that leases which have run out be revoked, and checkpoints of long ones.
    pub(crate) fn propose_ends_of_leases(&mut self, status: &Status, now: u64) {
        if self.primary_lessor.term != Some(status.term) || !self.can_revoke() {
            return;
        }
        let due = self.apply.lessor().take_due(now);
        for id in due.expired {
            let lease_revoke = Some(LeaseRevokeRequest { id: id.0 });
            let request = InternalRaftRequest { lease_revoke, ..InternalRaftRequest::default() };
            if self.propose_as_leader(status, self.primary_lessor.request, request).is_err() {
                self.apply.lessor().retry(id, now);
            }
        }
        if due.checkpoints.is_empty() {
            return;
        }
        let checkpoint = |(LeaseId(id), remaining_ttl)| LeaseCheckpoint { id, remaining_ttl };
        let checkpoints = due.checkpoints.into_iter().map(checkpoint).collect();
        let lease_checkpoint = Some(LeaseCheckpointRequest { checkpoints });
        // If it is not taken the next one comes in a few minutes.
        let request = InternalRaftRequest { lease_checkpoint, ..InternalRaftRequest::default() };
        let _ = self.propose_as_leader(status, self.primary_lessor.request, request);
    }

    /// Whether a revocation would be applied soon, and not refused.
    fn can_revoke(&self) -> bool {
        self.may_propose().is_ok() && !self.apply.applier().has_corrupt_alarm()
    }

    /// When to look at leases again.
    pub(crate) fn leases_due_at(&self, now: u64) -> Option<u64> {
        let at = self.apply.lessor().due_at().filter(|_| self.can_revoke())?;
        // A lease of a damaged file may end behind all time.
        at.max(now + 1).checked_next_multiple_of(LOOK_EVERY_NS)
    }
}
