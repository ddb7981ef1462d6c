//! How far long work has come, for somebody who waits at a terminal.

use crate::output::is_interactive;
use std::io::{Write as _, stderr};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// Work that ends sooner shows nothing.
const SHOWN_AFTER: Duration = Duration::from_secs(2);
/// Takes the line away again: to its beginning, and erase to its end.
const ERASE: &str = "\r\x1b[K";

/// One line on stderr, for an interactive user; it is gone when the value is dropped.
#[derive(Debug)]
pub struct Progress {
    what: &'static str,
    start: Instant,
    is_interactive: bool,
    /// The percentage, or the second in which the line was written.
    shown: Option<u64>,
}

impl Progress {
    /// `what` stands in front of the number.
    pub fn new(what: &'static str) -> Self {
        Self { what, start: Instant::now(), is_interactive: is_interactive(), shown: None }
    }

    /// Says that `done` of `whole` is done, in any unit.
    pub fn show(&mut self, done: u64, whole: u64) {
        if !self.is_interactive || self.start.elapsed() < SHOWN_AFTER {
            return;
        }
        let percent = u128::from(done.min(whole)) * 100 / u128::from(whole.max(1));
        let percent = u64::try_from(percent).unwrap_or(100);
        if self.shown != Some(percent) {
            self.shown = Some(percent);
            // Nothing depends on it.
            let _ = write!(stderr(), "{ERASE}{}: {percent}%", self.what);
        }
    }

    /// Says that `done` things are done, of an unknown number.
    pub fn show_count(&mut self, done: u64) {
        let elapsed =
            self.is_interactive.then(|| self.start.elapsed()).filter(|elapsed| *elapsed >= SHOWN_AFTER);
        if let Some(seconds) = elapsed.map(|elapsed| elapsed.as_secs())
            && self.shown.replace(seconds) != Some(seconds)
        {
            let _ = write!(stderr(), "{ERASE}{}: {done}", self.what);
        }
    }

    /// [`Progress::show`] for work in several phases, each of which may be short.
    pub fn show_phase(&mut self, what: &'static str, done: u64, whole: u64) {
        if std::mem::replace(&mut self.what, what) != what {
            self.shown = self.shown.and(Some(u64::MAX));
        }
        self.show(done, whole);
    }

    /// Takes any progress line away, so that a line of output can follow.
    pub fn erase() {
        if is_interactive() {
            let _ = write!(stderr(), "{ERASE}");
        }
    }

    /// Shows the seconds that `work` has taken, for work of unknown length.
    pub fn during<T>(what: &'static str, work: impl FnOnce() -> T) -> T {
        let mut progress = Self::new(what);
        std::thread::scope(|scope| {
            let (_working, done) = channel::<()>();
            let show = move || {
                while progress.is_interactive
                    && done.recv_timeout(SHOWN_AFTER) == Err(RecvTimeoutError::Timeout)
                {
                    let seconds = *progress.shown.insert(progress.start.elapsed().as_secs());
                    let _ = write!(stderr(), "{ERASE}{what}: {seconds} s");
                }
                drop(progress);
            };
            // The work goes on without the thread.
            let _ = std::thread::Builder::new().spawn_scoped(scope, show);
            work()
        })
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.shown.is_some() {
            let _ = write!(stderr(), "{ERASE}");
        }
    }
}
