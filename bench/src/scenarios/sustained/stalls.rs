//! Lists the longest write stalls of a run, with what else happened during each.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use super::clock::Sample;
use super::constants::{MEMBERS, NAME};
use super::probe::Probes;

/// An operation's name, and when it ran.
pub(super) type Activity = (&'static str, Range<Duration>);

/// What a stall is compared with.
pub(super) struct Circumstances<'a> {
    pub(super) activities: Vec<Activity>,
    /// For how long after its end an activity is still named.
    pub(super) recovery: Duration,
    pub(super) list_pages: &'a [Sample],
    pub(super) probes: &'a Probes,
}

/// Slow writes whose lifetimes overlap.
struct Stall {
    time: Range<Duration>,
    writes: usize,
    slowest: Duration,
    members: BTreeSet<usize>,
}

/// `members` has, for each write, the member that it was first sent to.
pub(super) fn print(writes: &[Sample], members: &[usize], circumstances: &Circumstances<'_>) {
    let stalls = merge(writes, members);
    eprintln!("{NAME}: {} stalls of writes slower than {SLOW_WRITE:?}, the longest first", stalls.len());
    for stall in stalls.iter().take(PRINTED) {
        eprintln!("{NAME}:   {}", describe(stall, circumstances));
    }
}

/// Returns the longest first.
fn merge(writes: &[Sample], members: &[usize]) -> Vec<Stall> {
    let mut slow: Vec<_> =
        writes.iter().zip(members).filter(|(write, _)| write.latency() > SLOW_WRITE).collect();
    slow.sort_by_key(|(write, _)| write.due);
    let mut stalls: Vec<Stall> = Vec::new();
    for (write, &member) in slow {
        match stalls.last_mut().filter(|stall| write.overlaps(&stall.time)) {
            Some(stall) => {
                stall.time.end = stall.time.end.max(write.done);
                stall.writes += 1;
                stall.slowest = stall.slowest.max(write.latency());
                stall.members.insert(member);
            }
            None => {
                let (time, slowest) = (write.due..write.done, write.latency());
                stalls.push(Stall { time, writes: 1, slowest, members: [member].into() });
            }
        }
    }
    stalls.sort_by_key(|stall| Reverse(stall.time.end - stall.time.start));
    stalls
}

fn describe(stall: &Stall, circumstances: &Circumstances<'_>) -> String {
    let Stall { time, writes, slowest, members } = stall;
    let ms = |duration: Duration| duration.as_secs_f64() * 1000.0;
    let longest_ms = |samples: &[Sample]| {
        let longest = samples.iter().filter(|sample| sample.overlaps(time)).map(Sample::latency).max();
        longest.map_or_else(|| "none".to_owned(), |longest| format!("{:.1} ms", ms(longest)))
    };
    let named = |(name, ran): &Activity| match time.start.checked_sub(ran.end) {
        None => (ran.start <= time.end).then(|| format!("; during {name}")),
        Some(gap) => {
            (gap <= circumstances.recovery).then(|| format!("; {:.2} s after {name}", gap.as_secs_f64()))
        }
    };
    let has_list = circumstances.list_pages.iter().any(|page| page.overlaps(time));
    format!(
        "at {:6.2} s for {:5.0} ms: {writes} writes of up to {:.0} ms to {}; probe fsync {}, oversleep {}{}{}",
        time.start.as_secs_f64(),
        ms(time.end - time.start),
        ms(*slowest),
        members.iter().map(|member| MEMBER_NAMES[*member]).collect::<Vec<_>>().join(", "),
        longest_ms(&circumstances.probes.fsyncs),
        longest_ms(&circumstances.probes.oversleeps),
        circumstances.activities.iter().filter_map(named).collect::<String>(),
        if has_list { "; during a list" } else { "" },
    )
}

/// By their roles at the start.
const MEMBER_NAMES: [&str; MEMBERS] = ["leader", "follower 1", "follower 2"];
const SLOW_WRITE: Duration = Duration::from_millis(10);
const PRINTED: usize = 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlapping_slow_writes_are_one_stall_with_its_circumstances() {
        let at = Duration::from_millis;
        let sample = |(due, done)| Sample { due: at(due), done: at(done) };
        let writes = [(100, 120), (1050, 1300), (1000, 1100), (1060, 1062)].map(sample);
        let probes = Probes {
            fsyncs: [(500, 900), (990, 1090), (1110, 1111)].map(sample).into(),
            oversleeps: vec![sample((1200, 1202))],
        };
        let activities = vec![("compaction", at(490)..at(500)), ("snapshot", at(1200)..at(2000))];
        let circumstances = Circumstances { activities, recovery: at(600), list_pages: &[], probes: &probes };
        let lines: Vec<_> =
            merge(&writes, &[1, 2, 0, 1]).iter().map(|it| describe(it, &circumstances)).collect();
        assert_eq!(
            lines,
            [
                "at   1.00 s for   300 ms: 2 writes of up to 250 ms to leader, follower 2; \
                 probe fsync 100.0 ms, oversleep 2.0 ms; 0.50 s after compaction; during snapshot",
                "at   0.10 s for    20 ms: 1 writes of up to 20 ms to follower 1; probe fsync none, oversleep none",
            ]
        );
    }
}
