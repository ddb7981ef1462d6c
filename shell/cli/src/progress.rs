//! How far long work has come, for somebody who waits at a terminal.

use std::io::{IsTerminal as _, Write as _, stderr};
use std::time::{Duration, Instant};

/// Work that ends sooner shows nothing.
const SHOWN_AFTER: Duration = Duration::from_secs(2);
/// Takes the line away again: to its beginning, and erase to its end.
const ERASE: &str = "\r\x1b[K";

/// One line on stderr, if that is a terminal; it is gone when the value is dropped.
#[derive(Debug)]
pub struct Progress {
    what: &'static str,
    start: Instant,
    is_terminal: bool,
    /// In percent.
    shown: Option<u64>,
}

impl Progress {
    /// `what` stands in front of the number.
    pub fn new(what: &'static str) -> Self {
        Self { what, start: Instant::now(), is_terminal: stderr().is_terminal(), shown: None }
    }

    /// Says that `done` of `whole` is done, in any unit.
    pub fn show(&mut self, done: u64, whole: u64) {
        if !self.is_terminal || self.start.elapsed() < SHOWN_AFTER {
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
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.shown.is_some() {
            let _ = write!(stderr(), "{ERASE}");
        }
    }
}
