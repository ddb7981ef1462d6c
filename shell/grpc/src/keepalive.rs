//! Detects dead clients: pings an idle connection, and times out an unacknowledged ping or a stalled write.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use h2::{Ping, PingPong};
use tokio::time::Sleep;

/// `--grpc-keepalive-interval` and `--grpc-keepalive-timeout`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeepalivePolicy {
    pub(crate) interval: Duration,
    pub(crate) timeout: Duration,
}

/// The keep-alive of one connection.
pub(crate) struct Keepalive {
    policy: KeepalivePolicy,
    ping_pong: PingPong,
    /// When the outstanding keepalive ping was sent.
    asked: Option<Instant>,
    timer: Pin<Box<Sleep>>,
}

impl Keepalive {
    pub(crate) fn new(policy: KeepalivePolicy, ping_pong: PingPong) -> Keepalive {
        Keepalive { policy, ping_pong, asked: None, timer: Box::pin(tokio::time::sleep(policy.interval)) }
    }

    /// Sends a PING now, unless one is in flight.
    pub(crate) fn ping(&mut self) {
        let _under_way = self.ping_pong.send_ping(Ping::opaque());
    }

    /// Ready when the keepalive has timed out. `last_sign` is the client's last activity, which counts as an
    /// acknowledgement.
    pub(crate) fn poll_dead(&mut self, cx: &mut Context<'_>, last_sign: Instant) -> Poll<()> {
        while self.timer.as_mut().poll(cx).is_ready() {
            let next = match self.asked {
                Some(asked) if last_sign <= asked => return Poll::Ready(()),
                _ if last_sign.elapsed() < self.policy.interval => {
                    self.asked = None;
                    last_sign + self.policy.interval
                }
                _ => {
                    let now = Instant::now();
                    self.asked = Some(now);
                    // Fails only while the previous PING is in flight, whose ACK serves as well.
                    let _previous = self.ping_pong.send_ping(Ping::opaque());
                    now + self.policy.timeout
                }
            };
            self.timer.as_mut().reset(next.into());
        }
        // The ACK has already updated `last_sign`. Consuming it allows the next PING.
        let _pong = self.ping_pong.poll_pong(cx);
        Poll::Pending
    }
}

/// Detects a client that has stopped reading its responses.
pub(crate) struct Stall {
    timeout: Duration,
    /// Bytes that had been taken when the timer was set.
    taken_bytes: u64,
    /// Runs while output is blocked.
    timer: Option<Pin<Box<Sleep>>>,
}

impl Stall {
    /// A detector that fires when the client has read nothing for `timeout`.
    pub(crate) fn new(timeout: Duration) -> Stall {
        Stall { timeout, taken_bytes: 0, timer: None }
    }

    /// Ready each time that output has made no progress for the timeout. `stuck_at` is the bytes written so far, or `None` if
    /// output is not blocked.
    pub(crate) fn poll_dead(&mut self, cx: &mut Context<'_>, stuck_at: Option<u64>) -> Poll<()> {
        let Some(taken_bytes) = stuck_at else {
            self.timer = None;
            return Poll::Pending;
        };
        let has_moved = std::mem::replace(&mut self.taken_bytes, taken_bytes) != taken_bytes;
        let timeout = self.timeout;
        let timer = self.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep(timeout)));
        if has_moved {
            timer.as_mut().reset(tokio::time::Instant::now() + timeout);
        }
        std::task::ready!(timer.as_mut().poll(cx));
        // The next poll starts a new timer.
        self.timer = None;
        cx.waker().wake_by_ref();
        Poll::Ready(())
    }
}
