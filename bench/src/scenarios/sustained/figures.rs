//! Turns the samples of a run into figures and a time series.

use std::ops::Range;
use std::time::Duration;

use super::lists::Lists;
use super::maintenance::SCHEDULE;
use super::meter::{Peaks, Reading};
use super::probe::{CalmWindows, Probes};
use super::stalls::{self, Circumstances};
use super::traffic::Traffic;
use super::{Clock, NAME, PROGRESS_REQUESTS};
use crate::harness::latencies::Latencies;
use crate::harness::run::{MIB, RAFT_CPU, Run, TIME};
use crate::report::data::{CALM_WINDOWS, SERIES};

/// The figures of each window.
pub(super) const CURVES: [&str; 4] = [
    "write p99, ms",
    "event p99, ms",
    "CPU of all members, % of one CPU",
    "anonymous memory of the largest member, MiB",
];
/// When an operation started.
pub(super) const START: &str = "start, s";

/// A request or an event, in time since the start of the run.
#[derive(Clone, Copy)]
pub(super) struct Sample {
    pub(super) due: Duration,
    pub(super) done: Duration,
}

impl Sample {
    pub(super) fn latency(&self) -> Duration {
        self.done.saturating_sub(self.due)
    }

    pub(super) fn overlaps(&self, time: &Range<Duration>) -> bool {
        self.due <= time.end && time.start <= self.done
    }
}

pub(super) fn windows(clock: Clock) -> impl Iterator<Item = Range<Duration>> {
    let count = clock.length.div_duration_f64(WINDOW).ceil() as u32;
    (0..count).map(move |index| clock.length * index / count..clock.length * (index + 1) / count)
}

/// Takes the samples that completed in a window; the time series has those that were due in it.
pub(super) fn print_progress(time: Duration, writes: &[Sample], events: &[Sample], bounds: &[Reading]) {
    let [write, event, cpu, memory] = curves(writes, events, bounds, |_| true);
    eprintln!(
        "{NAME}: {time:>4.0?}  write p99 {write:6.1} ms  event p99 {event:6.1} ms  CPU {cpu:3.0}%  anonymous {memory:4.0} MiB"
    );
}

pub(super) fn print_stalls(
    clock: Clock,
    traffic: &Traffic,
    lists: &Lists,
    operations: &[Range<Duration>],
    probes: &Probes,
) {
    let compactions = traffic.compactions.times.iter().map(|time| ("compaction", time.clone()));
    let operations = SCHEDULE.iter().zip(operations).map(|((name, _), time)| (*name, time.clone()));
    let circumstances = Circumstances {
        activities: compactions.chain(operations).collect(),
        recovery: clock.scaled(RECOVERY_SECONDS),
        list_pages: &lists.pages,
        probes,
    };
    stalls::print(&traffic.writes, &traffic.write_members, &circumstances);
}

pub(super) fn add_figures(
    run: &mut Run<'_>,
    clock: Clock,
    traffic: &Traffic,
    lists: &Lists,
    operations: &[Range<Duration>],
    probes: &Probes,
) {
    run.add("", "writes/s offered", f64::from(run.extent.write_rate));
    add_costs(run, traffic);
    let calm = CalmWindows::new(&probes.fsyncs, clock.length);
    let is_outside = |sample: &Sample| is_outside(sample, operations, clock.scaled(RECOVERY_SECONDS));
    for (part, samples) in
        [("writes", &traffic.writes), ("events", &traffic.events), ("cached gets", &traffic.gets)]
    {
        run.add_latencies(part, &latencies(samples, |_| true));
        run.add_latencies(&format!("{part} outside maintenance"), &latencies(samples, is_outside));
        let while_calm = latencies(samples, |sample| is_outside(sample) && calm.contain(sample));
        run.add_latencies(&format!("{part} while the disk is calm"), &while_calm);
    }
    run.add("", CALM_WINDOWS, calm.percent());
    run.add_latencies("probe fsync", &latencies(&probes.fsyncs, |_| true));
    run.add_latencies("probe oversleep", &latencies(&probes.oversleeps, |_| true));
    run.add_latencies("list pages", &latencies(&lists.pages, |_| true));
    for ((name, _), time) in SCHEDULE.iter().zip(operations) {
        run.add(name, TIME, (time.end - time.start).as_secs_f64() * 1000.0);
        run.add(&format!("{SERIES}{name}"), START, time.start.as_secs_f64());
    }
    run.add("", "retries", (traffic.retries + lists.retries) as f64);
    run.add("", "watches resumed", traffic.resumed_watches as f64);
    run.add("", PROGRESS_REQUESTS, traffic.progress_requests as f64);
    run.add("", "gets sent to etcd after a cache timeout", traffic.cache_timeouts as f64);
    run.add("", "elections", traffic.elections as f64);
    run.add("", "compactions held back", traffic.compactions.held_back as f64);
    run.add("", "keys expired", traffic.history.expired() as f64);
    for (window, bounds) in windows(clock).zip(traffic.readings.windows(2)) {
        let values = curves(&traffic.writes, &traffic.events, bounds, |sample| window.contains(&sample.due));
        for (name, value) in CURVES.into_iter().zip(values) {
            run.add(&format!("{SERIES}{:.1} s", window.end.as_secs_f64()), name, value);
        }
    }
}

fn add_costs(run: &mut Run<'_>, traffic: &Traffic) {
    let [first, .., last] = &traffic.readings[..] else { return };
    let peak_mib = |bytes: fn(&Peaks) -> f64| {
        traffic.readings[1..].iter().map(|reading| bytes(&reading.peaks) / MIB).fold(0.0, f64::max)
    };
    run.add("all members", "server CPU, s", last.cpu_seconds - first.cpu_seconds);
    run.add("all members", "bytes written, MiB", (last.written_bytes - first.written_bytes) / MIB);
    run.add("", "peak anonymous memory, MiB", peak_mib(|peaks| peaks.anonymous_bytes));
    run.add("", "peak RSS, MiB", peak_mib(|peaks| peaks.resident_bytes));
    run.add("", "peak file size, MiB", peak_mib(|peaks| peaks.file_bytes));
    run.add("", "final file size, MiB", last.file_bytes / MIB);
    run.add("", "load generator CPU, s", last.own_seconds - first.own_seconds);
    if let Some((first, last)) = first.raft_seconds.zip(last.raft_seconds) {
        run.add("", RAFT_CPU, (last - first) * 1e6 / traffic.writes.len() as f64);
    }
}

/// The values of [`CURVES`] between two readings.
fn curves(
    writes: &[Sample],
    events: &[Sample],
    bounds: &[Reading],
    counts: impl Fn(&Sample) -> bool,
) -> [f64; 4] {
    let (start, end) = (bounds[0], bounds[1]);
    let p99 = |samples| latencies(samples, &counts).exceeded_by_ms(100);
    let cpus = (end.cpu_seconds - start.cpu_seconds) / (end.time - start.time).as_secs_f64();
    [p99(writes), p99(events), cpus * 100.0, end.peaks.anonymous_bytes / MIB]
}

fn latencies(samples: &[Sample], counts: impl Fn(&Sample) -> bool) -> Latencies {
    let us = |sample: &Sample| u32::try_from(sample.latency().as_micros()).unwrap_or(u32::MAX);
    Latencies::new(samples.iter().filter(|sample| counts(sample)).map(us).collect())
}

fn is_outside(sample: &Sample, operations: &[Range<Duration>], recovery: Duration) -> bool {
    operations.iter().all(|time| sample.done < time.start || sample.due > time.end + recovery)
}

const WINDOW: Duration = Duration::from_secs(5);
/// Counts as part of an operation, because the member works off its backlog.
const RECOVERY_SECONDS: u32 = 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maintenance_includes_requests_in_flight_and_the_recovery() {
        let at = Duration::from_secs;
        let check = |(due, done)| {
            is_outside(&Sample { due: at(due), done: at(done) }, &[at(10)..at(20), at(50)..at(60)], at(5))
        };
        assert_eq!(
            [(8, 9), (9, 30), (24, 26), (26, 27), (55, 56)].map(check),
            [true, false, false, true, false]
        );
    }
}
