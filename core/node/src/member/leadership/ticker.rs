//! Raft's ticks, made from the driver's clock (contract C13).

use crate::config::Timing;
use crate::member::leadership::arbiter;
use crate::member::replica::Replica;
use crate::member::timers::Timer;
use proto::raftpb::{Message, MessageType};
use raft::Role;
use std::time::Duration;
use stdx::Instant;

/// The most by which slow votes stretch an election timeout.
const STRETCH_MAX: u64 = 16;

#[derive(Debug)]
pub(crate) struct Ticker {
    /// `--initial-election-tick-advance` has yet to act, and no leader has been seen.
    may_advance: bool,
    /// Without pre-vote, a timeout begins a new term and voids the votes in flight. So while they are slower than that, only
    /// one of this many ticks counts.
    stretch: u64,
    skipped: u64,
}

/// What the member's WAL is doing.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WalLoad {
    pub is_busy: bool,
    /// How long its last fsync took.
    pub last_fsync: Duration,
}

impl Ticker {
    pub fn new(timing: &Timing) -> Self {
        Self { may_advance: timing.skips_first_wait, stretch: 1, skipped: 0 }
    }

    /// At most one tick, however late it is, and only after the messages that came before. A sole member needs none.
    ///
    /// Election timeouts pause while the WAL is busy: a vote waits for its fsync, and must not time out by that alone.
    pub fn tick_if_due(&mut self, replica: &mut Replica, wal: WalLoad, is_leader_silent: bool, now: Instant) {
        let (status, timing) = (replica.raft.status(), replica.config.timing);
        if status.leader.is_some() {
            (self.may_advance, self.stretch) = (false, 1);
        }
        if replica.ignores_peers() || (replica.raft.is_sole_voter() && replica.raft.progress().len() == 1) {
            return replica.timers.set(Timer::Tick, None);
        }
        let is_due = replica.timers.is_expired(Timer::Tick, now);
        replica.timers.restart_if_due(Timer::Tick, now, timing.tick_interval);
        if !is_due {
            return;
        }
        let is_reached = |id| id == replica.own || replica.connections.iter().any(|(peer, _)| *peer == id);
        replica.ack_times.tick(&replica.raft, is_reached, now);
        let is_paused = if status.role == Role::Leader { is_leader_silent } else { wal.is_busy };
        if is_paused {
            return;
        }
        // Only a member that has voted waits for an election. One that has rejected the candidate may be the only one that can win,
        // and each new term of that candidate restarts its timeout.
        let has_voted = replica.raft.hard_state_of_log().vote != 0;
        if status.leader.is_none() && !timing.has_pre_vote && has_voted {
            // The others' disks are probably as slow, and a rival must not time out while this member writes its vote.
            let by_own_disk =
                1 + 2 * stdx::nanos(wal.last_fsync) / stdx::nanos(timing.election_timeout()).max(1);
            self.skipped = (self.skipped + 1) % self.stretch.max(by_own_disk).min(STRETCH_MAX);
            if self.skipped > 0 {
                return;
            }
        }
        arbiter::tick(replica, now);
    }

    /// Sees each message before Raft does. A vote for a term that is over shows that this member gave up too early.
    pub fn observe(&mut self, replica: &Replica, message: &Message) {
        if message.r#type() == MessageType::MsgVoteResp && !message.reject {
            let terms_late = replica.raft.status().term.0.saturating_sub(message.term);
            self.stretch = self.stretch.max(terms_late.saturating_mul(4).min(STRETCH_MAX));
        }
    }

    /// Skips all but two ticks of the first election timeout once two peers are connected, as etcd does.
    pub fn connections_changed(&mut self, replica: &mut Replica) {
        let is_leaderless = replica.raft.status().leader.is_none();
        let is_due = replica.connections.len() > 1 && is_leaderless && !replica.ignores_peers();
        if is_due && std::mem::take(&mut self.may_advance) {
            (2..replica.config.timing.election_ticks).for_each(|_| replica.raft.tick());
        }
    }
}
