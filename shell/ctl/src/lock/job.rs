//! The command of `lock`, while it runs.

use crate::exec::{self, CommandFailure};
use crate::interrupt::Interrupt;
use std::io;
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{sleep, timeout};

/// How long the command gets between SIGTERM and SIGKILL once the lock is lost.
pub(super) const GRACE: Duration = Duration::from_secs(5);
/// A process of another user cannot be killed, and one that waits for a disk exits late.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct Job<'a> {
    words: &'a [Vec<u8>],
    /// Present if the command can be stopped.
    processes: Option<Arc<os::Job>>,
    waiter: JoinHandle<io::Result<ExitStatus>>,
}

impl<'a> Job<'a> {
    /// Starts `command`, which was made from `words`. Only if it `is_stoppable` does this process adopt its orphans.
    pub(super) fn start(words: &'a [Vec<u8>], mut command: Command, is_stoppable: bool) -> Self {
        let (processes, waiter) = match is_stoppable.then(|| os::Job::spawn(&mut command).map(Arc::new)) {
            None => (None, spawn_blocking(move || command.status())),
            Some(Ok(job)) => (Some(job.clone()), spawn_blocking(move || job.wait())),
            Some(Err(error)) => (None, spawn_blocking(move || Err(error))),
        };
        Self { words, processes, waiter }
    }

    pub(super) fn show_to(&self, watchdog: &mut os::Watchdog) {
        self.processes.iter().for_each(|processes| watchdog.watch(processes));
    }

    /// Waits until the command has exited. May be dropped while it waits, but completes only once.
    pub(super) async fn exited(&mut self) -> Result<(), CommandFailure> {
        exec::outcome(self.words, (&mut self.waiter).await)
    }

    /// Whether the command or one of its descendants may still run.
    pub(super) fn is_running(&self) -> bool {
        self.processes.as_ref().is_some_and(|processes| processes.is_running())
    }

    /// Sends SIGTERM to the command and its descendants.
    pub(super) fn terminate(&self) {
        self.processes.iter().for_each(|processes| processes.terminate());
    }

    /// After [`Job::terminate`], waits for all of them. They get SIGKILL at the next signal, or after `grace`.
    pub(super) async fn wait_or_kill(&self, grace: Option<Duration>, interrupt: &mut Interrupt) {
        let Some(processes) = &self.processes else { return };
        let wait = async |repeat: fn(&os::Job)| {
            while processes.is_running() {
                repeat(processes);
                sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            () = wait(|_| {}) => return,
            () = sleep(grace.unwrap_or_default()), if grace.is_some() => {}
            () = interrupt.wait_for_another() => {}
        }
        if timeout(KILL_TIMEOUT, wait(os::Job::kill)).await.is_err() {
            crate::output::warning("a process of the command could not be killed, and still runs");
        }
    }

    /// As [`Job::exited`], after [`Job::wait_or_kill`].
    pub(super) async fn outcome_of_stop(&mut self) -> Result<(), CommandFailure> {
        let unkillable = || CommandFailure { text: super::INTERRUPTED.to_owned(), code: cli::code::ERROR };
        timeout(KILL_TIMEOUT, self.exited()).await.unwrap_or_else(|_| Err(unkillable()))
    }
}
