//! Probes the disk with fsyncs, waits until it is idle, and empties the page cache.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::fs::{Advice, fadvise};

use crate::harness::extent::Extent;
use crate::harness::figures::median;
use crate::harness::scratch::Scratch;

/// An fsync that takes longer shows that the disk is busy.
pub(crate) const STALL: Duration = Duration::from_millis(50);
const CALM_MAX: Duration = Duration::from_secs(10);
/// The longest wait, in calm periods.
const PATIENCE: u32 = 12;
const PROBE_PAUSE: Duration = Duration::from_millis(10);

/// Returns once no fsync has stalled for five times `--seconds`, or with a warning if the stalls go on.
///
/// A virtual disk can stall long after gigabytes were written and fsynced.
pub(crate) fn wait_for_disk(extent: &Extent) -> anyhow::Result<()> {
    if extent.is_short {
        return Ok(());
    }
    eprintln!("  waiting for the disk to settle");
    let scratch = Scratch::create(&extent.dir, "settle")?;
    let mut file = Synced::create(&scratch.path().join("probe"))?;
    let probe = || {
        let began = Instant::now();
        std::thread::sleep(PROBE_PAUSE);
        file.sync().map(|()| began.elapsed())
    };
    if !settles(Duration::from_secs_f64(5.0 * extent.seconds).min(CALM_MAX), probe)? {
        eprintln!("  warning: fsyncs still take over {STALL:?}, which the latencies will include");
    }
    Ok(())
}

/// Whether a period of `calm` passes without a stall. `probe` pauses, fsyncs, and returns the time of both.
fn settles(calm: Duration, mut probe: impl FnMut() -> std::io::Result<Duration>) -> std::io::Result<bool> {
    let (mut waited, mut stalled_at) = (Duration::ZERO, Duration::ZERO);
    while waited < stalled_at + calm {
        if waited >= PATIENCE * calm {
            return Ok(false);
        }
        let took = probe()?;
        waited += took;
        if took > PROBE_PAUSE + STALL {
            stalled_at = waited;
        }
    }
    Ok(true)
}

/// A file that grows no more, to be synced page by page.
pub(crate) struct Synced {
    file: File,
    syncs: u64,
}

impl Synced {
    const PAGES: u64 = 256;
    const PAGE: [u8; 4096] = [7; 4096];

    pub(crate) fn create(path: &Path) -> std::io::Result<Synced> {
        let file = File::create(path)?;
        (0..Synced::PAGES).try_for_each(|number| file.write_all_at(&Synced::PAGE, number * 4096))?;
        file.sync_all()?;
        Ok(Synced { file, syncs: 0 })
    }

    /// Writes the next 4 KiB and waits until they are on the disk.
    pub(crate) fn sync(&mut self) -> std::io::Result<()> {
        self.file.write_all_at(&Synced::PAGE, self.syncs % Synced::PAGES * 4096)?;
        self.syncs += 1;
        self.file.sync_data()
    }
}

/// The median time of a sync after 4 KiB were written over what a file had.
pub(crate) fn sync_ms(extent: &Extent) -> anyhow::Result<f64> {
    let path = extent.dir.join("sync");
    let mut file = Synced::create(&path)?;
    let (begin, mut times) = (Instant::now(), Vec::new());
    while times.is_empty() || begin.elapsed().as_secs_f64() < extent.seconds / 20.0 {
        let began = Instant::now();
        file.sync()?;
        times.push(began.elapsed().as_secs_f64() * 1000.0);
    }
    std::fs::remove_file(path)?;
    Ok(median(&times).unwrap_or_default())
}

/// Removes the files below `path` from the page cache.
pub(crate) fn evict(path: &Path) -> anyhow::Result<()> {
    if path.is_dir() {
        return std::fs::read_dir(path)?.try_for_each(|entry| evict(&entry?.path()));
    }
    let file = File::open(path)?;
    file.sync_data()?;
    Ok(fadvise(file, 0, None, Advice::DontNeed)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_restarts_the_calm_period_and_endless_stalls_end_the_wait() {
        let run = |stalls: fn(u32) -> bool| {
            let mut probes = 0;
            let probe = || {
                probes += 1;
                Ok(Duration::from_millis(if stalls(probes) { 1000 } else { 10 }))
            };
            (settles(Duration::from_secs(1), probe).unwrap(), probes)
        };
        assert_eq!(run(|_| false), (true, 100));
        assert_eq!(run(|probe| probe == 50), (true, 150));
        assert_eq!(run(|_| true), (false, PATIENCE));
    }
}
