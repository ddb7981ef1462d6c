//! Rate-limits the HTTP/2 frames that cost the server work and the client nothing (contract C11).
//!
//! The meter sees the frame headers in both directions. Resets, settings, empty DATA frames and the like draw on a
//! token bucket, so a legitimate burst passes and a flood does not. The server's own resets count too, because a client
//! can provoke them. Each frame of a response refills the bucket, so only a connection that gets almost none can drain it: clients end
//! answered RPCs with a reset, and a proxy carries the timeouts of many clients. Without TLS, pings follow the policy of grpc-go, whose clients understand `too_many_pings`; with
//! TLS they draw on the bucket.

use std::time::{Duration, Instant};

use crate::activity::Activity;
use crate::scanner::{FrameHeader, Scanner, kind};

/// Why a connection is ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Violation {
    /// More pings than [`PingPolicy`] allows.
    TooManyPings,
    /// The budget of [`FLOOD_BURST`] and [`FLOOD_REFILL_PER_SECOND`] is used up.
    Flood,
}

impl Violation {
    /// The debug data of the GOAWAY frame.
    pub(crate) fn debug_data(self) -> &'static [u8] {
        match self {
            Violation::TooManyPings => b"too_many_pings",
            Violation::Flood => b"too_many_control_frames",
        }
    }
}

/// How often a client may ping (`--grpc-keepalive-min-time`).
#[derive(Clone, Copy, Debug)]
pub(crate) struct PingPolicy {
    /// Least time between pings while RPCs are open; `None` to count them like other frames that cost nothing to send.
    pub(crate) interval_min: Option<Duration>,
}

/// Watches the frames of one connection, after the preface.
#[derive(Debug)]
pub(crate) struct Meter {
    policy: PingPolicy,
    incoming: Scanner,
    outgoing: Scanner,
    /// Highest stream the client opened, for GOAWAY.
    stream_id_max: u32,
    /// Frames read that may have made output, since [`Meter::output_left`].
    unanswered: usize,
    data_frames: u64,
    budget: Budget,
    last_ping: Option<Instant>,
    ping_strikes: u32,
    violation: Option<Violation>,
}

impl Meter {
    pub(crate) fn new(policy: PingPolicy, now: Instant) -> Meter {
        Meter {
            policy,
            incoming: Scanner::default(),
            outgoing: Scanner::default(),
            stream_id_max: 0,
            unanswered: 0,
            data_frames: 0,
            budget: Budget { frames: FLOOD_BURST, refilled: now },
            last_ping: None,
            ping_strikes: 0,
            violation: None,
        }
    }

    /// Looks at the next `bytes` from the client.
    pub(crate) fn observe_read(&mut self, mut bytes: &[u8], now: Instant, activity: &Activity) {
        while let Some(frame) = self.incoming.next_in(&mut bytes) {
            self.read(frame, now, activity);
        }
    }

    /// Looks at the next `bytes` that went to the client.
    pub(crate) fn observe_written(&mut self, mut bytes: &[u8], now: Instant, activity: &Activity) {
        let mut left = bytes.len();
        while let Some(frame) = self.outgoing.next_in(&mut bytes) {
            activity.pace.sent(left - bytes.len());
            left = bytes.len();
            match frame.kind {
                kind::PING if frame.flags & FLAG_ACK == 0 => activity.pace.ping_sent(now),
                kind::SETTINGS if frame.flags & FLAG_ACK == 0 => activity.pace.settings_sent(now),
                kind::HEADERS | kind::DATA => {
                    activity.sent.set(true);
                    self.budget.frames = FLOOD_BURST.min(self.budget.frames + FRAMES_PER_RESPONSE_FRAME);
                }
                kind::RST_STREAM => self.charge(now),
                _ => {}
            }
        }
        activity.pace.sent(left);
    }

    /// Whether the bytes written so far end with a whole frame.
    pub(crate) fn has_written_whole_frames(&self) -> bool {
        self.outgoing.is_between_frames()
    }

    /// The client's first violation, if any. It is never cleared.
    pub(crate) fn violation(&self) -> Option<Violation> {
        self.violation
    }

    /// Highest stream the client opened.
    pub(crate) fn stream_id_max(&self) -> u32 {
        self.stream_id_max
    }

    /// Whether reading must pause until the output for the frames read so far has been written.
    pub(crate) fn is_read_enough(&self) -> bool {
        self.unanswered >= UNANSWERED_MAX
    }

    /// The number of DATA frames read since the last call. No handler has run in between, so `h2` holds them all.
    pub(crate) fn take_frames_read(&mut self) -> u64 {
        std::mem::take(&mut self.data_frames)
    }

    /// Everything that the frames read so far have caused was written.
    pub(crate) fn output_left(&mut self) {
        self.unanswered = 0;
    }

    fn read(&mut self, frame: FrameHeader, now: Instant, activity: &Activity) {
        match frame.kind {
            kind::HEADERS => {
                self.stream_id_max = self.stream_id_max.max(frame.stream_id);
                self.unanswered += 1;
            }
            // DATA can cause output too: on a closed stream it provokes a reset.
            kind::DATA if frame.payload_bytes > 0 || frame.flags & FLAG_END_STREAM != 0 => {
                self.data_frames += 1;
                self.unanswered += 1;
            }
            kind::WINDOW_UPDATE => {}
            kind::PING if frame.flags & FLAG_ACK != 0 => activity.pace.ping_acked(now),
            kind::SETTINGS if frame.flags & FLAG_ACK != 0 => activity.pace.settings_acked(now),
            kind::PING => self.ping(now, activity),
            _ => self.charge(now),
        }
    }

    fn charge(&mut self, now: Instant) {
        if !self.budget.take(now) {
            self.violation.get_or_insert(Violation::Flood);
        }
    }

    /// Applies grpc-go's policy: an early ping is a strike, and the third closes the connection. Sending headers or
    /// data clears the strikes.
    fn ping(&mut self, now: Instant, activity: &Activity) {
        let Some(interval_min) = self.policy.interval_min else { return self.charge(now) };
        let last = self.last_ping.replace(now);
        if activity.sent.replace(false) {
            self.ping_strikes = 0;
            return;
        }
        let interval_min = if activity.calls.get() == 0 { PING_INTERVAL_MIN_IDLE } else { interval_min };
        if last.is_some_and(|last| now.duration_since(last) < interval_min) {
            self.ping_strikes += 1;
        }
        if self.ping_strikes > PING_STRIKES_MAX {
            self.violation.get_or_insert(Violation::TooManyPings);
        }
    }
}

/// A token bucket of frames, with capacity [`FLOOD_BURST`].
#[derive(Debug)]
struct Budget {
    frames: u64,
    refilled: Instant,
}

impl Budget {
    /// Takes one frame; false if there is none.
    fn take(&mut self, now: Instant) -> bool {
        if self.frames == 0 {
            let elapsed_ms = u64::try_from(now.duration_since(self.refilled).as_millis()).unwrap_or(u64::MAX);
            self.frames = (elapsed_ms.saturating_mul(FLOOD_REFILL_PER_SECOND) / 1000).min(FLOOD_BURST);
            self.refilled = now;
        }
        let some = self.frames > 0;
        self.frames = self.frames.saturating_sub(1);
        some
    }
}

const FLAG_END_STREAM: u8 = 1;
const FLAG_ACK: u8 = 1;
/// The most frames that are read before their output must be written. Until then `h2` keeps up to half a kilobyte for
/// each.
const UNANSWERED_MAX: usize = 4096;
/// The burst of metered frames. etcd lets a client open and cancel 20,000 streams at once, so oxetcd must too.
const FLOOD_BURST: u64 = 32_768;
/// The sustained rate of metered frames that a connection may send.
const FLOOD_REFILL_PER_SECOND: u64 = 2_000;
/// The metered frames that each frame of a response pays for.
const FRAMES_PER_RESPONSE_FRAME: u64 = 4;
/// As in grpc-go.
const PING_STRIKES_MAX: u32 = 2;
/// As in grpc-go: a client without RPCs has no reason to ping.
const PING_INTERVAL_MIN_IDLE: Duration = Duration::from_secs(2 * 60 * 60);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::activity::OpenCall;
    use crate::connection::Limits;
    use std::rc::Rc;
    use std::sync::Arc;

    fn frame(kind: u8, flags: u8, stream_id: u32, payload: &[u8]) -> Vec<u8> {
        let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
        [&length[1..], &[kind, flags], &stream_id.to_be_bytes(), payload].concat()
    }

    fn meter(now: Instant) -> Meter {
        Meter::new(PingPolicy { interval_min: Some(Duration::from_secs(5)) }, now)
    }

    fn activity() -> Rc<Activity> {
        Activity::new(&Limits::default(), Arc::default())
    }

    #[test]
    fn burst_of_resets_passes_and_a_flood_does_not() {
        let start = Instant::now();
        let reset = frame(kind::RST_STREAM, 0, 1, &[0; 4]);
        // From the client, or provoked by it.
        for observe in [Meter::observe_read, Meter::observe_written] {
            let (mut meter, activity) = (meter(start), activity());
            observe(&mut meter, &reset.repeat(FLOOD_BURST as usize), start, &activity);
            assert_eq!(meter.violation(), None);
            let later = start + Duration::from_secs(3);
            observe(&mut meter, &reset.repeat(3 * FLOOD_REFILL_PER_SECOND as usize), later, &activity);
            assert_eq!(meter.violation(), None);
            observe(&mut meter, &reset, later, &activity);
            assert_eq!(meter.violation(), Some(Violation::Flood));
        }
    }

    #[test]
    fn a_connection_that_gets_responses_may_reset_streams_at_any_rate() {
        let now = Instant::now();
        let (mut meter, activity) = (meter(now), activity());
        let response = [frame(kind::HEADERS, 4, 1, &[0]), frame(kind::DATA, 0, 1, &[0; 5])].concat();
        // The answered RPC's own reset, an empty frame, and the timeouts of five other clients.
        let resets =
            [frame(kind::RST_STREAM, 0, 1, &[0; 4]).repeat(6), frame(kind::DATA, 0, 1, &[])].concat();
        for _ in 0..FLOOD_BURST {
            meter.observe_written(&response, now, &activity);
            meter.observe_read(&resets, now, &activity);
        }
        assert_eq!(meter.violation(), None);
        meter.observe_read(&resets.repeat(FLOOD_BURST as usize / 6), now, &activity);
        assert_eq!(meter.violation(), Some(Violation::Flood), "responses are not saved up");
    }

    #[test]
    fn pings_follow_the_rule_of_grpc_go() {
        let start = Instant::now();
        let ping = frame(kind::PING, 0, 0, &[0; 8]);
        let data = frame(kind::DATA, 0, 1, &[0; 100]);
        let violation = |calls: usize, gap: Duration, between: &[u8]| {
            let (mut meter, activity) = (meter(start), activity());
            let _calls: Vec<_> = (0..calls).map(|_| OpenCall::new(activity.clone())).collect();
            for n in 0..5 {
                meter.observe_written(between, start + gap * n, &activity);
                meter.observe_read(&ping, start + gap * n, &activity);
            }
            meter.violation()
        };
        assert_eq!(violation(1, Duration::from_secs(5), &[]), None);
        assert_eq!(violation(1, Duration::from_secs(4), &[]), Some(Violation::TooManyPings));
        assert_eq!(violation(0, Duration::from_millis(1), &data), None);
        assert_eq!(violation(0, Duration::from_secs(60), &[]), Some(Violation::TooManyPings));
        // What is no part of an answer forgives nothing.
        assert_eq!(violation(0, Duration::from_secs(60), &ping), Some(Violation::TooManyPings));
    }

    #[test]
    fn acknowledgements_are_free() {
        let now = Instant::now();
        let mut meter = meter(now);
        let acks = [frame(kind::PING, 1, 0, &[0; 8]), frame(kind::SETTINGS, 1, 0, &[])].concat();
        meter.observe_read(&acks.repeat(50_000), now, &activity());
        assert_eq!(meter.violation(), None);
    }

    #[test]
    fn frames_that_make_no_output_do_not_hold_up_reading() {
        let now = Instant::now();
        let (mut meter, activity) = (meter(now), activity());
        let updates = frame(kind::WINDOW_UPDATE, 0, 1, &[0, 0, 0, 1]).repeat(2 * UNANSWERED_MAX);
        meter.observe_read(&updates, now, &activity);
        assert!(!meter.is_read_enough());
        meter.observe_read(&frame(kind::DATA, 0, 1, b"x").repeat(UNANSWERED_MAX), now, &activity);
        assert!(meter.is_read_enough());
        meter.output_left();
        assert!(!meter.is_read_enough());
    }
}
