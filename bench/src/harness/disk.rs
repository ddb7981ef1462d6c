//! Waits for the disk to recover from loading data. A virtual disk can stall long after gigabytes were written and fsynced.

use std::time::{Duration, Instant};

use crate::harness::run::Extent;
use crate::harness::scratch::Scratch;
use crate::scenarios::lower_bounds::Synced;

/// An fsync that takes longer shows that the disk is busy.
pub(crate) const STALL: Duration = Duration::from_millis(50);
const CALM_MAX: Duration = Duration::from_secs(10);
/// The longest wait, in calm periods.
const PATIENCE: u32 = 12;
const PROBE_PAUSE: Duration = Duration::from_millis(10);

/// Returns once no fsync has stalled for five times `--seconds`, or with a warning if the stalls go on.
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
