//! The last uploads of a member that has stopped, and how long it waits for them.
//!
//! Giving up loses nothing: the WAL keeps the entries, and this member or another one uploads them later.

use super::host::Host;
use archive::{Archiver, Feed, Outcome, Problem, Store};
use os::clock::monotonic;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A wait is logged once it has lasted so long, and then at each [`LOG_INTERVAL`].
const LOG_DELAY: Duration = Duration::from_secs(1);
const LOG_INTERVAL: Duration = Duration::from_secs(5);
/// Lets a cancelled base snapshot remove its parts or its temporary file.
const CLEAN_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// What the archiver's thread does after the member has stopped, in this order.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Log,
    /// The timeline has no base snapshot yet, so its log cannot be restored without the one in flight.
    FirstBase,
    /// Only work remains that the log does not need.
    CleanUp,
}

/// Runs on the archiver's thread, after the last chore was handed out.
pub(super) fn upload_the_rest(
    mut archiver: Archiver,
    host: &Host,
    feed: &Feed,
    outcomes: &Receiver<Outcome>,
    stage: &Sender<Stage>,
) {
    let status = || feed.status(monotonic());
    let lacks_base = || status().timeline.is_some() && status().base_time_us == 0;
    outcomes.try_iter().for_each(|outcome| archiver.chore_done(outcome, host));
    let needs_chore = lacks_base();
    if !needs_chore {
        // This cancels a base snapshot, which would compete with the log for the link.
        feed.unpin();
    }
    std::thread::sleep(archiver.can_finish_at() - monotonic());
    loop {
        let before = status();
        archiver.finish(host);
        let after = status();
        let failed_midway = after.failures > before.failures && after.uploaded_bytes > before.uploaded_bytes;
        if !failed_midway {
            break;
        }
    }
    if needs_chore {
        let _waiter_may_be_gone = stage.send(Stage::FirstBase);
        outcomes.iter().for_each(|outcome| archiver.chore_done(outcome, host));
    }
    drop(archiver);
    let _waiter_may_be_gone = stage.send(Stage::CleanUp);
    outcomes.iter().for_each(drop);
}

/// Waits until [`upload_the_rest`] is done or the target has stalled, and logs whether the backup has all writes.
pub(super) fn wait(stages: &Receiver<Stage>, store: &dyn Store, feed: &Feed) {
    let is_done = wait_while_progressing(stages, store, feed);
    feed.unpin();
    if is_done {
        let _ended_or_timed_out = stages.recv_timeout(CLEAN_UP_TIMEOUT);
    } else {
        tracing::warn!("the backup target makes no progress; no longer waiting for it");
    }
    let status = feed.status(monotonic());
    let revision = status.revision;
    if status.lag.is_zero() || status.is_caught_up && status.problem == Some(Problem::NotOwner) {
        tracing::info!("archived-revision" = revision, "the backup has all writes of this member");
    } else if status.problem == Some(Problem::HistoryLost) {
        // The loss counts as lag, and hides whether the last writes are archived.
        tracing::warn!("archived-revision" = revision, "stopping after a recent loss of backup history");
    } else {
        tracing::warn!(
            problem = status.problem.map(Problem::name),
            "archived-revision" = revision,
            "stopping before the backup has caught up; another member or the next start archives the rest"
        );
    }
}

/// Returns false if the target has stalled.
fn wait_while_progressing(stages: &Receiver<Stage>, store: &dyn Store, feed: &Feed) -> bool {
    let (began, mut stage, mut log_after) = (Instant::now(), Stage::Log, LOG_DELAY);
    loop {
        match stages.recv_timeout(POLL_INTERVAL) {
            Ok(Stage::CleanUp) | Err(RecvTimeoutError::Disconnected) => return true,
            Ok(next) => stage = next,
            Err(RecvTimeoutError::Timeout) => {}
        }
        let waited = began.elapsed();
        if store.is_stalled(waited) {
            return false;
        }
        os::notify::extend_stop_timeout();
        if waited >= log_after {
            log_after = waited + LOG_INTERVAL;
            tracing::info!(
                upload = if stage == Stage::Log {
                    "the rest of the log, and the stop note"
                } else {
                    "the first base snapshot"
                },
                "archived-revision" = feed.status(monotonic()).revision,
                "waited-seconds" = waited.as_secs(),
                "waiting for the backup before stopping"
            );
        }
    }
}
