//! The thread that keeps the index file up to date.

use crate::driver::backend_thread::BackendQueue;
use crate::driver::timed_thread::TimedThread;
use crate::shared::LocalMember;
use bolt::{IndexStep, IndexWriter};
use node::Input;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

const IDLE_PAUSE: Duration = Duration::from_secs(1);
/// The pause after recent work. More writes are likely then, and a crash should leave few of them outside the index file.
const ACTIVE_PAUSE: Duration = Duration::from_millis(100);
const ERROR_PAUSE: Duration = Duration::from_secs(60);

pub(crate) fn spawn(
    mut writer: IndexWriter,
    backend: Arc<BackendQueue>,
    member: Arc<LocalMember>,
) -> io::Result<TimedThread> {
    TimedThread::spawn("index", move |pause| {
        let (mut next, mut worked_at, mut pacer) = (IDLE_PAUSE, None, os::pacing::Pacer::begin());
        while pause(next) {
            let Some(file) = backend.newest_file() else {
                next = IDLE_PAUSE;
                continue;
            };
            let began = Instant::now();
            next = match file.step_index(&mut writer) {
                Ok(IndexStep::Busy) => pacer.pause_after(worked_at.insert(began).elapsed()),
                Ok(_) if worked_at.is_some_and(|at: Instant| at.elapsed() < IDLE_PAUSE) => ACTIVE_PAUSE,
                Ok(_) => IDLE_PAUSE,
                Err(_) if file.is_backend_corrupt() => {
                    return member.proposer.push(Input::Wake);
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to update the index file; a restart will read more of the backend");
                    ERROR_PAUSE
                }
            };
        }
    })
}
