//! How long a leadership transfer may take (decision 26).
//!
//! The leader appends nothing during a transfer, and Raft aborts it after an election timeout. Under load a slower target
//! would never win: the waiting proposals put it behind again. So it gets the time that it is known to need.

use crate::member::leadership::arbiter::progress_of;
use crate::member::leadership::slow_disk::SLOW_FACTOR;
use crate::member::replica::Replica;
use std::collections::BTreeMap;
use std::time::Duration;
use stdx::Instant;
use types::{MemberId, Term};

/// Acknowledgement times that each [`Phase`] may take: the fsync in flight, and the next.
const ACKS_PER_PHASE: u32 = 2;
const PHASES: u32 = 2;

/// The transfers of this leader, whichever member or client has asked for them.
#[derive(Debug, Default)]
pub(crate) struct Handover {
    term: Term,
    /// The transfer in progress, and since when it is in that phase.
    current: Option<(MemberId, Phase, Instant)>,
    /// By target, the transfers that were aborted in `term`.
    failures: BTreeMap<MemberId, u64>,
    /// When this member began the transfer after which it stops.
    pub leaving_since: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The target lacks entries.
    CatchUp,
    /// It writes its own vote. An entry that another voter gets meanwhile would cost it that voter.
    Campaign,
}

impl Handover {
    pub fn failures(&self, id: MemberId) -> u64 {
        self.failures.get(&id).copied().unwrap_or(0)
    }
}

/// Follows the transfer in progress. Call it before each tick of Raft.
pub(super) fn observe(replica: &mut Replica, now: Instant) {
    let status = replica.raft.status();
    let has_all = |to| progress_of(replica, to).is_some_and(|it| it.matched == status.last.0);
    let seen = status.transferee.map(|to| (to, if has_all(to) { Phase::Campaign } else { Phase::CatchUp }));
    let handover = &mut replica.handover;
    if std::mem::replace(&mut handover.term, status.term) != status.term {
        handover.failures.clear();
    }
    if handover.current.map(|(to, phase, _)| (to, phase)) != seen {
        handover.current = seen.map(|(to, phase)| (to, phase, now));
    }
}

/// Takes the news that Raft has no transfer after its tick. Returns the target of one that was aborted too early.
pub(super) fn review_abort(replica: &mut Replica, now: Instant) -> Option<MemberId> {
    let (to, _, since) = replica.handover.current?;
    if now - since < phase_timeout(replica, to) {
        return Some(to);
    }
    replica.handover.current = None;
    *replica.handover.failures.entry(to).or_default() += 1;
    None
}

/// How long a leader that stops waits for `to` to take over. Go etcd waits for a request timeout.
pub(crate) fn leaving_timeout(replica: &Replica, to: MemberId) -> Duration {
    let timing = replica.config.timing;
    (PHASES * phase_timeout(replica, to)).min(timing.leader_wait()).max(timing.election_timeout())
}

/// Whether `id` acknowledges entries about as fast as a quorum does.
pub(super) fn keeps_pace(replica: &Replica, id: MemberId) -> bool {
    let times = &replica.ack_times;
    times.current_delay(id) / SLOW_FACTOR <= times.quorum_delay(&replica.voters())
}

/// Whether writes may wait for `id` to catch up: they do not time out by that, or they are about as slow anyway.
pub(super) fn is_worth_waiting_for(replica: &Replica, id: MemberId) -> bool {
    let is_in_time =
        ACKS_PER_PHASE * replica.ack_times.current_delay(id) <= replica.config.timing.leader_wait();
    replica.voters().may_vote(id) && (is_in_time || keeps_pace(replica, id))
}

/// Only acknowledgements that have arrived count, so a target that hangs gains no time by that.
fn phase_timeout(replica: &Replica, to: MemberId) -> Duration {
    let ack_delay = replica.ack_times.last_delay(to).filter(|_| is_worth_waiting_for(replica, to));
    ACKS_PER_PHASE * ack_delay.unwrap_or(Duration::ZERO)
}
