//! The part of the leader in leases: whose time runs here, and what is proposed when it is over.
//!
//! A leader's proposals carry its term (contract C15), so a member that was held up and is no leader any more revokes
//! nothing, whatever its clock says. In its term what it has proposed is applied in any case; so nothing is proposed
//! twice, which could hit a lease that was granted again under the same ID.

use crate::member::replica::Replica;
use proto::etcdserverpb::{InternalRaftRequest, LeaseCheckpoint, LeaseCheckpointRequest, LeaseRevokeRequest};
use raft::{Role, Status};
use std::time::Duration;
use stdx::Instant;
use types::{LeaseId, RequestId, Term};

/// Deadlines are looked at in steps of this length, so that many that lie close together wake the member once.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// Invariant: after each pass the lessor is primary only in a term that this member leads.
#[derive(Debug, Default)]
pub(crate) struct PrimaryLessor {
    /// None while it does not lead, or has not applied an entry of its own term yet.
    term: Option<Term>,
    began_at: Instant,
    confirmed_until: Instant,
    /// The request ID of all its lease proposals, for which no client waits.
    request: RequestId,
}

impl PrimaryLessor {
    /// Begins and ends the time of leases with the leadership.
    pub fn follow_leadership(&mut self, replica: &mut Replica, now: Instant) {
        let status = replica.raft.status();
        let leads = replica.is_in_charge(&status);
        let term = leads.then_some(status.term);
        if term != self.term {
            if leads {
                replica.apply.lessor().promote(now, replica.config.timing.election_timeout());
            } else {
                replica.apply.lessor().demote();
            }
            *self = PrimaryLessor {
                term,
                began_at: now,
                confirmed_until: Instant::ZERO,
                request: replica.ids.next_id(),
            };
        }
        if leads && replica.raft.is_sole_voter() {
            self.confirm(replica, Instant::MAX);
        } else if self.confirmed_until == Instant::MAX {
            // There are others now.
            self.confirm(replica, now);
        }
    }

    /// A quorum has answered a round of reads that this member began at `begun_at`.
    ///
    /// So another leader can have been elected only after that, and will give each lease its time from then on and an
    /// election timeout more: whatever is renewed here within an election timeout is covered.
    pub fn reads_confirmed(&mut self, replica: &Replica, begun_at: Instant) {
        if self.term.is_some() && begun_at >= self.began_at {
            self.confirm(replica, begun_at + replica.config.timing.election_timeout());
        }
    }

    fn confirm(&mut self, replica: &Replica, until: Instant) {
        if self.confirmed_until != until {
            self.confirmed_until = until;
            replica.apply.lessor().confirm(until);
        }
    }

    /// Proposes that leases which have run out be revoked, and checkpoints of long ones.
    pub fn propose_expiries(&mut self, replica: &mut Replica, status: &Status, now: Instant) {
        if self.term != Some(status.term) || !can_revoke(replica) {
            return;
        }
        let due = replica.apply.lessor().take_due(now);
        for id in due.expired {
            let lease_revoke = Some(LeaseRevokeRequest { id: id.0 });
            let request = InternalRaftRequest { lease_revoke, ..InternalRaftRequest::default() };
            if replica.propose_as_leader(status, self.request, request).is_err() {
                replica.apply.lessor().retry(id, now);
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
        let _ = replica.propose_as_leader(status, self.request, request);
    }

    pub fn assert_invariants(&self, status: &Status) {
        let leads = |term| status.role == Role::Leader && status.term == term;
        assert!(self.term.is_none_or(leads), "only the leader of the term expires leases");
    }

    /// When to check the leases again.
    pub fn wake_at(&self, replica: &Replica, now: Instant) -> Option<Instant> {
        self.term?;
        let at = replica.apply.lessor().due_at().filter(|_| can_revoke(replica))?;
        // A lease of a corrupt file may expire after the end of the clock.
        let at_ns = at.as_nanos().max(now.as_nanos() + 1);
        at_ns.checked_next_multiple_of(stdx::nanos(CHECK_INTERVAL)).map(Instant::from_nanos)
    }
}

/// Whether a revocation would be applied soon, and not rejected. One that falls due during a leadership transfer stays due, and
/// so is proposed before the next transfer can begin.
fn can_revoke(replica: &Replica) -> bool {
    replica.may_propose().is_ok()
        && replica.raft.status().transferee.is_none()
        && !replica.apply.applier().has_corrupt_alarm()
}
