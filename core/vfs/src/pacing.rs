//! The one rule by which background I/O leaves the disk to the WAL.
//!
//! A job runs at full speed until a WAL fsync is much slower than usual. Then it pauses for as long as each of its steps takes.
//! So it never needs more than twice its time, whatever the cause was, and a disk that is always slow causes no pause.

use std::collections::VecDeque;

const SECOND_NS: u64 = 1_000_000_000;
/// An fsync is slow if it takes this many times the usual latency, and at least this long.
const SLOW_FACTOR: u64 = 4;
const SLOW_NS_MIN: u64 = 2_000_000;
/// For how long a slow fsync makes jobs pause.
const BACK_OFF_NS: u64 = 5 * SECOND_NS;
/// The usual latency is the lowest mean of so many seconds with an fsync. If pauses have not brought it back by then, they end.
const USUAL_SECONDS: usize = 60;
/// Shorter pauses are added up, to save wake-ups.
const PAUSE_NS_MIN: u64 = 2_000_000;
/// A step that has stalled must not stall its job a second time: a peer or a client may be waiting for a sign of progress.
const PAUSE_NS_MAX: u64 = SECOND_NS / 2;

/// The recent fsyncs of a WAL. Times are nanoseconds of a monotonic clock.
#[derive(Debug, Default)]
pub struct FsyncLatency {
    /// Of the seconds before `current`, oldest first.
    means_ns: VecDeque<u64>,
    usual_ns: Option<u64>,
    current: Second,
    last_slow_at: Option<u64>,
}

#[derive(Debug, Default)]
struct Second {
    number: u64,
    fsyncs: u64,
    total_ns: u64,
}

impl FsyncLatency {
    /// Takes an fsync that has just ended.
    pub fn record(&mut self, took_ns: u64, now: u64) {
        let number = now / SECOND_NS;
        if number != self.current.number {
            let ended = std::mem::replace(&mut self.current, Second { number, ..Second::default() });
            self.means_ns.extend(ended.total_ns.checked_div(ended.fsyncs));
            self.means_ns.drain(..self.means_ns.len().saturating_sub(USUAL_SECONDS));
            self.usual_ns = self.means_ns.iter().copied().min();
        }
        self.current.fsyncs += 1;
        self.current.total_ns = self.current.total_ns.saturating_add(took_ns);
        if self.usual_ns.is_some_and(|usual| took_ns >= SLOW_NS_MIN && took_ns / SLOW_FACTOR >= usual) {
            self.last_slow_at = Some(now);
        }
    }
}

/// The pauses of one background job.
///
/// Invariant: they add up to no more than its steps.
#[derive(Debug)]
pub struct Pacer {
    began_at: u64,
    owed_ns: u64,
}

impl Pacer {
    /// For a job that begins `now`. It cannot have caused earlier slow fsyncs.
    pub fn new(now: u64) -> Self {
        Self { began_at: now, owed_ns: 0 }
    }

    /// The pause after a step that took `step_ns`, not counting waits for the network.
    pub fn pause_ns(&mut self, step_ns: u64, wal: &FsyncLatency, now: u64) -> u64 {
        let backs_off = wal.last_slow_at.is_some_and(|at| at >= self.began_at && now < at + BACK_OFF_NS);
        self.owed_ns = if backs_off { self.owed_ns.saturating_add(step_ns) } else { 0 };
        if self.owed_ns < PAUSE_NS_MIN { 0 } else { std::mem::take(&mut self.owed_ns).min(PAUSE_NS_MAX) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    /// The seconds in which a job that begins at `began` pauses, with ten fsyncs and ten steps in each.
    fn paused_seconds(began: u64, fsync_ns: impl Fn(u64) -> u64) -> Vec<u64> {
        let (mut wal, mut pacer, mut paused) =
            (FsyncLatency::default(), Pacer::new(began * SECOND_NS), Vec::new());
        for now in (0..200 * SECOND_NS).step_by(100 * MS as usize) {
            wal.record(fsync_ns(now / SECOND_NS), now);
            let pause = pacer.pause_ns(30 * MS, &wal, now);
            assert!(pause == 0 || pause == 30 * MS);
            paused.extend((pause > 0).then_some(now / SECOND_NS));
        }
        paused.dedup();
        paused
    }

    #[test]
    fn a_job_pauses_only_after_an_unusually_slow_fsync_on_a_disk_of_any_speed() {
        for usual in [MS, 10 * MS, 100 * MS] {
            let stall = |second| if second == 20 { 5 * usual } else { usual + second % 3 * usual };
            assert_eq!(paused_seconds(0, stall), [20, 21, 22, 23, 24, 25]);
            assert_eq!(paused_seconds(21, stall), []);
        }
        assert_eq!(paused_seconds(0, |second| if second == 20 { MS } else { MS / 100 }), []);
    }

    #[test]
    fn pauses_that_do_not_help_end() {
        let paused = paused_seconds(0, |second| if second < 20 { MS } else { 10 * MS });
        assert_eq!(paused, Vec::from_iter(20..85));
    }

    #[test]
    fn short_steps_share_a_pause_and_a_stall_is_not_repeated() {
        let (mut wal, mut pacer) = (FsyncLatency::default(), Pacer::new(0));
        wal.record(MS, 0);
        wal.record(9 * MS, SECOND_NS);
        let pauses = [MS, MS, MS, 20 * SECOND_NS].map(|step| pacer.pause_ns(step, &wal, SECOND_NS));
        assert_eq!(pauses, [0, 2 * MS, 0, PAUSE_NS_MAX]);
    }
}
