//! Linearizable reads: all that wait share one ReadIndex round, which is retried until it gets a response.

use crate::event::Event;
use crate::io::Failure;
use crate::member::replica::Replica;
use crate::member::requests::batching::Batcher;
use bytes::Bytes;
use raft::ReadState;
use std::time::Duration;
use stdx::Instant;
use types::{LogIndex, MemberId, RequestId};

/// The time after which a round is retried with a new context: the request or its response may have been lost.
///
/// Source: etcd's server, `readIndexRetryTime`.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// After this time plus four election timeouts, the client has timed out: twice the request timeout.
const ABANDON_AFTER: Duration = Duration::from_secs(10);

struct Round {
    /// The contexts of its attempts; a response to any of them counts.
    contexts: Vec<Bytes>,
    reads: Vec<RequestId>,
    begun_at: Instant,
    /// The commit index when the round began.
    floor: LogIndex,
    asked_at: Instant,
}

impl Round {
    fn record_retry(&self, replica: &mut Replica, now: Instant) {
        let id = self.contexts.last().map(|name| id_of(name)).unwrap_or_default();
        replica.events.push(Event::ReadIndexRetried { id, after: RETRY_INTERVAL });
        let timeout = ABANDON_AFTER / 2 + 2 * replica.config.timing.election_timeout();
        if (self.asked_at + Duration::from_nanos(1)..=now).contains(&(self.begun_at + timeout)) {
            replica.events.push(Event::ReadIndexTimedOut(timeout));
        }
    }
}

/// The request ID in the context of a ReadIndex message; 0 if it is malformed.
pub(crate) fn id_of(context: &[u8]) -> RequestId {
    RequestId(context.try_into().map_or(0, u64::from_be_bytes))
}

/// The reads of a member.
pub(crate) struct Reads {
    pub batcher: Batcher,
    waiting: Vec<RequestId>,
    round: Option<Round>,
    /// The rounds that have their read index, and wait for it to be applied.
    confirmed: Vec<(LogIndex, Round)>,
    last_leader: Option<MemberId>,
}

impl Default for Reads {
    fn default() -> Self {
        // A read round needs no fsync and is short, so batching pays off only at a higher load than for writes.
        let batcher = Batcher::new(3);
        Self { batcher, waiting: Vec::new(), round: None, confirmed: Vec::new(), last_leader: None }
    }
}

impl Reads {
    pub fn push(&mut self, id: RequestId) {
        self.batcher.count_request(self.is_asking());
        self.waiting.push(id);
    }

    /// Fails the reads that will get no read index, and requests one for the others.
    pub fn request_index(&mut self, replica: &mut Replica, now: Instant) {
        for id in self.give_up(now, replica.config.timing.election_timeout()) {
            replica.outbox.fail(id, Failure::NoLeader);
        }
        if let Some(leader) = replica.raft.status().leader
            && self.last_leader.replace(leader).is_some_and(|last| last != leader)
        {
            for id in self.take_round() {
                replica.outbox.fail(id, Failure::LeaderChanged);
            }
        }
        // A draining leader would ignore the responses, and its heartbeats would delay the next election.
        if !replica.ignores_peers() && self.wants_to_ask(now) {
            if let Some(round) = &self.round {
                round.record_retry(replica, now);
            }
            let context = self.ask(now, replica.ids.next_id(), replica.raft.status().commit);
            replica.raft.read_index(context);
        }
    }

    /// Takes all reads if the round in flight has outlasted every client's timeout, as without a leader.
    fn give_up(&mut self, now: Instant, election_timeout: Duration) -> Vec<RequestId> {
        let is_hopeless = |round: &mut Round| round.begun_at + ABANDON_AFTER + 4 * election_timeout <= now;
        let Some(round) = self.round.take_if(is_hopeless) else {
            // Apply can be stuck behind a hung disk while rounds succeed.
            let stuck = self.confirmed.extract_if(.., |(_, round)| is_hopeless(round));
            return stuck.flat_map(|(_, round)| round.reads).collect();
        };
        round.reads.into_iter().chain(std::mem::take(&mut self.waiting)).collect()
    }

    /// Whether [`Reads::ask`] is due at `now`.
    fn wants_to_ask(&mut self, now: Instant) -> bool {
        match &self.round {
            Some(_) => self.retry_at().is_some_and(|at| at <= now),
            None => self.batcher.begins_round(self.waiting.len(), now),
        }
    }

    /// Whether a round is in flight or scheduled, so that another read changes nothing until then.
    pub fn is_asking(&self) -> bool {
        self.round.is_some() || !self.waiting.is_empty()
    }

    pub fn wake_at(&self) -> Option<Instant> {
        self.retry_at().or_else(|| (!self.waiting.is_empty()).then(|| self.batcher.next_round_at()))
    }

    /// When the round in flight is retried.
    fn retry_at(&self) -> Option<Instant> {
        self.round.as_ref().map(|round| round.asked_at + RETRY_INTERVAL)
    }

    /// Begins a round with all waiting reads, or retries the one in flight. Returns the context for Raft.
    fn ask(&mut self, now: Instant, name: RequestId, floor: LogIndex) -> Bytes {
        let name = Bytes::copy_from_slice(&name.0.to_be_bytes());
        let waiting = &mut self.waiting;
        let round = self.round.get_or_insert_with(|| Round {
            contexts: Vec::new(),
            reads: std::mem::take(waiting),
            begun_at: now,
            floor,
            asked_at: now,
        });
        round.contexts.push(name.clone());
        round.asked_at = now;
        name
    }

    /// If `state` is a response to the round in flight: the commit index when that began.
    pub fn floor_of(&self, state: &ReadState) -> Option<LogIndex> {
        self.round.as_ref().filter(|round| round.contexts.contains(&state.context)).map(|round| round.floor)
    }

    /// Removes and returns all pending reads.
    pub fn take_all(&mut self) -> Vec<RequestId> {
        let rounds = self.round.take().into_iter().chain(self.confirmed.drain(..).map(|(_, round)| round));
        rounds.flat_map(|round| round.reads).chain(self.waiting.drain(..)).collect()
    }

    /// Takes a ReadIndex response; returns when its round began, if that was still in flight.
    pub fn answered(&mut self, state: &ReadState) -> Option<Instant> {
        let round = self.round.take_if(|round| round.contexts.contains(&state.context))?;
        let begun_at = round.begun_at;
        self.confirmed.push((state.index, round));
        Some(begun_at)
    }

    /// Takes the reads whose read index is at most `applied`.
    pub fn take_ready(&mut self, applied: LogIndex) -> Vec<RequestId> {
        self.confirmed
            .extract_if(.., |(index, _)| *index <= applied)
            .flat_map(|(_, round)| round.reads)
            .collect()
    }

    /// The reads that wait only for apply, with the index that each round waits for.
    pub fn confirmed(&self) -> impl Iterator<Item = (LogIndex, &[RequestId])> {
        self.confirmed.iter().map(|(index, round)| (*index, &round.reads[..]))
    }

    /// Takes the reads of the round in flight, which a leader change has voided.
    fn take_round(&mut self) -> Vec<RequestId> {
        self.round.take().map_or_else(Vec::new, |round| round.reads)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(index: u64, context: &Bytes) -> ReadState {
        ReadState { index: LogIndex(index), context: context.clone() }
    }

    #[test]
    fn reads_that_come_during_a_round_wait_for_the_next() {
        let mut reads = Reads::default();
        reads.push(RequestId(1));
        reads.push(RequestId(2));
        assert!(reads.wants_to_ask(Instant::ZERO));
        let first = reads.ask(Instant::ZERO, RequestId(10), LogIndex(0));
        reads.push(RequestId(3));
        assert!(!reads.wants_to_ask(Instant::ZERO + RETRY_INTERVAL - Duration::from_nanos(1)));
        assert_eq!(reads.answered(&state(7, &first)), Some(Instant::ZERO));
        assert_eq!(reads.take_ready(LogIndex(6)), []);
        assert_eq!(reads.take_ready(LogIndex(7)), [RequestId(1), RequestId(2)]);
        assert!(reads.wants_to_ask(Instant::from_nanos(1)), "the third one");
    }

    #[test]
    fn reads_without_a_leader_are_not_kept_for_ever() {
        let mut reads = Reads::default();
        reads.push(RequestId(1));
        reads.ask(Instant::from_nanos(5), RequestId(10), LogIndex(0));
        reads.push(RequestId(2));
        assert_eq!(reads.give_up(Instant::from_nanos(8) + ABANDON_AFTER, Duration::from_nanos(1)), []);
        assert_eq!(
            reads.give_up(Instant::from_nanos(9) + ABANDON_AFTER, Duration::from_nanos(1)),
            [RequestId(1), RequestId(2)]
        );
        assert!(!reads.wants_to_ask(Instant::MAX));
    }

    #[test]
    fn reads_behind_a_stuck_apply_are_not_kept_for_ever() {
        let mut reads = Reads::default();
        reads.push(RequestId(1));
        let name = reads.ask(Instant::ZERO, RequestId(10), LogIndex(0));
        reads.answered(&state(7, &name));
        assert_eq!(reads.give_up(Instant::ZERO + ABANDON_AFTER, Duration::from_nanos(1)), []);
        assert_eq!(
            reads.give_up(Instant::from_nanos(4) + ABANDON_AFTER, Duration::from_nanos(1)),
            [RequestId(1)]
        );
    }

    #[test]
    fn a_round_is_asked_for_again_and_any_answer_counts() {
        let mut reads = Reads::default();
        reads.push(RequestId(1));
        let first = reads.ask(Instant::ZERO, RequestId(10), LogIndex(0));
        assert!(reads.wants_to_ask(Instant::ZERO + RETRY_INTERVAL));
        let second = reads.ask(Instant::ZERO + RETRY_INTERVAL, RequestId(11), LogIndex(0));
        assert_ne!(first, second);
        assert_eq!(reads.answered(&state(4, &Bytes::from_static(b"other"))), None);
        assert_eq!(reads.take_ready(LogIndex(9)), []);
        assert_eq!(reads.answered(&state(4, &first)), Some(Instant::ZERO), "when it was asked for first");
        assert_eq!(reads.answered(&state(5, &second)), None);
        assert_eq!(reads.take_ready(LogIndex(4)), [RequestId(1)]);
    }
}
