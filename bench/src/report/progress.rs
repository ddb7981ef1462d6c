//! Progress on standard error: a line for each finished run and, on a terminal, the run in progress.

use std::io::IsTerminal;
use std::time::Instant;

#[derive(Clone, Copy)]
pub(crate) struct Progress {
    pub(crate) began: Instant,
    /// Counted from 1.
    pub(crate) scenario: usize,
    pub(crate) scenarios: usize,
}

impl Progress {
    /// The next line replaces this one.
    pub(crate) fn running(self, text: &str) {
        if std::io::stderr().is_terminal() {
            eprint!("{} ...", self.line(text));
        }
    }

    pub(crate) fn finished(self, text: &str) {
        eprintln!("{}", self.line(text));
    }

    fn line(self, text: &str) -> String {
        let erase = if std::io::stderr().is_terminal() { "\r\x1b[K" } else { "" };
        let seconds = self.began.elapsed().as_secs();
        format!("{erase}[{}:{:02}, {}/{}] {text}", seconds / 60, seconds % 60, self.scenario, self.scenarios)
    }
}
