//! The user of an application: a thread that makes changes and checks their effect, round after round.

use std::sync::mpsc::{Receiver, channel};
use std::thread::{Builder, Scope};
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(100);

/// The thread exits after the round in which this is dropped.
pub struct User {
    name: &'static str,
    finished_rounds: Receiver<()>,
}

impl User {
    pub fn spawn<'scope>(
        scope: &'scope Scope<'scope, '_>,
        name: &'static str,
        mut round: impl FnMut(u32) + Send + 'scope,
    ) -> Self {
        let (finished, finished_rounds) = channel();
        let work = move || {
            for number in 0.. {
                round(number);
                if finished.send(()).is_err() {
                    return println!("{name}: {} rounds", number + 1);
                }
                std::thread::sleep(PAUSE);
            }
        };
        Builder::new().name(name.to_owned()).spawn_scoped(scope, work).expect("a thread can be started");
        Self { name, finished_rounds }
    }

    /// Waits for the round in progress, and for a whole one after it.
    pub fn await_round(&self) {
        self.finished_rounds.try_iter().for_each(drop);
        assert!(self.finished_rounds.iter().nth(1).is_some(), "a check of {} has failed", self.name);
    }
}

/// Repeats `attempt` until it succeeds, and panics with its last error after a timeout.
pub fn retry<T>(what: &str, mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let start = Instant::now();
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(error) => assert!(start.elapsed() < TIMEOUT, "timed out waiting for {what}: {error}"),
        }
        std::thread::sleep(PAUSE);
    }
}
