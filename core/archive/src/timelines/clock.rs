//! The clock that dates a member's entries, and what it learns about its own errors.
//!
//! The monotonic clock shows each step of the wall clock. Times are archived as the wall clock gave them; a
//! [`Correction`] tells a restore about those that a later step has put in doubt.

use std::collections::BTreeMap;
use std::time::Duration;
use stdx::Instant;
use types::Voters;

/// Clocks that differ by less are taken as equal.
pub(crate) const TOLERANCE_US: u64 = 1_000_000;
/// More than two probes.
const PEERS_SETTLE_TIME: Duration = Duration::from_secs(10);
/// Steps within this time may be attempts at one correction, as from a saved time and then from NTP.
const SERIES_US: u64 = 3600 * 1_000_000;
const SPANS_MAX: usize = 64;
const RUNS_MAX: usize = 32;

/// The times from `from_us` to `to_us` on the entries after `after` up to `last` came from a clock that was then stepped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Correction {
    pub after: u64,
    pub last: u64,
    pub from_us: u64,
    pub to_us: u64,
    /// What to add to them to get the time of the stepped clock.
    pub shift_us: i64,
    /// The clock had the shifted time both before and afterwards. Otherwise either time may be the right one.
    pub is_certain: bool,
    /// Of two corrections of the same times, the higher counts.
    pub serial: u64,
}

/// A stretch without a step.
#[derive(Clone, Copy, Debug)]
struct Span {
    /// The wall clock minus the monotonic one.
    offset_us: i64,
    /// Monotonic times.
    began_us: u64,
    ended_us: u64,
    /// The lowest and the highest time given.
    from_us: u64,
    to_us: u64,
    /// The applied index when it began.
    after: u64,
}

fn are_equal(a_us: i64, b_us: i64) -> bool {
    a_us.abs_diff(b_us) <= TOLERANCE_US
}

#[derive(Debug, Default)]
pub(crate) struct Clock {
    /// Oldest first; the last is open.
    spans: Vec<Span>,
    steps: u64,
    /// The offset that most peers agree on, if they are a quorum.
    peers_us: Option<i64>,
    /// From when on that is believed: probes take a while to show that the peers were stepped again.
    peers_from: Instant,
    /// How far this host's clock is ahead of that.
    skew_us: i64,
    /// The index ranges whose objects carry this clock's times.
    runs: Vec<(u64, u64)>,
}

impl Clock {
    /// The time for what follows the entry `applied`: the host's, unless a quorum of the members has another.
    pub fn read(&mut self, now: Instant, wall_us: u64, applied: u64) -> u64 {
        let now_us = now.as_nanos() / 1000;
        let own_us = wall_us.cast_signed().saturating_sub_unsigned(now_us);
        let offset_us = self
            .peers_us
            .filter(|peers_us| peers_us.abs_diff(own_us) > 2 * TOLERANCE_US && now >= self.peers_from)
            .unwrap_or(own_us);
        self.skew_us = own_us.saturating_sub(offset_us);
        let time_us = now_us.saturating_add_signed(offset_us);
        match self.spans.last_mut() {
            Some(span) if are_equal(span.offset_us, offset_us) => {
                span.ended_us = span.ended_us.max(now_us);
                (span.from_us, span.to_us) = (span.from_us.min(time_us), span.to_us.max(time_us));
            }
            last => {
                self.steps += u64::from(last.is_some());
                if self.spans.len() == SPANS_MAX {
                    self.spans.remove(0);
                }
                let (began_us, ended_us, from_us, to_us) = (now_us, now_us, time_us, time_us);
                self.spans.push(Span { offset_us, began_us, ended_us, from_us, to_us, after: applied });
            }
        }
        time_us
    }

    /// Takes the peers' wall clocks minus this host's monotonic one, in a cluster of so many `members`.
    pub fn set_peers(&mut self, offsets_us: &[i64], members: usize, now: Instant) {
        // Every member has a clock, whether or not it may vote in Raft.
        let is_shared = |offset_us: &&i64| {
            offsets_us.iter().filter(|other_us| are_equal(**other_us, **offset_us)).count()
                >= Voters::quorum_of(members)
        };
        let shared = offsets_us.iter().find(is_shared).copied();
        if self.peers_us.is_some_and(|old_us| shared.is_none_or(|new_us| !are_equal(old_us, new_us))) {
            self.peers_from = now + PEERS_SETTLE_TIME;
        }
        self.peers_us = shared;
    }

    /// How far this host's clock is ahead of the quorum's; 0 while the host's is used.
    pub fn skew_us(&self) -> i64 {
        self.skew_us
    }

    /// The number of steps so far, and the size of the last.
    pub fn steps(&self) -> (u64, i64) {
        let [.., before, after] = self.spans[..] else { return (0, 0) };
        (self.steps, after.offset_us.saturating_sub(before.offset_us))
    }

    /// The earliest time that `now` has by any setting of the clock within the last `lookback`.
    pub fn earliest(&self, now: Instant, lookback: Duration) -> u64 {
        let recent = self.spans.iter().filter(|span| span.ended_us >= (now - lookback).as_nanos() / 1000);
        let offsets = recent.chain(self.spans.last()).map(|span| span.offset_us);
        (now.as_nanos() / 1000).saturating_add_signed(offsets.min().unwrap_or(0))
    }

    /// The first entry after `index` that a step follows. A segment ends there, so that its name dates all of it.
    pub fn next_step(&self, index: u64) -> Option<u64> {
        self.spans.iter().skip(1).map(|span| span.after).find(|after| *after > index)
    }

    /// The entries after `from` up to `to`, or the state at `to`, go into the archive with this clock's times.
    pub fn dates(&mut self, from: u64, to: u64) {
        match self.runs.iter_mut().find(|run| run.0 <= to && from <= run.1) {
            Some(run) => *run = (run.0.min(from), run.1.max(to)),
            None => self.runs.push((from, to)),
        }
        if self.runs.len() > RUNS_MAX {
            let oldest = self.runs.remove(0);
            self.runs[0] = (self.runs[0].0.min(oldest.0), self.runs[0].1.max(oldest.1));
        }
    }

    /// The corrections of all that was archived before the last step.
    pub fn corrections(&self) -> Vec<Correction> {
        let (detours, mut corrections) = (self.detours(), Vec::new());
        for (position, pair) in self.spans.windows(2).enumerate() {
            let span = pair[0];
            let detour = detours.get(&position);
            let offsets_us = detour.map_or_else(|| self.later_offsets(position, &detours), |it| vec![*it]);
            for offset_us in offsets_us {
                let shift_us = offset_us.saturating_sub(span.offset_us);
                let shift_us = if are_equal(shift_us, 0) { 0 } else { shift_us };
                let is_certain = shift_us == 0 || detour.is_some();
                let (from_us, to_us, serial) = (span.from_us, span.to_us, self.steps);
                let overlaps = self.runs.iter().map(|run| (run.0.max(span.after), run.1.min(pair[1].after)));
                corrections.extend(overlaps.filter(|(after, last)| after <= last).map(|(after, last)| {
                    Correction { after, last, from_us, to_us, shift_us, is_certain, serial }
                }));
            }
        }
        corrections
    }

    /// The offsets that may be the right ones for the span at `position`: the next, and the one that a series of steps
    /// ended with. A setting that the clock returned to is in no such series.
    fn later_offsets(&self, position: usize, detours: &BTreeMap<usize, i64>) -> Vec<i64> {
        let later = (position + 1..self.spans.len()).filter(|later| !detours.contains_key(later));
        let mut later = later.map(|later| self.spans[later]);
        let next = later.next().expect("the open span is no detour");
        if are_equal(next.offset_us, self.spans[position].offset_us) {
            return vec![next.offset_us];
        }
        let last = later.rfind(|span| span.began_us.saturating_sub(next.began_us) < SERIES_US);
        let last_us = last.map(|span| span.offset_us).filter(|last_us| !are_equal(*last_us, next.offset_us));
        std::iter::once(next.offset_us).chain(last_us).collect()
    }

    /// The spans that lie between two with equal offsets, each with that offset. If the clock went back and forth, the
    /// offset that it had longest is the right one.
    fn detours(&self) -> BTreeMap<usize, i64> {
        let mut detours = BTreeMap::new();
        loop {
            let left = || (0..self.spans.len()).filter(|position| !detours.contains_key(position));
            let enclosing = left().filter_map(|first| {
                let offset_us = self.spans[first].offset_us;
                let is_same = |position: &usize| are_equal(self.spans[*position].offset_us, offset_us);
                let last = left().rfind(is_same)?;
                let inside: Vec<_> = left().filter(|it| (first..last).contains(it) && !is_same(it)).collect();
                let lasted =
                    left().filter(is_same).map(|it| self.spans[it].ended_us - self.spans[it].began_us);
                (!inside.is_empty()).then(|| (lasted.sum::<u64>(), inside, offset_us))
            });
            let Some((_, inside, offset_us)) = enclosing.max() else { return detours };
            detours.extend(inside.into_iter().map(|position| (position, offset_us)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND_US: u64 = 1_000_000;

    /// The shift in seconds and the certainty for each closed span, of spans given by their error and length in seconds.
    fn corrections(spans: &[(i64, u64)]) -> Vec<(i64, bool)> {
        let (mut clock, mut now) = (Clock::default(), 0);
        for (error, seconds) in spans {
            for _ in 0..*seconds {
                now += 1;
                let wall_us = (now + 1_000_000_u64).saturating_add_signed(*error) * SECOND_US;
                clock.read(Instant::from_nanos(now * SECOND_US * 1000), wall_us, now);
            }
        }
        clock.dates(0, now);
        clock.corrections().iter().map(|it| (it.shift_us / 1_000_000, it.is_certain)).collect()
    }

    #[test]
    fn only_a_clock_that_returns_proves_an_error() {
        assert_eq!(corrections(&[(0, 9)]), []);
        assert_eq!(corrections(&[(-500, 3), (0, 9)]), [(500, false)]);
        assert_eq!(corrections(&[(-500, 3), (-90, 3), (0, 9)]), [(410, false), (500, false), (90, false)]);
        assert_eq!(corrections(&[(0, 9), (60, 90), (0, 1)]), [(0, true), (-60, true)]);
        assert_eq!(
            corrections(&[(7, 2), (0, 9), (60, 1), (-9, 1), (0, 1)]),
            [(-7, false), (0, true), (-60, true), (9, true)]
        );
        assert_eq!(corrections(&[(60, 2), (0, 9), (60, 2), (0, 9)]), [(-60, false), (0, true), (-60, true)]);
    }

    #[test]
    fn a_quorum_of_clocks_overrules_the_hosts() {
        let read = |peers: &[i64], members| {
            let mut clock = Clock::default();
            clock.set_peers(
                &peers.iter().map(|it| it * 1_000_000).collect::<Vec<_>>(),
                members,
                Instant::ZERO,
            );
            clock.read(Instant::ZERO, 500 * SECOND_US, 0) / SECOND_US
        };
        assert_eq!([read(&[90, 90], 3), read(&[90, 90, 7, 90], 5)], [90, 90]);
        assert_eq!([read(&[90], 2), read(&[90, 70], 3), read(&[90, 90], 5), read(&[501, 501], 3)], [500; 4]);
    }
}
