//! How long each voter takes to acknowledge an entry, as its leader sees it. That includes its fsyncs and the network, and
//! works for Go etcd too.
//!
//! One entry at a time is timed per voter. Times are rounded up to ticks.

use raft::{ProgressState, Raft, Role};
use std::collections::BTreeMap;
use std::time::Duration;
use stdx::Instant;
use types::{MemberId, Term, Voters};

/// Empty unless this member leads.
#[derive(Debug, Default)]
pub(crate) struct AckTimes {
    term: Term,
    ticked_at: Instant,
    newest: Appended,
    voters: BTreeMap<MemberId, Stopwatch>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Appended {
    index: u64,
    at: Instant,
}

#[derive(Debug)]
struct Stopwatch {
    entry: Appended,
    is_running: bool,
    last_delay: Option<Duration>,
}

impl AckTimes {
    /// Call it once per tick. The time for which a voter is out of reach says nothing about its speed.
    pub fn tick(&mut self, raft: &Raft, is_reached: impl Fn(MemberId) -> bool, now: Instant) {
        let status = raft.status();
        if status.role != Role::Leader || status.term != self.term {
            *self = Self { term: status.term, ticked_at: now, ..Self::default() };
        }
        if status.role != Role::Leader {
            return;
        }
        let known = self.newest;
        if known.index != status.last.0 {
            self.newest = Appended { index: status.last.0, at: self.ticked_at };
        }
        self.ticked_at = now;
        self.voters.retain(|id, _| raft.voters().contains(*id));
        for voter in raft.progress().iter().filter(|peer| !peer.is_learner) {
            let id = MemberId(voter.id);
            if is_reached(id) && voter.state != ProgressState::Snapshot {
                let unused = Stopwatch { entry: known, is_running: false, last_delay: None };
                self.voters.entry(id).or_insert(unused).advance(voter.matched, self.newest, now);
            } else {
                self.voters.remove(&id);
            }
        }
    }

    /// What the last timed acknowledgement of `id` took. It does not grow while that voter hangs.
    pub fn last_delay(&self, id: MemberId) -> Option<Duration> {
        self.voters.get(&id)?.last_delay
    }

    /// The same, or the age of the entry that `id` has yet to acknowledge, if that is more.
    pub fn current_delay(&self, id: MemberId) -> Duration {
        let running = self.voters.get(&id).filter(|watch| watch.is_running);
        let age = running.map(|watch| self.ticked_at - watch.entry.at);
        age.max(self.last_delay(id)).unwrap_or(Duration::ZERO)
    }

    /// What the fastest quorum takes; `u64::MAX` if no quorum has been timed.
    pub fn quorum_delay(&self, voters: &Voters) -> Duration {
        let speed = |id| self.last_delay(id).map_or(0, |_| u64::MAX - stdx::nanos(self.current_delay(id)));
        Duration::from_nanos(u64::MAX - voters.reached_by_quorum(speed))
    }
}

impl Stopwatch {
    fn advance(&mut self, matched: u64, newest: Appended, now: Instant) {
        self.stop_if_acknowledged(matched, now);
        if !self.is_running && newest.index > self.entry.index {
            (self.entry, self.is_running) = (newest, true);
            self.stop_if_acknowledged(matched, now);
        }
    }

    fn stop_if_acknowledged(&mut self, matched: u64, now: Instant) {
        if self.is_running && matched >= self.entry.index {
            (self.is_running, self.last_delay) = (false, Some(now - self.entry.at));
        }
    }
}
