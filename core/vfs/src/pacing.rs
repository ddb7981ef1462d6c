//! The one rule by which background I/O leaves the disk to the WAL.
//!
//! A job runs at full speed until a WAL fsync is much slower than usual. Then it pauses for as long as each of its steps takes.
//! So it never needs more than twice its time, whatever the cause was, and a disk that is always slow causes no pause.

use std::collections::VecDeque;
use std::time::Duration;
use stdx::Instant;

const SECOND: Duration = Duration::from_secs(1);
/// An fsync is slow if it takes this many times the usual latency, and at least this long.
const SLOW_FACTOR: u32 = 4;
const SLOW_MIN: Duration = Duration::from_millis(2);
/// For how long a slow fsync makes jobs pause.
const BACK_OFF: Duration = Duration::from_secs(5);
/// The usual latency is the lowest mean of so many seconds with an fsync. If pauses have not brought it back by then, they end.
const USUAL_SECONDS: usize = 60;
/// Shorter pauses are added up, to save wake-ups.
const PAUSE_MIN: Duration = Duration::from_millis(2);
/// A step that has stalled must not stall its job a second time: a peer or a client may be waiting for a sign of progress.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// The recent fsyncs of a WAL.
#[derive(Debug, Default)]
pub struct FsyncLatency {
    /// Of the seconds before `current`, oldest first.
    means: VecDeque<Duration>,
    usual: Option<Duration>,
    current: Second,
    last_slow_at: Option<Instant>,
}

#[derive(Debug, Default)]
struct Second {
    began_at: Instant,
    fsyncs: u32,
    total: Duration,
}

impl FsyncLatency {
    /// Takes an fsync that has just ended.
    pub fn record(&mut self, took: Duration, now: Instant) {
        let began_at = now.rounded_down(SECOND);
        if began_at != self.current.began_at {
            let ended = std::mem::replace(&mut self.current, Second { began_at, ..Second::default() });
            self.means.extend(ended.total.checked_div(ended.fsyncs));
            self.means.drain(..self.means.len().saturating_sub(USUAL_SECONDS));
            self.usual = self.means.iter().copied().min();
        }
        self.current.fsyncs += 1;
        self.current.total = self.current.total.saturating_add(took);
        if self.usual.is_some_and(|usual| took >= SLOW_MIN && took / SLOW_FACTOR >= usual) {
            self.last_slow_at = Some(now);
        }
    }
}

/// The pauses of one background job.
///
/// Invariant: they add up to no more than its steps.
#[derive(Debug)]
pub struct Pacer {
    began_at: Instant,
    owed: Duration,
}

impl Pacer {
    /// For a job that begins `now`. It cannot have caused earlier slow fsyncs.
    pub fn new(now: Instant) -> Self {
        Self { began_at: now, owed: Duration::ZERO }
    }

    /// The pause after a step that took `step_time`, not counting waits for the network.
    pub fn pause(&mut self, step_time: Duration, wal: &FsyncLatency, now: Instant) -> Duration {
        let backs_off = wal.last_slow_at.is_some_and(|at| at >= self.began_at && now < at + BACK_OFF);
        self.owed = if backs_off { self.owed.saturating_add(step_time) } else { Duration::ZERO };
        if self.owed < PAUSE_MIN { Duration::ZERO } else { std::mem::take(&mut self.owed).min(PAUSE_MAX) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// The seconds in which a job that begins at `began` pauses, with ten fsyncs and ten steps in each.
    fn paused_seconds(began: u32, fsync_time: impl Fn(u32) -> Duration) -> Vec<u32> {
        let (mut wal, mut pacer, mut paused) =
            (FsyncLatency::default(), Pacer::new(Instant::ZERO + began * SECOND), Vec::new());
        for tenth in 0..2000 {
            let now = Instant::ZERO + tenth * 100 * MS;
            wal.record(fsync_time(tenth / 10), now);
            let pause = pacer.pause(30 * MS, &wal, now);
            assert!(pause == Duration::ZERO || pause == 30 * MS);
            paused.extend((pause > Duration::ZERO).then_some(tenth / 10));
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
        let (mut wal, mut pacer) = (FsyncLatency::default(), Pacer::new(Instant::ZERO));
        wal.record(MS, Instant::ZERO);
        wal.record(9 * MS, Instant::ZERO + SECOND);
        let pauses = [MS, MS, MS, 20 * SECOND].map(|step| pacer.pause(step, &wal, Instant::ZERO + SECOND));
        assert_eq!(pauses, [Duration::ZERO, 2 * MS, Duration::ZERO, PAUSE_MAX]);
    }
}
