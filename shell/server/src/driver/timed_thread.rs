//! A thread of one boot that works in steps, with pauses between them.

use std::io;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

/// Keeps a tiny interval from spinning.
const PAUSE_MIN: Duration = Duration::from_millis(1);

/// Stops the thread when dropped, before the next boot changes the files.
pub(crate) struct TimedThread(Option<(Sender<()>, JoinHandle<()>)>);

impl TimedThread {
    /// Starts a thread that runs `work`. Its argument sleeps for a given time, and returns false once the thread must exit.
    pub fn spawn(
        name: &str,
        work: impl FnOnce(&dyn Fn(Duration) -> bool) + Send + 'static,
    ) -> io::Result<Self> {
        let (stop, stopped) = channel();
        let thread = os::unwind::spawn_thread(name, move || {
            work(&|pause| stopped.recv_timeout(pause.max(PAUSE_MIN)) == Err(RecvTimeoutError::Timeout));
        })?;
        Ok(Self(Some((stop, thread))))
    }
}

impl Drop for TimedThread {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            // A panic of that thread has already been reported to the scope.
            drop(thread.join());
        }
    }
}
