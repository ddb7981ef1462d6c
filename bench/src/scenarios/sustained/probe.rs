//! Probes the disk and the scheduler alongside the members, to tell their stalls from the server's.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Context;
use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

use super::clock::Sample;
use super::shared::Shared;

pub(super) struct Probes {
    pub(super) fsyncs: Vec<Sample>,
    /// From when a sleep should have ended until it did.
    pub(super) oversleeps: Vec<Sample>,
}

/// Creates the file for [`fsyncs`], preallocated as a WAL segment is.
pub(super) fn create_file(directory: &Path) -> anyhow::Result<File> {
    let file = File::create(directory.join("probe")).context("create the probe's file")?;
    match fallocate(&file, FallocateFlags::empty(), 0, FILE_BYTES) {
        Err(Errno::OPNOTSUPP) => file.set_len(FILE_BYTES)?,
        outcome => outcome.context("preallocate the probe's file")?,
    }
    file.sync_all()?;
    Ok(file)
}

/// Appends a block and fdatasyncs it, repeatedly, until the run stops.
pub(super) fn fsyncs(shared: &Shared, file: &File) -> anyhow::Result<Vec<Sample>> {
    let mut samples = Vec::new();
    sleep(shared.clock.start.saturating_duration_since(Instant::now()));
    while !*shared.is_stopped.borrow() {
        let (due, offset) = (shared.clock.now(), (samples.len() * BLOCK.len()) as u64);
        file.write_all_at(&BLOCK, offset).and_then(|()| file.sync_data()).context("probe the disk")?;
        samples.push(Sample { due, done: shared.clock.now() });
        sleep(FSYNC_PAUSE);
    }
    Ok(samples)
}

/// Sleeps repeatedly until the run stops. On a thread of its own, it shows whether the whole VM stalled during a slow fsync.
pub(super) fn oversleeps(shared: &Shared) -> Vec<Sample> {
    let mut samples = Vec::new();
    sleep(shared.clock.start.saturating_duration_since(Instant::now()));
    while !*shared.is_stopped.borrow() {
        let due = shared.clock.now() + TIMER_INTERVAL;
        sleep(TIMER_INTERVAL);
        samples.push(Sample { due, done: shared.clock.now() });
    }
    samples
}

/// For each [`WINDOW`] of a run, whether no fsync of the probe was slow in it or within [`MARGIN`] of it.
pub(super) struct CalmWindows(Vec<bool>);

impl CalmWindows {
    pub(super) fn new(fsyncs: &[Sample], length: Duration) -> CalmWindows {
        let mut are_calm = vec![true; length.div_duration_f64(WINDOW).ceil() as usize];
        for fsync in fsyncs.iter().filter(|fsync| fsync.latency() >= SLOW_FSYNC) {
            let Range { start, end } = windows(fsync.due.saturating_sub(MARGIN), fsync.done + MARGIN);
            are_calm.iter_mut().take(end).skip(start).for_each(|is_calm| *is_calm = false);
        }
        CalmWindows(are_calm)
    }

    /// Whether the whole lifetime of `sample` is in calm windows.
    pub(super) fn contain(&self, sample: &Sample) -> bool {
        self.0.get(windows(sample.due, sample.done)).is_some_and(|are_calm| !are_calm.contains(&false))
    }

    pub(super) fn percent(&self) -> f64 {
        100.0 * self.0.iter().filter(|is_calm| **is_calm).count() as f64 / self.0.len() as f64
    }
}

/// The indices of the windows that a period touches.
fn windows(start: Duration, end: Duration) -> Range<usize> {
    let index = |time: Duration| time.div_duration_f64(WINDOW) as usize;
    index(start)..index(end) + 1
}

const FILE_BYTES: u64 = 64 << 20;
const BLOCK: [u8; 4096] = [7; 4096];
const FSYNC_PAUSE: Duration = Duration::from_millis(20);
const TIMER_INTERVAL: Duration = Duration::from_millis(10);
const SLOW_FSYNC: Duration = Duration::from_millis(20);
const WINDOW: Duration = Duration::from_secs(1);
/// A stall can begin before the probe meets it, and leaves a backlog.
const MARGIN: Duration = Duration::from_millis(250);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_fsync_spoils_the_windows_within_its_margin() {
        let sample =
            |(due, done)| Sample { due: Duration::from_millis(due), done: Duration::from_millis(done) };
        let fsyncs = [(500, 519), (2500, 2520), (5100, 5200), (9900, 12_000)].map(sample);
        let calm = CalmWindows::new(&fsyncs, Duration::from_secs(10));
        assert_eq!(calm.percent(), 60.0);
        let samples = [(0, 1999), (1990, 2010), (1500, 3500), (4000, 4001), (6000, 6001), (13_000, 13_001)];
        assert_eq!(samples.map(|it| calm.contain(&sample(it))), [true, false, false, false, true, false]);
    }
}
