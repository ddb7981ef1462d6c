//! Standard input that can stop waiting for its end.

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::io::{self, BufReader, Read, StdinLock};
use std::time::{Duration, Instant};

pub(super) struct Stdin {
    lock: StdinLock<'static>,
    deadline: Option<Instant>,
}

impl Stdin {
    /// Its buffer is larger than that of [`io::Stdin`], which therefore holds nothing that `poll` would miss.
    pub(super) fn buffered() -> BufReader<Self> {
        BufReader::with_capacity(BUFFER_BYTES, Self { lock: io::stdin().lock(), deadline: None })
    }

    /// Once `timeout` has passed, the input ends wherever a read would block.
    pub(super) fn wait_at_most(&mut self, timeout: Duration) {
        self.deadline = Some(Instant::now() + timeout);
    }
}

impl Read for Stdin {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if let Some(deadline) = self.deadline {
            let left = deadline.saturating_duration_since(Instant::now());
            let timeout = Timespec::try_from(left).map_err(io::Error::other)?;
            if poll(&mut [PollFd::new(&self.lock, PollFlags::IN)], Some(&timeout))? == 0 {
                return Ok(0);
            }
        }
        self.lock.read(buffer)
    }
}

const BUFFER_BYTES: usize = 64 << 10;
