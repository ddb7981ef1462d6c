//! The time series: the figures of each window of a run.

use std::ops::Range;
use std::time::Duration;

use super::clock::{Clock, Sample};
use super::constants::NAME;
use super::meter::Reading;
use crate::harness::figures::MIB;
use crate::harness::latencies::Latencies;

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

/// The values of [`CURVES`] between two readings.
pub(super) fn curves(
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

pub(super) fn latencies(samples: &[Sample], counts: impl Fn(&Sample) -> bool) -> Latencies {
    let us = |sample: &Sample| u32::try_from(sample.latency().as_micros()).unwrap_or(u32::MAX);
    Latencies::new(samples.iter().filter(|sample| counts(sample)).map(us).collect())
}

/// The figures of each window.
pub(crate) const CURVES: [&str; 4] = [
    "write p99, ms",
    "event p99, ms",
    "CPU of all members, % of one CPU",
    "anonymous memory of the largest member, MiB",
];

const WINDOW: Duration = Duration::from_secs(5);
