//! Limits how far large responses run ahead of a client that shares its connection among RPCs.
//!
//! Sockets and proxies buffer megabytes, and a watch event cannot overtake them. Large responses therefore wait while a
//! window of bytes is unread. A PING ACK proves that the client has read everything before the PING; unlike TCP's own
//! measurements, that holds across a TCP proxy.
//!
//! The window is a multiple of the bandwidth-delay product. A transfer starts with an optimistic bandwidth, so it needs no
//! ramp-up, and the window shrinks only when PINGs show a queue.

use std::cell::RefCell;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

/// What one connection has sent, and what its client has read of it.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    state: RefCell<State>,
    /// Large responses that wait.
    waiting: RefCell<Vec<Waker>>,
}

#[derive(Debug, Default)]
struct State {
    /// Bytes that the socket has taken.
    sent: u64,
    /// When the first SETTINGS left, whose ACK is the first RTT sample.
    settings_sent: Option<Instant>,
    /// Position and time of the PING in flight.
    ping: Option<(u64, Instant)>,
    rtt: Option<MinRtt>,
    /// Absent while there are only small responses, which need no PINGs.
    transfer: Option<Transfer>,
}

/// A period with large responses.
#[derive(Debug)]
struct Transfer {
    window: u64,
    /// The position up to which the client has read, and when that became known.
    read: (u64, Instant),
    /// When a response last wanted to send.
    active: Instant,
    acks: u64,
    stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Nothing is queued, so a PING now measures the path alone.
    Probe,
    Steady,
    /// Responses wait for an empty queue. Otherwise an overestimated RTT would keep up the queue that confirms it.
    Drain,
    /// The PING ACK is overdue; only the socket limits responses until it arrives.
    Suspended,
}

/// The smallest RTT of the current and the previous period, so that a route change is noticed.
#[derive(Clone, Copy, Debug)]
struct MinRtt {
    current: Duration,
    previous: Duration,
    since: Instant,
}

impl Pace {
    /// The socket has taken `bytes` more.
    pub(crate) fn sent(&self, bytes: usize) {
        self.state.borrow_mut().sent += bytes as u64;
    }

    pub(crate) fn settings_sent(&self, now: Instant) {
        self.state.borrow_mut().settings_sent.get_or_insert(now);
    }

    pub(crate) fn settings_acked(&self, now: Instant) {
        let state = &mut *self.state.borrow_mut();
        if let (Some(sent), None) = (state.settings_sent, state.rtt) {
            state.sample_rtt(now - sent, now);
            self.wake(state, now);
        }
    }

    /// Records that the bytes counted last were a PING.
    pub(crate) fn ping_sent(&self, now: Instant) {
        let state = &mut *self.state.borrow_mut();
        // ACKs come in order.
        state.ping.get_or_insert((state.sent, now));
    }

    pub(crate) fn ping_acked(&self, now: Instant) {
        let state = &mut *self.state.borrow_mut();
        let Some((position, sent)) = state.ping.take() else { return };
        let rtt = state.sample_rtt(now - sent, now);
        if let Some(transfer) = &mut state.transfer {
            transfer.advance(position, now, rtt, now - sent > 2 * rtt);
        }
        self.wake(state, now);
        state.end_idle_transfer(now);
    }

    /// Stops waiting for the PING in flight.
    pub(crate) fn suspend(&self, now: Instant) {
        let state = &mut *self.state.borrow_mut();
        if let Some(transfer) = &mut state.transfer {
            transfer.stage = Stage::Suspended;
        }
        self.wake(state, now);
    }

    /// Whether a PING is to be sent.
    pub(crate) fn wants_ping(&self) -> bool {
        let State { ping: None, transfer: Some(transfer), sent, .. } = &*self.state.borrow() else {
            return false;
        };
        transfer.stage != Stage::Steady || sent - transfer.read.0 >= transfer.window / 2
    }

    /// Ready when the next part of a large response may be sent.
    pub(crate) fn poll_turn(&self, cx: &Context<'_>, now: Instant) -> Poll<()> {
        let state = &mut *self.state.borrow_mut();
        if !self.is_waited_for() {
            state.end_idle_transfer(now);
        }
        let (window, read) = (window_for(INITIAL_BYTES_PER_SECOND, state.min_rtt()), (state.sent, now));
        let transfer = state.transfer.get_or_insert(Transfer {
            window,
            read,
            active: now,
            acks: 0,
            stage: Stage::Probe,
        });
        transfer.active = now;
        match transfer.stage {
            Stage::Suspended => Poll::Ready(()),
            Stage::Probe | Stage::Steady if state.sent - transfer.read.0 < transfer.window => Poll::Ready(()),
            _ => {
                wait_among(&self.waiting, cx);
                Poll::Pending
            }
        }
    }

    /// Whether a response waits for the client to read.
    pub(crate) fn is_waited_for(&self) -> bool {
        !self.waiting.borrow().is_empty()
    }

    fn wake(&self, state: &mut State, now: Instant) {
        if let Some(transfer) = state.transfer.as_mut().filter(|_| self.is_waited_for()) {
            transfer.active = now;
        }
        self.waiting.take().into_iter().for_each(Waker::wake);
    }
}

/// Adds the task of `cx` to those that are `waiting`, once.
pub(crate) fn wait_among(waiting: &RefCell<Vec<Waker>>, cx: &Context<'_>) {
    let mut waiting = waiting.borrow_mut();
    if !waiting.iter().any(|known| known.will_wake(cx.waker())) {
        waiting.push(cx.waker().clone());
    }
}

impl State {
    fn min_rtt(&self) -> Duration {
        self.rtt.map_or(Duration::ZERO, |rtt| rtt.current.min(rtt.previous))
    }

    /// Returns the new minimum.
    fn sample_rtt(&mut self, sample: Duration, now: Instant) -> Duration {
        if (self.rtt.is_none() || sample < self.min_rtt() / 2)
            && let Some(transfer) = &mut self.transfer
        {
            transfer.window = window_for(INITIAL_BYTES_PER_SECOND, sample);
        }
        self.rtt = Some(match self.rtt {
            Some(rtt) if now - rtt.since < RTT_PERIOD => MinRtt { current: rtt.current.min(sample), ..rtt },
            old => MinRtt { current: sample, previous: old.map_or(sample, |rtt| rtt.current), since: now },
        });
        self.min_rtt()
    }

    fn end_idle_transfer(&mut self, now: Instant) {
        let idle = IDLE_MIN + 2 * self.min_rtt();
        self.transfer.take_if(|transfer| self.ping.is_none() && now - transfer.active > idle);
    }
}

impl Transfer {
    /// The client has read up to `position`.
    fn advance(&mut self, position: u64, now: Instant, rtt: Duration, has_queue: bool) {
        let (bytes, elapsed) = (position.saturating_sub(self.read.0), now - self.read.1);
        let target = window_for(bytes as f64 / elapsed.as_secs_f64(), rtt);
        // Without a queue a low rate is the sender's, or that of HTTP/2 flow control, and says nothing about the path.
        if self.stage == Stage::Steady && (has_queue || target > self.window) {
            self.window = target.clamp(self.window / 4, self.window * 2);
        }
        self.read = (self.read.0 + bytes, now);
        self.acks += 1;
        self.stage = match self.stage {
            Stage::Drain => Stage::Probe,
            _ if self.acks.is_multiple_of(ACKS_PER_DRAIN) => Stage::Drain,
            _ => Stage::Steady,
        };
    }
}

#[expect(clippy::cast_possible_truncation, reason = "the cast saturates, and the result is clamped")]
fn window_for(bytes_per_second: f64, rtt: Duration) -> u64 {
    let bytes = GAIN * bytes_per_second * rtt.saturating_sub(HOST_DELAY).as_secs_f64();
    (bytes as u64).clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX)
}

/// A millisecond's worth for a quick client.
const WINDOW_BYTES_MIN: u64 = 256 << 10;
/// Fills a path of 100 ms at 330 MB/s. The bytes are in the network, not in the server's memory.
const WINDOW_BYTES_MAX: u64 = 64 << 20;
/// With one PING in flight a byte is confirmed within two RTTs. Twice that lets the window double until the path is full.
const GAIN: f64 = 4.0;
const INITIAL_BYTES_PER_SECOND: f64 = 250e6;
/// The part of an RTT that is put down to scheduling on the two hosts; the smallest window covers it.
const HOST_DELAY: Duration = Duration::from_micros(250);
/// A drain leaves the path idle for one RTT.
const ACKS_PER_DRAIN: u64 = 32;
const RTT_PERIOD: Duration = Duration::from_secs(10);
/// A pause of this and two RTTs ends a transfer.
const IDLE_MIN: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);
    const PIECE_BYTES: usize = 64 << 10;

    /// A connection in virtual time: an unbounded buffer, then a bottleneck.
    struct Path {
        pace: Pace,
        now: Instant,
        rtt: Duration,
        bytes_per_second: f64,
        /// When the bottleneck has passed all that was sent.
        empty_at: Instant,
        ack_at: Option<Instant>,
    }

    impl Path {
        fn new(bytes_per_second: f64, rtt: Duration) -> Path {
            let (pace, begin) = (Pace::default(), Instant::now());
            let now = begin + rtt;
            pace.settings_sent(begin);
            pace.settings_acked(now);
            Path { pace, now, rtt, bytes_per_second, empty_at: now, ack_at: None }
        }

        fn has_turn(&self) -> bool {
            self.pace.poll_turn(&Context::from_waker(Waker::noop()), self.now).is_ready()
        }

        /// Sends what the bottleneck passes in `seconds`; returns its utilization.
        fn send(&mut self, seconds: f64) -> f64 {
            let piece = Duration::from_secs_f64(PIECE_BYTES as f64 / self.bytes_per_second);
            let (begin, mut busy) = (self.empty_at.max(self.now), 0.0);
            while busy < seconds {
                let has_turn = self.has_turn();
                self.empty_at = self.empty_at.max(self.now);
                if self.pace.wants_ping() {
                    self.pace.ping_sent(self.now);
                    self.ack_at = Some(self.empty_at + self.rtt);
                }
                if has_turn {
                    self.pace.sent(PIECE_BYTES);
                    self.empty_at += piece;
                    busy += piece.as_secs_f64();
                } else {
                    self.receive_ack();
                }
            }
            busy / (self.empty_at - begin).as_secs_f64()
        }

        fn receive_ack(&mut self) {
            self.now = self.ack_at.take().expect("a PING is in flight");
            self.pace.ping_acked(self.now);
        }

        fn window(&self) -> u64 {
            self.pace.state.borrow().transfer.as_ref().unwrap().window
        }
    }

    #[test]
    fn a_nearby_client_gets_the_smallest_window_even_after_a_slow_handshake() {
        for rate in [1e6, 50e6, 1e9] {
            for handshake in [MS / 10, 20 * MS] {
                let mut path = Path { rtt: MS / 10, ..Path::new(rate, handshake) };
                path.send(60.0);
                assert_eq!(path.window(), WINDOW_BYTES_MIN, "{rate} bytes/s");
            }
        }
    }

    #[test]
    fn occasional_lists_to_a_distant_client_never_wait() {
        let mut path = Path::new(400e6, 50 * MS);
        for _ in 0..20 {
            assert!(path.send(0.02) > 0.999);
            path.receive_ack();
            path.now += 500 * MS;
        }
    }

    #[test]
    fn a_long_transfer_fills_the_path_with_a_queue_of_a_few_rtts() {
        for (rate, rtt) in [(5e6, 50 * MS), (100e6, 40 * MS), (200e6, 100 * MS), (1e9, 2 * MS)] {
            let mut path = Path::new(rate, rtt);
            let utilization = path.send(60.0);
            assert!(utilization > 0.95, "{utilization} of {rate} bytes/s");
            assert!(path.empty_at - path.now < 5 * rtt, "{rate} bytes/s");
        }
    }

    #[test]
    fn the_window_follows_a_route_change() {
        let mut path = Path::new(50e6, MS);
        path.send(1.0);
        path.rtt = 50 * MS;
        path.send(5.0);
        assert!(path.send(5.0) > 0.9);
        path.rtt = MS / 10;
        path.send(5.0);
        assert_eq!(path.window(), WINDOW_BYTES_MIN);
    }

    #[test]
    fn small_responses_cause_no_pings_and_do_not_delay_a_large_one() {
        let path = Path::new(1e6, MS);
        path.pace.sent(1 << 30);
        assert!(!path.pace.wants_ping() && path.has_turn());
    }

    #[test]
    fn a_wait_ends_with_the_ack_or_its_timeout() {
        let path = Path::new(1e6, MS / 10);
        let (pace, now) = (&path.pace, path.now);
        assert!(path.has_turn());
        for end in [Pace::ping_acked, Pace::suspend] {
            pace.sent(1 << 20);
            // An ACK without a PING proves nothing.
            pace.ping_acked(now);
            assert!(!path.has_turn() && pace.is_waited_for() && pace.wants_ping());
            pace.ping_sent(now);
            assert!(!pace.wants_ping());
            end(pace, now);
            assert!(path.has_turn() && !pace.is_waited_for());
        }
    }
}
