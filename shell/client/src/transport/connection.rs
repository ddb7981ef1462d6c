//! One HTTP/2 connection, and the task that drives and pings it.

use super::activity::Activity;
use super::preface::{CLOSED, Greeted};
use bytes::Bytes;
use h2::client::SendRequest;
use h2::{Ping, PingPong};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The largest possible window. `h2` charges unread small frames against it, so a smaller one could close a healthy connection.
const CONNECTION_WINDOW_BYTES: u32 = (1 << 31) - 1;
/// The stream window bounds the memory of a stream that the caller does not read. grpc-go's grows to 16 MiB.
const STREAM_WINDOW_BYTES_MIN: u32 = 1 << 20;
const STREAM_WINDOW_BYTES_MAX: u32 = 32 << 20;
/// The bandwidth that the stream window allows for.
const BYTES_PER_MICROSECOND: u128 = 1000;
/// An error message can quote much of its request.
const HEADER_BYTES_MAX: u32 = 4 << 20;
/// grpc-go pings no more often than this, whatever is asked for. Servers disconnect clients that do.
const KEEPALIVE_TIME_MIN: Duration = Duration::from_secs(10);

/// When to ping a silent server, and how long to wait for its response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Keepalive {
    pub time: Duration,
    pub timeout: Duration,
    pub pings_idle: bool,
}

/// Clones are the same connection. It closes when they and its RPCs are gone.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    pub(super) sender: SendRequest<Bytes>,
    /// Scheme and authority of its requests.
    pub(super) origin: http::Uri,
    pub(super) activity: Arc<Activity>,
    /// Each [`Slot`] has a clone.
    slots: Arc<()>,
    pub opened_at: Instant,
    /// The time from dialing to the server's preface: one to four RTTs, also across a TCP proxy.
    pub setup: Duration,
}

/// Counts a long-lived RPC on its connection until it is dropped.
#[derive(Debug, Default)]
pub(crate) struct Slot {
    _counted: Option<Arc<()>>,
}

impl Connection {
    /// Starts HTTP/2 on `io`, which was dialed at `dialed`.
    pub(crate) async fn start(
        io: dial::Stream,
        origin: http::Uri,
        dialed: Instant,
        keepalive: Keepalive,
    ) -> Result<Self, String> {
        let activity = Activity::new();
        let io = Greeted::exchange(io, activity.clone()).await?;
        let setup = dialed.elapsed();
        let (sender, mut driver) = h2::client::Builder::new()
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .initial_window_size(stream_window(setup))
            .initial_max_send_streams(io.streams_max)
            .max_header_list_size(HEADER_BYTES_MAX)
            // Late responses to cancelled RPCs count as errors, and any number of those is normal.
            .max_local_error_reset_streams(None)
            .enable_push(false)
            .handshake(io)
            .await
            .map_err(|_| CLOSED)?;
        let pings = driver.ping_pong().expect("a new connection has its ping handle");
        let watched = activity.clone();
        tokio::spawn(async move {
            tokio::select! {
                biased;
                // The RPCs of a connection get its error.
                _ = &mut driver => {}
                () = until_ping_is_missed(pings, &watched, keepalive) => {
                    watched.has_missed_ping.store(true, Ordering::Release);
                }
            }
        });
        Ok(Self { sender, origin, activity, slots: Arc::default(), opened_at: Instant::now(), setup })
    }

    /// False once it has closed or received a GOAWAY.
    pub(crate) fn takes_requests(&mut self) -> bool {
        !matches!(self.sender.poll_ready(&mut Context::from_waker(Waker::noop())), Poll::Ready(Err(_)))
    }

    /// The server's limit on concurrent streams.
    pub(crate) fn streams_max(&self) -> usize {
        self.sender.current_max_send_streams()
    }

    /// How much of a response the server may send ahead of the reader.
    pub(super) fn window_bytes(&self) -> usize {
        stream_window(self.setup) as usize
    }

    pub(crate) fn slot(&self) -> Slot {
        Slot { _counted: Some(self.slots.clone()) }
    }

    pub(crate) fn slots_taken(&self) -> usize {
        Arc::strong_count(&self.slots) - 1
    }
}

/// Any received byte counts as the response to a ping, since the pong may be queued after much data.
async fn until_ping_is_missed(mut pings: PingPong, activity: &Activity, keepalive: Keepalive) {
    let time = keepalive.time.max(KEEPALIVE_TIME_MIN);
    loop {
        if !keepalive.pings_idle {
            activity.wait_for_rpc().await;
        }
        let read_at = activity.read_at();
        if let Some(rest) = time.checked_sub(read_at.elapsed()).filter(|rest| !rest.is_zero()) {
            sleep(rest).await;
            continue;
        }
        // It fails while the previous ping is unanswered. That one then counts.
        let _previous = pings.send_ping(Ping::opaque());
        let pong = timeout(keepalive.timeout, std::future::poll_fn(|cx| pings.poll_pong(cx))).await;
        if pong.is_err() && activity.read_at() == read_at {
            return;
        }
        if matches!(pong, Ok(Err(_closed))) {
            return std::future::pending().await;
        }
    }
}

fn stream_window(setup: Duration) -> u32 {
    let bytes = u32::try_from(setup.as_micros() * BYTES_PER_MICROSECOND).unwrap_or(u32::MAX);
    bytes.clamp(STREAM_WINDOW_BYTES_MIN, STREAM_WINDOW_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stream_window_grows_with_the_delay_within_bounds() {
        let windows = [300, 10_000, u64::MAX].map(|micros| stream_window(Duration::from_micros(micros)));
        assert_eq!(windows, [1 << 20, 10_000_000, 32 << 20]);
    }
}
