//! Compaction without being asked: when, and at which revision (`--auto-compaction-mode`,
//! `--auto-compaction-retention`).
//!
//! A state machine of its own, driven by the member's polls. The rules are those of etcd 3.7: every member takes
//! samples of the revision, and the leader compacts.

use std::collections::VecDeque;
use std::time::Duration;
use stdx::Instant;

/// What is kept of the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HistoryKept {
    /// So much time.
    Period(Duration),
    /// So many revisions.
    Revisions(i64),
}

impl HistoryKept {
    /// Time between two checks: a tenth of the period or of an hour, whichever is shorter; for revisions five minutes.
    pub fn interval(self) -> Duration {
        match self {
            Self::Period(period) => (period.min(HOUR) / SAMPLES_A_PERIOD).max(INTERVAL_MIN),
            Self::Revisions(_) => REVISIONS_INTERVAL,
        }
    }
}

/// When to compact.
#[derive(Debug)]
pub(crate) struct AutoCompaction {
    kept: HistoryKept,
    /// The time of the next check; `None` before the first.
    look_at: Option<Instant>,
    /// Revisions at the last checks, oldest first.
    samples: VecDeque<i64>,
    /// When the history was compacted last, or when the member started.
    compacted_at: Instant,
    /// The time from one compaction to the next: the whole period before the first, later at most an hour.
    rest: Duration,
    /// The revision that was compacted last.
    last_revision: i64,
}

impl AutoCompaction {
    pub fn new(kept: HistoryKept) -> Self {
        let rest = match kept {
            HistoryKept::Period(period) => period,
            HistoryKept::Revisions(_) => Duration::ZERO,
        };
        Self {
            kept,
            look_at: None,
            samples: VecDeque::new(),
            compacted_at: Instant::ZERO,
            rest,
            last_revision: 0,
        }
    }

    /// When the next check is due.
    pub fn look_at(&self) -> Option<Instant> {
        self.look_at
    }

    /// Looks, if it is time. Returns the revision to compact at; then [`AutoCompaction::finished`] must follow before the
    /// next check.
    pub fn look(&mut self, now: Instant, revision: i64, is_leader: bool) -> Option<i64> {
        let Some(at) = self.look_at else {
            self.compacted_at = now;
            self.rest(now, revision);
            return None;
        };
        if now < at {
            return None;
        }
        let due = if is_leader { self.due(now, revision) } else { None };
        if due.is_none() {
            self.rest(now, revision);
        }
        due
    }

    /// Takes the end of a compaction that [`AutoCompaction::look`] wanted. One that failed is tried again at a next check.
    pub fn finished(&mut self, now: Instant, revision: i64, compacted: Option<i64>) {
        if let Some(compacted) = compacted {
            self.compacted_at = now;
            self.last_revision = compacted;
        }
        self.rest(now, revision);
    }

    fn due(&mut self, now: Instant, revision: i64) -> Option<i64> {
        let target = match self.kept {
            HistoryKept::Revisions(kept) => Some(revision - kept).filter(|target| *target > 0),
            HistoryKept::Period(_) => self.samples.front().copied(),
        };
        let is_rested = now - self.compacted_at >= self.rest;
        let target = target.filter(|target| is_rested && *target != self.last_revision)?;
        self.rest = self.rest.min(HOUR);
        Some(target)
    }

    /// Takes a sample and waits for the next check.
    fn rest(&mut self, now: Instant, revision: i64) {
        let interval = self.kept.interval();
        if let HistoryKept::Period(period) = self.kept {
            self.samples.push_back(revision);
            if self.samples.len() as u128 > period.as_nanos() / interval.as_nanos() + 1 {
                self.samples.pop_front();
            }
        }
        self.look_at = Some(now + interval);
    }
}

const HOUR: Duration = Duration::from_secs(3600);
const SAMPLES_A_PERIOD: u32 = 10;
const REVISIONS_INTERVAL: Duration = Duration::from_secs(300);
/// For implausibly short periods.
const INTERVAL_MIN: Duration = Duration::from_millis(1);

#[cfg(test)]
mod tests {
    use super::*;
    use stdx::prng::Prng;

    const MINUTE: Duration = Duration::from_secs(60);

    /// What happens at each check when the revision at check n is `revisions[n]` and all compactions succeed at once.
    fn run(kept: HistoryKept, revisions: &[i64], leads: impl Fn(usize) -> bool) -> Vec<(usize, i64)> {
        let mut machine = AutoCompaction::new(kept);
        let interval = kept.interval();
        let mut compacted = Vec::new();
        for (look, revision) in revisions.iter().enumerate() {
            let now = Instant::from_nanos(7) + look as u32 * interval;
            if let Some(at) = machine.look(now, *revision, leads(look)) {
                compacted.push((look, at));
                machine.finished(now, *revision, Some(at));
            }
            assert_eq!(machine.look(now + Duration::from_nanos(1), *revision, true), None, "it is not time");
            assert_eq!(machine.look_at(), Some(now + interval));
        }
        compacted
    }

    #[test]
    fn the_first_period_passes_and_then_one_after_the_other() {
        let revisions: Vec<i64> = (100..160).collect();
        let expected = [(10, 100), (20, 109), (30, 119), (40, 129), (50, 139)];
        assert_eq!(run(HistoryKept::Period(10 * MINUTE), &revisions, |_| true), expected);
        assert_eq!(run(HistoryKept::Period(Duration::from_secs(5)), &revisions, |_| true), expected);
    }

    #[test]
    fn longer_periods_are_compacted_every_hour() {
        let revisions: Vec<i64> = (100..160).collect();
        let expected = [(30, 100), (40, 109), (50, 119)];
        assert_eq!(run(HistoryKept::Period(3 * HOUR), &revisions, |_| true), expected);
    }

    #[test]
    fn nothing_new_is_not_compacted_again() {
        let revisions = [5; 45];
        assert_eq!(run(HistoryKept::Period(MINUTE), &revisions, |_| true), [(10, 5)]);
        assert_eq!(run(HistoryKept::Revisions(3), &revisions, |_| true), [(1, 2)]);
        assert_eq!(run(HistoryKept::Revisions(5), &revisions, |_| true), []);
    }

    #[test]
    fn a_follower_takes_samples_and_compacts_as_soon_as_it_leads() {
        let revisions: Vec<i64> = (100..130).collect();
        let leads = |look| look >= 14;
        assert_eq!(run(HistoryKept::Period(HOUR), &revisions, leads), [(14, 103), (24, 113)]);
    }

    #[test]
    fn a_failed_compaction_is_tried_again_at_the_next_look() {
        let mut machine = AutoCompaction::new(HistoryKept::Period(10 * MINUTE));
        let interval = stdx::nanos(MINUTE);
        let look = |machine: &mut AutoCompaction, number: u64| {
            machine.look(Instant::from_nanos(number * interval), 100 + number.cast_signed(), true)
        };
        assert!((0..10).all(|number| look(&mut machine, number).is_none()));
        assert_eq!(look(&mut machine, 10), Some(100));
        // It took its time.
        machine.finished(Instant::from_nanos(10 * interval + 9), 110, None);
        assert_eq!(look(&mut machine, 11), None);
        assert_eq!(machine.look(Instant::from_nanos(11 * interval + 9), 111, true), Some(100));
    }

    /// The rules once more, looked up in the whole history instead of carried along.
    #[test]
    fn random_histories_are_compacted_as_the_rules_say() {
        for seed in 0..300 {
            let mut rng = Prng::new(seed);
            let hours = rng.below(4) + 1;
            let per_period = usize::try_from(hours).unwrap() * 10;
            let mut revision = 1;
            let revisions: Vec<i64> = (0..200)
                .map(|_| {
                    revision += i64::try_from(rng.below(3)).unwrap();
                    revision
                })
                .collect();
            let leading: Vec<bool> = (0..200).map(|_| !rng.chance(1, 3)).collect();
            let mut expected: Vec<(usize, i64)> = Vec::new();
            // What was compacted is the state of a period and one check ago.
            for look in per_period..200 {
                let old = revisions[look.saturating_sub(per_period + 1)];
                let is_rested = expected.last().is_none_or(|(last, _)| look - last >= 10);
                let is_new = expected.last().is_none_or(|(_, last)| *last != old);
                if leading[look] && is_rested && is_new {
                    expected.push((look, old));
                }
            }
            let kept = HistoryKept::Period(HOUR * u32::try_from(hours).unwrap());
            assert_eq!(run(kept, &revisions, |look| leading[look]), expected, "seed {seed}");
        }
    }
}
