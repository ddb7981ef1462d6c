//! Output from inside the runtime.
//!
//! A write blocks after Ctrl-S or on a full pipe. On the runtime's only thread, that would stop lease renewals, HTTP/2 pings
//! and signal handling. So standard output and standard error each have a thread that writes to them.

use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, OnceLock, PoisonError, mpsc};
use std::time::Duration;
use tokio::sync::oneshot;

/// Writes to standard output, and waits until that is done. Other tasks run meanwhile.
pub(crate) async fn print(bytes: Vec<u8>) {
    let _ = STDOUT.push(bytes).await;
}

/// As [`print`], for a line on standard error.
pub(crate) async fn warn(line: String) {
    let _ = STDERR.push((line + "\n").into_bytes()).await;
}

/// Writes to standard output, or queues the bytes while it is blocked. They are dropped if the queue is full.
pub(crate) fn print_or_queue(bytes: Vec<u8>) {
    STDOUT.write_or_queue(bytes, QUEUED_MAX);
}

/// As [`print_or_queue`], for a line on standard error.
pub(crate) fn log(line: String) {
    STDERR.write_or_queue((line + "\n").into_bytes(), QUEUED_MAX);
}

/// As [`log`], for `Warning: text`. A queue that is full of log lines still has room for it.
pub(crate) fn warning(text: &str) {
    STDERR.write_or_queue(format!("Warning: {text}\n").into_bytes(), 2 * QUEUED_MAX);
}

/// Blocks until all queued output is written.
pub(crate) fn flush() {
    let limit = if IS_STOPPING.load(Ordering::Relaxed) { STOPPING_FLUSH_TIMEOUT } else { Duration::MAX };
    STDERR.wait_until_written(limit);
    STDOUT.wait_until_written(limit);
}

/// Bounds [`flush`] from now on, because a signal has asked the process to exit.
pub(crate) fn limit_flush() {
    IS_STOPPING.store(true, Ordering::Relaxed);
}

static STDOUT: Writer = Writer::new(|bytes| cli::print(bytes));
// A closed standard error must not end `lock`, whose command would keep running without the lock.
static STDERR: Writer = Writer::new(|bytes| {
    drop(std::io::stderr().write_all(stdx::gostd::redact::text(&String::from_utf8_lossy(bytes)).as_bytes()))
});
static IS_STOPPING: AtomicBool = AtomicBool::new(false);

/// Bytes, and a sender that is dropped once they are written.
type Entry = (Vec<u8>, oneshot::Sender<()>);

struct Writer {
    write: fn(&[u8]),
    queue: OnceLock<mpsc::Sender<Entry>>,
    /// How many entries are queued or being written.
    pending: Mutex<usize>,
    written: Condvar,
}

impl Writer {
    const fn new(write: fn(&[u8])) -> Self {
        Self { write, queue: OnceLock::new(), pending: Mutex::new(0), written: Condvar::new() }
    }

    fn write_or_queue(&'static self, bytes: Vec<u8>, queued_max: usize) {
        let ahead = *self.pending();
        if ahead < queued_max {
            drop(self.push(bytes));
        }
        if ahead == 0 {
            // This keeps the order with the other stream, and with the output of a command that starts next.
            self.wait_until_written(BLOCKED_AFTER);
        }
    }

    /// The caller bounds the queue, by its length or by waiting for the result.
    fn push(&'static self, bytes: Vec<u8>) -> oneshot::Receiver<()> {
        let queue = self.queue.get_or_init(|| {
            let (queue, entries) = mpsc::channel();
            // If no thread can be started, sending fails and the caller writes.
            let _ = std::thread::Builder::new().spawn(move || entries.iter().for_each(|it| self.perform(it)));
            queue
        });
        let (done, is_done) = oneshot::channel();
        *self.pending() += 1;
        if let Err(mpsc::SendError(entry)) = queue.send((bytes, done)) {
            self.perform(entry);
        }
        is_done
    }

    fn perform(&self, (bytes, _done): Entry) {
        (self.write)(&bytes);
        *self.pending() -= 1;
        self.written.notify_all();
    }

    fn wait_until_written(&self, limit: Duration) {
        drop(self.written.wait_timeout_while(self.pending(), limit, |pending| *pending > 0));
    }

    fn pending(&self) -> MutexGuard<'_, usize> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

const QUEUED_MAX: usize = 256;
/// A stream counts as blocked if a write takes longer.
const BLOCKED_AFTER: Duration = Duration::from_millis(50);
const STOPPING_FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_blocked_stream_queues_in_order_up_to_the_limit() {
        static SINK: Mutex<Vec<u8>> = Mutex::new(Vec::new());
        static WRITER: Writer = Writer::new(|bytes| SINK.lock().unwrap().extend(bytes));
        let blocked = SINK.lock().unwrap();
        (0..10).for_each(|byte| WRITER.write_or_queue(vec![byte], 3));
        drop(blocked);
        WRITER.wait_until_written(Duration::MAX);
        assert_eq!(*SINK.lock().unwrap(), [0, 1, 2]);
    }
}
