//! The lessor against the plainest model of it, which works out every deadline at once.

use super::*;
use stdx::prng::Prng;

const SECOND_NS: u64 = 1_000_000_000;
const CHECKPOINT_INTERVAL_NS: u64 = stdx::nanos(CHECKPOINT_INTERVAL);
const RETRY_NS: u64 = stdx::nanos(RETRY_INTERVAL);
const EXTENSION_NS: u64 = SECOND_NS;

#[derive(Clone, Copy, Debug)]
struct Lease {
    ttl: i64,
    remaining_ttl: i64,
    deadline: u64,
    /// Handed out to be revoked, and not tried again yet.
    is_leaving: bool,
    has_ended: bool,
    /// A checkpoint was handed out and not taken back.
    is_noted: bool,
}

impl Lease {
    fn begin(&mut self, now: u64, extension_ns: u64) {
        let seconds = if self.remaining_ttl > 0 { self.remaining_ttl } else { self.ttl };
        self.deadline = now + seconds.cast_unsigned() * SECOND_NS + extension_ns;
        (self.is_leaving, self.has_ended, self.is_noted) = (false, false, false);
    }
}

#[derive(Default)]
struct Model {
    leases: BTreeMap<LeaseId, Lease>,
    leads: bool,
    confirmed_until: u64,
}

impl Model {
    fn renew(&mut self, id: LeaseId, now: u64) -> Renewal {
        if !self.leads || now > self.confirmed_until {
            return Renewal::NotPrimary;
        }
        match self.leases.get_mut(&id) {
            None => Renewal::Unknown,
            Some(lease) if lease.has_ended || lease.deadline <= now => Renewal::Ended,
            Some(lease) if lease.remaining_ttl > 0 || lease.is_noted => Renewal::Checkpointed,
            Some(lease) => {
                lease.deadline = lease.deadline.max(now + lease.ttl.cast_unsigned() * SECOND_NS);
                Renewal::Renewed { ttl: lease.ttl }
            }
        }
    }

    fn lifetime(&self, id: LeaseId, now: u64) -> Result<Option<Lifetime>, NotPrimary> {
        let left = |lease: &Lease| {
            if lease.has_ended { 0 } else { lease.deadline.saturating_sub(now) / SECOND_NS }
        };
        let lifetime = |lease: &Lease| Lifetime { granted: lease.ttl, left: left(lease).cast_signed() };
        if self.leads { Ok(self.leases.get(&id).map(lifetime)) } else { Err(NotPrimary) }
    }

    /// Everything that has run out is handed out once, and nothing else is.
    fn take_due(&mut self, due: &Due, now: u64) {
        for id in &due.expired {
            let lease = self.leases.get_mut(id).expect("it is there");
            assert!(self.leads && !lease.is_leaving && lease.deadline <= now, "{id} ends early: {lease:?}");
            (lease.is_leaving, lease.has_ended) = (true, true);
        }
        let is_late = |lease: &&Lease| self.leads && !lease.is_leaving && lease.deadline <= now;
        assert!(self.leases.values().find(is_late).is_none());
        for (id, left) in &due.checkpoints {
            let lease = self.leases.get_mut(id).expect("it is there");
            lease.is_noted = true;
            let left_ns = left.cast_unsigned() * SECOND_NS;
            assert!(lease.deadline <= now + left_ns && now + left_ns < lease.deadline + SECOND_NS);
            assert!(left_ns > CHECKPOINT_INTERVAL_NS && *left < lease.ttl);
        }
    }
}

struct Run {
    rng: Prng,
    now: u64,
    lessor: Lessor,
    model: Model,
    checkpoints: u64,
}

impl Run {
    fn step(&mut self) {
        // Mostly moments, now and then minutes.
        let pauses = [1, 1, 1, SECOND_NS, SECOND_NS, SECOND_NS, 400 * SECOND_NS];
        let pause = pauses[self.rng.below(7) as usize];
        self.now += self.rng.below(pause);
        let (id, now) = (LeaseId(self.rng.below(12).cast_signed() - 4), self.now);
        match self.rng.below(20) {
            0..4 => {
                let ttl = 1 + [3, 30, 2000][self.rng.below(3) as usize];
                let ttl = 1 + self.rng.below(ttl).cast_signed();
                self.lessor.grant(id, ttl, 0, Instant::from_nanos(now));
                let mut lease = Lease {
                    ttl,
                    remaining_ttl: 0,
                    deadline: 0,
                    is_leaving: false,
                    has_ended: false,
                    is_noted: false,
                };
                lease.begin(now, 0);
                self.model.leases.insert(id, lease);
            }
            4 => {
                self.lessor.revoke(id);
                self.model.leases.remove(&id);
            }
            5 => {
                self.lessor.retry(id, Instant::from_nanos(now));
                if let Some(lease) = self.model.leases.get_mut(&id).filter(|lease| lease.is_leaving) {
                    (lease.is_leaving, lease.deadline) = (false, now + RETRY_NS);
                }
            }
            6 if self.rng.chance(1, 3) => self.change_leader(),
            7 => {
                self.model.confirmed_until = now + self.rng.below(100 * SECOND_NS);
                self.lessor.confirm(Instant::from_nanos(self.model.confirmed_until));
            }
            8..14 => {
                assert_eq!(self.lessor.renew(id, Instant::from_nanos(now), false), self.model.renew(id, now))
            }
            14 => self.checkpoint(id, 0),
            _ => {
                let due = self.lessor.take_due(Instant::from_nanos(now));
                self.model.take_due(&due, now);
                for (id, left) in due.checkpoints {
                    self.checkpoints += 1;
                    // The entry may be lost.
                    if self.rng.chance(3, 4) {
                        self.checkpoint(id, left);
                    }
                }
            }
        }
        self.compare();
    }

    fn change_leader(&mut self) {
        self.model.leads = self.rng.chance(3, 4);
        if self.model.leads {
            self.lessor.promote(Instant::from_nanos(self.now), Duration::from_nanos(EXTENSION_NS));
            self.model.confirmed_until = 0;
            self.model.leases.values_mut().for_each(|lease| lease.begin(self.now, EXTENSION_NS));
        } else {
            self.lessor.demote();
        }
    }

    fn checkpoint(&mut self, id: LeaseId, remaining_ttl: i64) {
        self.lessor.checkpoint(id, remaining_ttl, Instant::from_nanos(self.now));
        if let Some(lease) = self.model.leases.get_mut(&id) {
            lease.remaining_ttl = remaining_ttl;
            lease.is_noted &= remaining_ttl > 0;
        }
    }

    fn compare(&self) {
        let ids: Vec<LeaseId> = self.model.leases.keys().copied().collect();
        let mut listed = self.lessor.list(None, 3);
        while let Some((_, last)) = listed.last().copied()
            && listed.len() < ids.len()
        {
            listed.extend(self.lessor.list(Some(last), 3));
        }
        assert_eq!(listed.iter().map(|(_, id)| *id).collect::<Vec<_>>(), ids);
        for id in ids {
            assert_eq!(
                self.lessor.lifetime(id, Instant::from_nanos(self.now)),
                self.model.lifetime(id, self.now),
                "{id}"
            );
        }
        let state = self.lessor.state.lock();
        assert_eq!(state.order.len() + state.revoking.len(), state.timers.len());
    }
}

#[test]
fn leases_end_neither_early_nor_never() {
    let mut checkpoints = 0;
    for seed in 0..300 {
        let lessor = Lessor::new(seed % 2 == 1);
        let mut run = Run { rng: Prng::new(seed), now: 0, lessor, model: Model::default(), checkpoints: 0 };
        let steps = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            (0..400).for_each(|_| run.step());
        }));
        assert!(steps.is_ok(), "seed {seed}");
        assert!(seed % 2 == 1 || run.checkpoints == 0);
        checkpoints += run.checkpoints;
    }
    assert!(checkpoints > 100, "{checkpoints} checkpoints");
}

#[test]
fn many_that_end_together_are_handed_out_piece_by_piece() {
    let lessor = Lessor::new(false);
    lessor.promote(Instant::ZERO, Duration::ZERO);
    let count = 3 * REVOKING_MAX;
    (0..count).for_each(|id| lessor.grant(LeaseId(id as i64), 2, 0, Instant::ZERO));
    let now = 2 * SECOND_NS;
    assert_eq!(lessor.due_at(), Some(Instant::from_nanos(now)));
    let mut gone = 0;
    while gone < count {
        let due = lessor.take_due(Instant::from_nanos(now));
        assert_eq!(
            (due.expired.len(), lessor.due_at()),
            (REVOKING_MAX, None),
            "no more before they are gone"
        );
        assert_eq!(lessor.take_due(Instant::from_nanos(now)), Due::default());
        gone += due.expired.len();
        due.expired.into_iter().for_each(|id| lessor.revoke(id));
    }
    assert_eq!((lessor.take_due(Instant::from_nanos(now)), lessor.due_at()), (Due::default(), None));
}

#[test]
fn a_round_that_took_long_confirms_what_was_asked_for_before_its_end() {
    let lessor = Lessor::new(false);
    lessor.grant(LeaseId(7), 10, 0, Instant::ZERO);
    lessor.promote(Instant::ZERO, Duration::ZERO);
    lessor.confirm(Instant::from_nanos(2 * SECOND_NS));
    assert_eq!(lessor.renew(LeaseId(7), Instant::from_nanos(3 * SECOND_NS), false), Renewal::NotPrimary);
    assert_eq!(
        lessor.renew(LeaseId(7), Instant::from_nanos(3 * SECOND_NS), true),
        Renewal::Renewed { ttl: 10 }
    );
    // Its ten seconds began when the others last vouched for this member.
    assert_eq!(
        lessor.lifetime(LeaseId(7), Instant::from_nanos(3 * SECOND_NS)),
        Ok(Some(Lifetime { granted: 10, left: 9 }))
    );
}
