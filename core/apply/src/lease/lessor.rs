//! Deadlines, and the order in which they are looked at.

#[cfg(test)]
mod model_test;

use crate::lease::LeaseKeys;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;
use stdx::Instant;
use types::LeaseId;

/// Between two checkpoints of a lease; one with less time left gets none.
///
/// Source: etcd's lessor, `defaultLeaseCheckpointInterval`.
const CHECKPOINT_INTERVAL: Duration = Duration::from_mins(5);
/// A lease that could not be revoked is due again after this time. No lease lives for less, so that a new leader does
/// not come upon one too late.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Leases that are revoked and not gone yet: what a write may find in front of it, at most.
const REVOKING_MAX: usize = 500;
/// Leases in an entry of checkpoints, as in etcd.
const CHECKPOINTS_MAX: usize = 1000;
/// Leases looked at while the lock is held.
const LOOKED_AT_MAX: usize = 2000;

/// How a renewal ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Renewal {
    /// The lease lives for this many seconds from now on.
    Renewed {
        /// Its time to live as granted.
        ttl: i64,
    },
    /// There is no such lease.
    Unknown,
    /// It has run out and is being revoked: there is an answer when it is gone.
    Ended,
    /// An entry has to clear its checkpoint first, or the next leader would give it too little time.
    Checkpointed,
    /// This member does not lead, or others have not confirmed for too long that it does.
    NotPrimary,
}

/// How long a lease lives, in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lifetime {
    /// As granted.
    pub granted: i64,
    /// What is left, rounded down; 0 for one that has run out and is not gone yet.
    pub left: i64,
}

/// What the leader has to propose.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Due {
    /// Leases that have run out. Each is named once, until [`Lessor::revoke`] or [`Lessor::retry`] tells what became
    /// of it.
    pub expired: Vec<LeaseId>,
    /// Leases with the seconds that are left of them, rounded up.
    pub checkpoints: Vec<(LeaseId, i64)>,
}

/// A lease in a list, with its deadline as far as there is one.
pub(crate) type Listed = (Instant, LeaseId);

/// One lease.
#[derive(Clone, Copy, Debug)]
struct Timer {
    /// Seconds.
    ttl: i64,
    /// Seconds left at the last checkpoint; 0 without one.
    remaining_ttl: i64,
    /// When it ends, as of promotion number `primary`; under a later one it is never sooner.
    deadline: Instant,
    primary: u64,
    /// The promotion in which it was found to have run out; it cannot be renewed in that one any more.
    ended_in: u64,
    checkpoint_at: Instant,
    /// The promotion in which a checkpoint was handed out: a renewal has to clear it, applied or not.
    checkpointed_in: u64,
    /// Its place in the order; none while it is being revoked.
    queued_at: Option<Instant>,
}

impl Timer {
    /// Seconds that it gets from a new leader.
    fn remaining(&self) -> i64 {
        if self.remaining_ttl > 0 { self.remaining_ttl } else { self.ttl }
    }

    fn deadline(&self, primary: &Primary) -> Instant {
        if self.primary == primary.number {
            self.deadline
        } else {
            after(primary.began_at, self.remaining()) + primary.extension
        }
    }

    /// Takes over the deadline that it has in `primary`.
    fn enter(&mut self, primary: &Primary) {
        if self.primary != primary.number {
            self.deadline = self.deadline(primary);
            self.primary = primary.number;
            self.checkpoint_at = primary.began_at + CHECKPOINT_INTERVAL;
        }
    }
}

/// The time in which this member leads, from when its first own entry was applied.
#[derive(Clone, Copy, Debug)]
struct Primary {
    /// From 1.
    number: u64,
    began_at: Instant,
    extension: Duration,
    confirmed_until: Instant,
}

/// Invariant: `order` holds `(queued_at, id)` of each lease that is not in `revoking`, and nothing else.
///
/// `queued_at` is never behind the time at which something is to be done about the lease. It may be ahead of it, as a
/// renewal only stores the new deadline; whoever finds it ahead puts it right.
#[derive(Debug, Default)]
struct State {
    timers: BTreeMap<LeaseId, Timer>,
    order: BTreeSet<(Instant, LeaseId)>,
    revoking: BTreeSet<LeaseId>,
    promotions: u64,
    leads: Option<Primary>,
    makes_checkpoints: bool,
    /// Leases that were found to have run out.
    expired: u64,
}

impl State {
    fn insert(&mut self, id: LeaseId, timer: Timer) {
        let has_checkpoints =
            self.makes_checkpoints && timer.ttl > CHECKPOINT_INTERVAL.as_secs().cast_signed();
        let at = if has_checkpoints { timer.deadline.min(timer.checkpoint_at) } else { timer.deadline };
        self.order.insert((at, id));
        self.timers.insert(id, Timer { queued_at: Some(at), ..timer });
    }

    fn remove(&mut self, id: LeaseId) -> Option<Timer> {
        let timer = self.timers.remove(&id)?;
        match timer.queued_at {
            Some(at) => self.order.remove(&(at, id)),
            None => self.revoking.remove(&id),
        };
        Some(timer)
    }

    /// Takes back what was handed out: who leads next decides anew.
    fn step_down(&mut self) {
        self.leads = None;
        for id in std::mem::take(&mut self.revoking) {
            if let Some(timer) = self.timers.get(&id).copied() {
                self.insert(id, timer);
            }
        }
    }

    fn take_due(&mut self, now: Instant) -> Due {
        let mut due = Due::default();
        let Some(primary) = self.leads else { return due };
        for _ in 0..LOOKED_AT_MAX {
            let has_room = self.revoking.len() < REVOKING_MAX && due.checkpoints.len() < CHECKPOINTS_MAX;
            let Some((at, id)) = self.order.first().copied().filter(|(at, _)| has_room && *at <= now) else {
                break;
            };
            self.order.remove(&(at, id));
            let timer = self.timers.get_mut(&id).expect("the order names leases that there are");
            timer.enter(&primary);
            if timer.deadline <= now {
                (timer.ended_in, timer.queued_at) = (primary.number, None);
                self.revoking.insert(id);
                self.expired += 1;
                due.expired.push(id);
                continue;
            }
            if self.makes_checkpoints && timer.checkpoint_at <= now {
                timer.checkpoint_at = now + CHECKPOINT_INTERVAL;
                let time_left = timer.deadline - now;
                let left = (time_left.as_secs() + u64::from(time_left.subsec_nanos() > 0)).cast_signed();
                if time_left > CHECKPOINT_INTERVAL && left < timer.remaining() {
                    timer.checkpointed_in = primary.number;
                    due.checkpoints.push((id, left));
                }
            }
            let timer = *timer;
            self.insert(id, timer);
        }
        due
    }
}

/// Knows when leases end.
///
/// Only a leader's has deadlines; for everybody else leases live for ever. A member that begins to lead gives each lease
/// all of its time again, or what its checkpoint says, and an extension on top, since the leader before may have renewed
/// it a moment ago. That costs nothing at that moment, however many leases there are: the new deadlines are worked out
/// when somebody asks for them.
#[derive(Debug)]
pub struct Lessor {
    state: Mutex<State>,
    keys: Option<Arc<LeaseKeys>>,
}

impl Lessor {
    /// Without leases, of a member that does not lead. With `makes_checkpoints` (`LeaseCheckpoint=true`) long leases
    /// keep their age under the next leader.
    pub fn new(makes_checkpoints: bool) -> Self {
        Self { state: Mutex::new(State { makes_checkpoints, ..State::default() }), keys: None }
    }

    /// The same lessor, which also leads to the keys of its leases.
    #[must_use]
    pub fn with_keys(self, keys: Arc<LeaseKeys>) -> Self {
        Self { keys: Some(keys), ..self }
    }

    /// The keys of the leases as applied here. The lessor of a member has them.
    pub fn keys(&self) -> Option<&Arc<LeaseKeys>> {
        self.keys.as_ref()
    }

    /// A lease was granted, or found in the database: for `ttl` seconds, of which `remaining_ttl` were left at its last
    /// checkpoint (0: it has none).
    pub fn grant(&self, id: LeaseId, ttl: i64, remaining_ttl: i64, now: Instant) {
        let mut state = self.state.lock();
        let mut timer = Timer {
            ttl,
            remaining_ttl,
            deadline: Instant::ZERO,
            primary: state.leads.map_or(0, |primary| primary.number),
            ended_in: 0,
            checkpoint_at: now + CHECKPOINT_INTERVAL,
            checkpointed_in: 0,
            queued_at: None,
        };
        timer.deadline = after(now, timer.remaining());
        state.remove(id);
        state.insert(id, timer);
    }

    /// A lease is gone.
    pub fn revoke(&self, id: LeaseId) {
        self.state.lock().remove(id);
    }

    /// The revocation of an expired lease did not come about. It is due again after a while; nothing brings it back to
    /// life until then.
    pub fn retry(&self, id: LeaseId, now: Instant) {
        let mut state = self.state.lock();
        if state.revoking.contains(&id)
            && let Some(timer) = state.remove(id)
        {
            state.insert(id, Timer { deadline: now + RETRY_INTERVAL, ..timer });
        }
    }

    /// A checkpoint of a lease was applied; 0 seconds take it back.
    pub fn checkpoint(&self, id: LeaseId, remaining_ttl: i64, now: Instant) {
        let mut state = self.state.lock();
        let leads = state.leads;
        let Some(kept) = state.timers.get_mut(&id) else { return };
        if let Some(primary) = leads {
            // What it has so far may follow from the checkpoint before.
            kept.enter(&primary);
        }
        kept.remaining_ttl = remaining_ttl;
        if remaining_ttl == 0 {
            kept.checkpointed_in = 0;
        }
        if leads.is_none()
            && let Some(timer) = state.remove(id)
        {
            state.insert(id, Timer { deadline: after(now, timer.remaining()), primary: 0, ..timer });
        }
    }

    /// The member leads from now on. Leases get `extension` more than their time, once. Renewals wait for
    /// [`Lessor::confirm`].
    pub fn promote(&self, now: Instant, extension: Duration) {
        let mut state = self.state.lock();
        state.step_down();
        state.promotions += 1;
        let number = state.promotions;
        state.leads = Some(Primary { number, began_at: now, extension, confirmed_until: Instant::ZERO });
    }

    /// Renewals are safe until then: whoever leads next gives each lease at least as much time.
    pub fn confirm(&self, until: Instant) {
        if let Some(primary) = &mut self.state.lock().leads {
            primary.confirmed_until = until;
        }
    }

    /// The member does not lead any more.
    pub fn demote(&self) {
        self.state.lock().step_down();
    }

    /// Begins the time of a lease anew.
    ///
    /// `is_confirmed` is true for whoever has waited for a majority that confirms this member since it was asked. If that took long,
    /// the lease's time begins at the last moment that is covered, which a later leader gives it as well.
    pub fn renew(&self, id: LeaseId, now: Instant, is_confirmed: bool) -> Renewal {
        let mut state = self.state.lock();
        let Some(primary) = state.leads.filter(|primary| is_confirmed || now <= primary.confirmed_until)
        else {
            return Renewal::NotPrimary;
        };
        let Some(timer) = state.timers.get_mut(&id) else { return Renewal::Unknown };
        timer.enter(&primary);
        // Whoever looked for expired leases may have had a newer time than this caller.
        if timer.ended_in == primary.number || timer.deadline <= now {
            return Renewal::Ended;
        }
        if timer.remaining_ttl > 0 || timer.checkpointed_in == primary.number {
            return Renewal::Checkpointed;
        }
        // Another thread's time may be newer, or the leader before gave it more.
        timer.deadline = timer.deadline.max(after(now.min(primary.confirmed_until), timer.ttl));
        Renewal::Renewed { ttl: timer.ttl }
    }

    /// A renewal has arrived that cannot be acknowledged yet: the lease must not expire while it waits for a quorum. This
    /// promises nothing, and does not revive an expired lease.
    pub fn postpone(&self, id: LeaseId, now: Instant) {
        let mut state = self.state.lock();
        let (Some(primary), Some(timer)) = (state.leads, state.timers.get_mut(&id)) else { return };
        timer.enter(&primary);
        if timer.ended_in != primary.number && timer.deadline > now {
            timer.deadline = timer.deadline.max(after(now, timer.ttl));
        }
    }

    /// How long a lease lives; none if there is no such lease.
    ///
    /// # Errors
    /// [`NotPrimary`]: only the leader knows.
    pub fn lifetime(&self, id: LeaseId, now: Instant) -> Result<Option<Lifetime>, NotPrimary> {
        let state = self.state.lock();
        let primary = state.leads.ok_or(NotPrimary)?;
        Ok(state.timers.get(&id).map(|timer| {
            let has_ended = timer.ended_in == primary.number;
            let time_left = if has_ended { Duration::ZERO } else { timer.deadline(&primary) - now };
            Lifetime { granted: timer.ttl, left: time_left.as_secs().cast_signed() }
        }))
    }

    /// At most `max` leases behind `last`, in the order of their identities. Whoever wants them all asks several times,
    /// so that nobody else waits for long.
    pub fn list(&self, last: Option<LeaseId>, max: usize) -> Vec<Listed> {
        let state = self.state.lock();
        let behind = (last.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let ends_at = |timer: &Timer| state.leads.map_or(Instant::MAX, |primary| timer.deadline(&primary));
        state.timers.range(behind).take(max).map(|(id, timer)| (ends_at(timer), *id)).collect()
    }

    /// Takes what the leader has to propose at `now`; a part of it, if that is much.
    pub fn take_due(&self, now: Instant) -> Due {
        self.state.lock().take_due(now)
    }

    /// Whether the lease exists, as applied here.
    pub fn contains(&self, id: LeaseId) -> bool {
        self.state.lock().timers.contains_key(&id)
    }

    /// How many leases there are.
    pub fn lease_count(&self) -> usize {
        self.state.lock().timers.len()
    }

    /// How often a lease was handed out to be revoked because it had run out.
    pub fn expired(&self) -> u64 {
        self.state.lock().expired
    }

    /// When [`Lessor::take_due`] may have something, which may be a time gone by. None while nothing can be due before
    /// some lease is gone.
    pub fn due_at(&self) -> Option<Instant> {
        let state = self.state.lock();
        let has_room = state.leads.is_some() && state.revoking.len() < REVOKING_MAX;
        state.order.first().filter(|_| has_room).map(|(at, _)| *at)
    }
}

/// The member does not lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotPrimary;

/// `seconds` after `now`.
fn after(now: Instant, seconds: i64) -> Instant {
    now + Duration::from_secs(u64::try_from(seconds).unwrap_or(0))
}
