//! Whether the start of the process makes progress, for [`crate::notify::extend_start_timeout`].
//!
//! Long work that is sure to end is a [`Task`]. It makes progress while it uses CPU time, which it does not while it waits for a
//! hung disk or a silent peer. Other work reports each step with [`advance`].
#![allow(unsafe_code, reason = "the CPU clocks of other threads and processes have no safe wrapper")]

use parking_lot::Mutex;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

static PROGRESS: Progress = Progress::new();

/// Reports a step towards readiness. Work that can repeat for ever must not.
pub fn advance() {
    PROGRESS.has_advanced.store(true, Relaxed);
}

/// Runs `work`, which is sure to end and is woken after each of its steps. Each is progress.
pub async fn in_steps<T>(work: impl Future<Output = T>) -> T {
    let mut work = std::pin::pin!(work);
    std::future::poll_fn(|cx| {
        advance();
        work.as_mut().poll(cx)
    })
    .await
}

/// Whether there was progress since the last call.
pub(crate) fn poll() -> bool {
    PROGRESS.poll()
}

/// Work that lasts until this is dropped. It counts only if it spans two polls, so short retries do not.
#[must_use]
#[derive(Debug)]
pub struct Task {
    _clock: Arc<CpuClock>,
    /// The clock of a thread ends with it.
    _thread: PhantomData<*const ()>,
}

impl Task {
    /// The work of the calling thread.
    pub fn of_this_thread() -> Self {
        PROGRESS.track(CpuClock::of_this_thread())
    }

    /// The work of a child process.
    pub fn of_child(child: &std::process::Child) -> Self {
        let mut clock = 0;
        // SAFETY: it writes one clock ID.
        let code = unsafe { libc::clock_getcpuclockid(child.id().cast_signed(), &raw mut clock) };
        PROGRESS.track(CpuClock((code == 0).then_some(clock)))
    }
}

#[derive(Debug)]
struct CpuClock(Option<libc::clockid_t>);

impl CpuClock {
    fn of_this_thread() -> Self {
        let mut clock = 0;
        // SAFETY: the thread exists, and it writes one clock ID.
        let code = unsafe { libc::pthread_getcpuclockid(libc::pthread_self(), &raw mut clock) };
        Self((code == 0).then_some(clock))
    }

    fn read(&self) -> Option<Reading> {
        let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: it writes one `timespec`, and fails for a clock that has ended.
        (unsafe { libc::clock_gettime(self.0?, &raw mut time) } == 0).then_some((time.tv_sec, time.tv_nsec))
    }
}

type Reading = (i64, i64);

struct Progress {
    has_advanced: AtomicBool,
    /// Each with its reading at the last poll. A task that has ended shares its clock no more.
    tasks: Mutex<Vec<(Arc<CpuClock>, Option<Reading>)>>,
}

impl Progress {
    const fn new() -> Self {
        Self { has_advanced: AtomicBool::new(false), tasks: Mutex::new(Vec::new()) }
    }

    fn track(&self, clock: CpuClock) -> Task {
        let (clock, mut tasks) = (Arc::new(clock), self.tasks.lock());
        tasks.retain(|(clock, _)| Arc::strong_count(clock) > 1);
        tasks.push((clock.clone(), None));
        Task { _clock: clock, _thread: PhantomData }
    }

    fn poll(&self) -> bool {
        let mut has_advanced = self.has_advanced.swap(false, Relaxed);
        for (clock, last) in self.tasks.lock().iter_mut().filter(|(clock, _)| Arc::strong_count(clock) > 1) {
            let before = std::mem::replace(last, clock.read());
            has_advanced |= before.is_some() && *last > before;
        }
        has_advanced
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compute() {
        let clock = CpuClock::of_this_thread();
        let before = clock.read().unwrap();
        while clock.read() == Some(before) {}
    }

    #[test]
    fn a_task_counts_from_its_second_poll_until_its_end() {
        let progress = Progress::new();
        for _retry in 0..3 {
            let _task = progress.track(CpuClock::of_this_thread());
            compute();
            assert!(!progress.poll());
        }
        let task = progress.track(CpuClock::of_this_thread());
        progress.poll();
        compute();
        assert!(progress.poll());
        drop(task);
        compute();
        assert!(!progress.poll());
    }

    #[test]
    fn a_blocked_task_makes_no_progress() {
        let (progress, barrier) = (Progress::new(), std::sync::Barrier::new(2));
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let _task = progress.track(CpuClock::of_this_thread());
                barrier.wait();
                barrier.wait();
            });
            barrier.wait();
            progress.poll();
            // It ends once the thread has blocked.
            while progress.poll() {
                std::thread::yield_now();
            }
            barrier.wait();
        });
    }
}
