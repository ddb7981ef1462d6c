//! How far long answers run ahead of a client that reads them.
//!
//! A socket takes megabytes that the client's system keeps until the client reads them, and an event that is sent then
//! stands behind all of it. So long answers wait while much is unread. What a client has read it says by answering pings,
//! of which one is always under way then.
//!
//! Much is [`UNREAD_BYTES_MIN`] at first. On a long way that is too little to fill it: as long as twice as much makes the
//! answers clearly faster, it is twice as much.

use std::cell::{Cell, RefCell};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

/// What one connection has sent, and what its client has read of it.
#[derive(Debug)]
pub(crate) struct Pace {
    /// Bytes that the socket has taken.
    sent: Cell<u64>,
    /// How many of them the client has certainly read.
    read: Cell<u64>,
    /// Where the ping stands that is under way.
    ping: Cell<Option<u64>>,
    /// Long answers that wait.
    waiting: RefCell<Vec<Waker>>,
    search: Cell<Search>,
}

/// The search for as many unread bytes as the way to the client needs.
#[derive(Clone, Copy, Debug)]
struct Search {
    unread_max: u64,
    stage: Stage,
    /// What is found is not for ever.
    began: Instant,
    /// When the client answered last.
    heard: Instant,
    /// When the measurement began, and what the client had read by then.
    from: (Instant, u64),
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    /// Whatever begins is slow; that measurement counts for nothing.
    Begins,
    Measures,
    /// Twice as many bytes as when so many a second were read.
    Tries(f64),
    Found,
}

impl Pace {
    pub(crate) fn new(now: Instant) -> Pace {
        Pace {
            sent: Cell::new(0),
            read: Cell::new(0),
            ping: Cell::new(None),
            waiting: RefCell::default(),
            search: Cell::new(Search::new(now, 0)),
        }
    }

    /// The socket has taken `bytes` more.
    pub(crate) fn sent(&self, bytes: usize) {
        self.sent.set(self.sent.get() + bytes as u64);
    }

    /// What was counted last is a ping.
    pub(crate) fn pinged(&self) {
        // Answers come in order.
        if self.ping.get().is_none() {
            self.ping.set(Some(self.sent.get()));
        }
    }

    /// The client has answered a ping.
    pub(crate) fn answered(&self, now: Instant) {
        let Some(read) = self.ping.take() else { return };
        self.read.set(read);
        self.search.set(self.search.get().next(now, read));
        self.waiting.take().into_iter().for_each(Waker::wake);
    }

    /// Whether a ping is to be sent.
    pub(crate) fn wants_ping(&self) -> bool {
        self.ping.get().is_none() && self.unread() >= self.search.get().unread_max / 4
    }

    /// Ready when the next part of a long answer may be sent.
    pub(crate) fn poll_turn(&self, cx: &Context<'_>) -> Poll<()> {
        if self.unread() < self.search.get().unread_max {
            return Poll::Ready(());
        }
        wait_among(&self.waiting, cx);
        Poll::Pending
    }

    /// Whether somebody waits for the client to read.
    pub(crate) fn is_waited_for(&self) -> bool {
        !self.waiting.borrow().is_empty()
    }

    fn unread(&self) -> u64 {
        self.sent.get() - self.read.get()
    }
}

/// Adds the task of `cx` to those that are `waiting`, once.
pub(crate) fn wait_among(waiting: &RefCell<Vec<Waker>>, cx: &Context<'_>) {
    let mut waiting = waiting.borrow_mut();
    if !waiting.iter().any(|known| known.will_wake(cx.waker())) {
        waiting.push(cx.waker().clone());
    }
}

impl Search {
    fn new(now: Instant, read: u64) -> Search {
        let from = (now, read);
        Search { unread_max: UNREAD_BYTES_MIN, stage: Stage::Begins, began: now, heard: now, from }
    }

    /// Goes on when the client is known to have read `read` bytes.
    fn next(self, now: Instant, read: u64) -> Search {
        if now.duration_since(self.began) > SEARCH_INTERVAL {
            let unread_max = UNREAD_BYTES_MIN.max(self.unread_max / 2);
            return Search { unread_max, ..Search::new(now, read) };
        }
        let is_interrupted = now.duration_since(self.heard) > PAUSE_MAX;
        let heard = Search { heard: now, ..self };
        if is_interrupted {
            return Search { from: (now, read), ..heard };
        }
        let (since, from) = self.from;
        let elapsed = now.duration_since(since);
        if read - from < 2 * self.unread_max || elapsed < MEASUREMENT_MIN {
            return heard;
        }
        let rate = (read - from) as f64 / elapsed.as_secs_f64();
        let (unread_max, stage) = match self.stage {
            Stage::Begins => (self.unread_max, Stage::Measures),
            Stage::Tries(before) if rate < GAIN_MIN * before => (self.unread_max / 2, Stage::Found),
            Stage::Measures | Stage::Tries(_) if self.unread_max < UNREAD_BYTES_MAX => {
                (2 * self.unread_max, Stage::Tries(rate))
            }
            _ => (self.unread_max, Stage::Found),
        };
        Search { unread_max, stage, from: (now, read), ..heard }
    }
}

/// Unread bytes that never hold up a long answer: a millisecond's worth for a quick client.
const UNREAD_BYTES_MIN: u64 = 256 << 10;
/// Fills a way of 100 ms at 160 MB/s.
const UNREAD_BYTES_MAX: u64 = 16 << 20;
/// How much faster twice as many unread bytes have to make the answers.
const GAIN_MIN: f64 = 1.3;
/// A shorter measurement says little on a busy machine.
const MEASUREMENT_MIN: Duration = Duration::from_millis(100);
/// A measurement with a longer pause says nothing.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// How often the search begins again: ways change.
const SEARCH_INTERVAL: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    /// What is left unread in the end when long answers always have more to say: a client reads `rate` bytes a second, and
    /// each byte is on its way for `delay`, as is the answer to a ping.
    fn unread_after(seconds: u64, rate: f64, delay: Duration) -> u64 {
        let begin = Instant::now();
        let (pace, step) = (Pace::new(begin), Duration::from_micros(100));
        let cx = Context::from_waker(Waker::noop());
        let (mut read, mut most) = (0.0, 0);
        // Positions in what is sent, with when they have come to the client.
        let (mut on_the_way, mut ping, mut pong) = (std::collections::VecDeque::new(), None, None);
        let mut now = begin;
        while now < begin + Duration::from_secs(seconds) {
            now += step;
            while pace.poll_turn(&cx).is_ready() {
                pace.sent(64 << 10);
                on_the_way.push_back((now + delay, pace.sent.get()));
            }
            if pace.wants_ping() {
                pace.pinged();
                ping = pace.ping.get();
            }
            let arrived = on_the_way.iter().take_while(|(at, _)| *at <= now).last().map(|(_, sent)| *sent);
            on_the_way.retain(|(at, _)| *at > now);
            most = arrived.unwrap_or(most);
            read = f64::min(read + rate * step.as_secs_f64(), most as f64);
            if ping.take_if(|position| *position as f64 <= read).is_some() {
                pong = Some(now + delay);
            }
            if pong.take_if(|at| *at <= now).is_some() {
                pace.answered(now);
            }
        }
        pace.search.get().unread_max
    }

    #[test]
    fn a_slow_reader_nearby_is_not_sent_more_than_the_least() {
        for rate in [1e6, 50e6, 1e9] {
            assert_eq!(unread_after(5, rate, Duration::from_micros(50)), UNREAD_BYTES_MIN, "{rate} bytes/s");
        }
    }

    #[test]
    fn a_long_way_is_filled() {
        // 100 MB/s for 40 ms there and back.
        let unread_max = unread_after(3, 100e6, Duration::from_millis(20));
        assert!(unread_max >= 4_000_000, "{unread_max} bytes");
    }

    #[test]
    fn nobody_waits_for_ever() {
        let now = Instant::now();
        let (pace, cx) = (Pace::new(now), Context::from_waker(Waker::noop()));
        pace.sent(UNREAD_BYTES_MIN as usize);
        assert!(pace.poll_turn(&cx).is_pending() && pace.is_waited_for() && pace.wants_ping());
        pace.sent(17);
        pace.pinged();
        pace.sent(100);
        assert!(!pace.wants_ping());
        pace.answered(now);
        assert!(pace.poll_turn(&cx).is_ready() && !pace.is_waited_for());
        assert_eq!(pace.unread(), 100);
        // An answer to nothing says nothing.
        pace.answered(now);
        assert_eq!(pace.unread(), 100);
    }
}
