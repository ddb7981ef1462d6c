//! Delays the ACK of grpc-go's bandwidth probe on a connection that is busy with small responses.
//!
//! To estimate the bandwidth-delay product (BDP), grpc-go follows a DATA frame with a WINDOW_UPDATE and a PING unless such
//! a PING is in flight. A prompt ACK thus costs a second wake-up, read and write for nearly every RPC. The client widens
//! its window only if two thirds of it arrive during one probe, so below that the probe has no effect and its ACK can wait.
//! The payload identifies the probe; other PINGs, such as keepalives, are never delayed.

use std::time::{Duration, Instant};

use crate::scanner::{HEADER_BYTES, kind};

/// The probes of one connection.
#[derive(Debug, Default)]
pub(crate) struct BdpAck {
    held_since: Option<Instant>,
    last_sent: Option<Instant>,
    acks_sent: u64,
    /// The position of the last ACK in the output.
    position: u64,
}

impl BdpAck {
    /// Removes the ACK from the front of `output`, or puts it back there. `output` is about to be written at `position`,
    /// which is a frame boundary.
    pub(crate) fn edit(&mut self, output: &mut Vec<u8>, position: u64, now: Instant) {
        // A blocked write is offered again, with the ACK that was already released.
        if self.last_sent.is_some() && position == self.position {
            return;
        }
        let is_bulk = position + output.len() as u64 - self.position >= BULK_BYTES;
        if let Some(since) = self.held_since {
            if !is_bulk && now - since < DELAY && !output.starts_with(&ACK[..HEADER_BYTES]) {
                return;
            }
            // Ahead of the data, so that a large response starts a new probe with its first frame.
            output.splice(..0, ACK);
            self.held_since = None;
        } else if !output.starts_with(&ACK) {
            return;
        } else if !is_bulk && self.is_busy(now) {
            output.drain(..ACK.len());
            self.held_since = Some(now);
            return;
        }
        (self.last_sent, self.position) = (Some(now), position);
        self.acks_sent += 1;
    }

    /// When [`BdpAck::edit`] has to be called even without output.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.held_since.map(|since| since + 2 * DELAY)
    }

    fn is_busy(&self, now: Instant) -> bool {
        self.acks_sent >= PROMPT_ACKS && self.last_sent.is_some_and(|sent| now - sent < BUSY_INTERVAL)
    }
}

/// Source of the payload: grpc-go, `internal/transport/bdp_estimator.go`.
const ACK: [u8; 17] = [0, 0, 8, kind::PING, 1, 0, 0, 0, 0, 2, 4, 16, 16, 9, 14, 7, 7];
/// Less than two thirds of the smallest window, 64 KiB.
const BULK_BYTES: u64 = 40 << 10;
/// grpc-go averages its first RTT samples, but forgets a later one within two probes.
const PROMPT_ACKS: u64 = 10;
/// With rarer probes a timer would cost more than it saves. A client with a longer RTT never probes this often.
const BUSY_INTERVAL: Duration = Duration::from_millis(40);
/// After this the ACK leaves with the next response.
const DELAY: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use super::*;

    fn edited(acks: &mut BdpAck, output: &[u8], now: Instant) -> Vec<u8> {
        let mut output = output.to_vec();
        acks.edit(&mut output, acks.position + 1, now);
        output
    }

    fn busy(now: Instant) -> BdpAck {
        let mut acks = BdpAck::default();
        (0..PROMPT_ACKS).for_each(|_| assert_eq!(edited(&mut acks, &ACK, now), ACK));
        acks
    }

    #[test]
    fn a_held_ack_leaves_once_before_bulk_data_or_another_ack_or_after_the_delay() {
        let now = Instant::now();
        let keepalive = [&ACK[..HEADER_BYTES], &[0; 8]].concat();
        for (output, at) in [(vec![0; 43_000], now), (keepalive, now), (vec![], now + DELAY)] {
            let mut acks = busy(now);
            assert_eq!(edited(&mut acks, &[&ACK[..], b"first"].concat(), now), b"first");
            assert_eq!(edited(&mut acks, b"second", now), b"second");
            assert!(acks.deadline().is_some());
            assert_eq!(edited(&mut acks, &output, at), [&ACK[..], &output].concat());
            assert_eq!((edited(&mut acks, &output, at), acks.deadline()), (output, None));
        }
    }

    #[test]
    fn rare_probes_and_those_that_can_widen_the_window_are_not_delayed() {
        let now = Instant::now();
        for (position, at) in [(100, now + BUSY_INTERVAL), (43_000, now)] {
            let mut output = ACK.to_vec();
            busy(now).edit(&mut output, position, at);
            assert_eq!(output, ACK);
        }
    }
}
