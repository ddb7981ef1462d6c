//! Detects a leader's late heartbeats, which may make its followers start an election.

use crate::shared::stats::MemberStats;
use proto::raftpb::{Message, MessageType};
use std::time::{Duration, Instant};

/// The term and time of the last heartbeats that were sent.
#[derive(Debug, Default)]
pub(crate) struct Heartbeats(Option<(u64, Instant)>);

impl Heartbeats {
    /// Logs and counts the heartbeats among `messages`, which are sent at `now`, if they are more than one `interval` late.
    pub fn look(&mut self, messages: &[Message], now: Instant, interval: Duration, stats: &MemberStats) {
        let is_heartbeat = |message: &&Message| message.r#type() == MessageType::MsgHeartbeat;
        let Some(term) = messages.iter().find(is_heartbeat).map(|heartbeat| heartbeat.term) else { return };
        // The first heartbeat of a term is never late.
        let last = self.0.replace((term, now)).filter(|(before, _)| *before == term);
        let since = last.map_or(Duration::ZERO, |(_, last)| now - last);
        let Some(exceeded) = since.checked_sub(2 * interval).filter(|exceeded| !exceeded.is_zero()) else {
            return;
        };
        for heartbeat in messages.iter().filter(is_heartbeat) {
            tracing::warn!(
                to = %types::MemberId(heartbeat.to),
                "heartbeat-interval" = ?interval,
                "expected-duration" = ?2 * interval,
                "exceeded-duration" = ?exceeded,
                "leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk"
            );
            stats.late_heartbeats.add(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_heartbeats_of_one_leader_are_counted() {
        let (mut heartbeats, stats) = (Heartbeats::default(), MemberStats::default());
        let begin = Instant::now();
        let mut send = |kind: MessageType, term, at_ms| {
            let message = Message { r#type: kind as i32, term, ..Message::default() };
            let now = begin + Duration::from_millis(at_ms);
            heartbeats.look(&[message.clone(), message], now, Duration::from_millis(100), &stats);
            stats.late_heartbeats.get()
        };
        assert_eq!(send(MessageType::MsgHeartbeat, 2, 0), 0);
        assert_eq!(send(MessageType::MsgHeartbeat, 2, 200), 0);
        assert_eq!(send(MessageType::MsgApp, 2, 300), 0);
        assert_eq!(send(MessageType::MsgHeartbeat, 2, 401), 2, "one to each of two followers");
        assert_eq!(send(MessageType::MsgHeartbeat, 3, 9000), 2, "it was no leader meanwhile");
    }
}
