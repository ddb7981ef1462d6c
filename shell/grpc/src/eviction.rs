//! Finds a response that its client does not read while others wait for its memory (contract C29).

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use admission::Account;
use tokio::time::{Instant, Sleep, sleep};

/// Watches one response while some of it is unsent.
pub(crate) struct Eviction {
    /// A count of the bytes that the client has taken, and since when it has had that value.
    taken: (u64, Instant),
    timer: Pin<Box<Sleep>>,
}

impl Eviction {
    pub fn new(taken: u64) -> Self {
        Self { taken: (taken, Instant::now()), timer: Box::pin(sleep(INTERVAL)) }
    }

    /// Ready when the response must be given up; see [`Account::must_yield`].
    pub fn poll(&mut self, cx: &mut Context<'_>, account: &Account, taken: u64, grace: Duration) -> Poll<()> {
        if self.taken.0 != taken {
            self.taken = (taken, Instant::now());
        }
        loop {
            ready!(self.timer.as_mut().poll(cx));
            if account.must_yield(self.taken.1.elapsed(), grace) {
                return Poll::Ready(());
            }
            self.timer.as_mut().reset(Instant::now() + INTERVAL);
        }
    }
}

const INTERVAL: Duration = Duration::from_secs(1);
/// How long a watch stream may stall before it can be evicted. Its client resumes where it was.
pub const WATCH_GRACE: Duration = Duration::from_secs(2);
/// How long the response to a read may stall before it can be evicted. Its client must repeat the read.
pub const READ_GRACE: Duration = Duration::from_secs(4);
