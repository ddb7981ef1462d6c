//! Turns the samples of a run into figures and a time series.

use std::ops::Range;
use std::time::Duration;

use super::clock::{Clock, Sample};
use super::lists::Lists;
use super::maintenance::SCHEDULE;
use super::meter::Peaks;
use super::probe::{CalmWindows, Probes};
use super::series::{CURVES, curves, latencies, windows};
use super::stalls::{self, Circumstances};
use super::traffic::Traffic;
use crate::harness::figures::{CALM_WINDOWS, MIB, RAFT_CPU, SERIES, TIME};
use crate::harness::run::Run;

/// When an operation started.
pub(crate) const START: &str = "start, s";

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
    run.add("", "keys expired", traffic.observations.expired() as f64);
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

fn is_outside(sample: &Sample, operations: &[Range<Duration>], recovery: Duration) -> bool {
    operations.iter().all(|time| sample.done < time.start || sample.due > time.end + recovery)
}

/// Counts as part of an operation, because the member works off its backlog.
const RECOVERY_SECONDS: u32 = 10;
/// A figure that every run has, unless it is of a version that did not simulate the watch cache.
pub(crate) const PROGRESS_REQUESTS: &str = "progress requests";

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
