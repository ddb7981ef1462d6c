//! Raft's ticks, made from the driver's clock (contract C13).

use crate::member::io::Timing;
use crate::member::replica::Replica;

#[derive(Debug)]
pub(crate) struct Ticker {
    tick_at: Option<u64>,
    /// `--initial-election-tick-advance` has yet to act, and no leader has been seen.
    may_advance: bool,
}

impl Ticker {
    pub fn new(timing: &Timing) -> Self {
        Self { tick_at: None, may_advance: timing.skips_first_wait }
    }

    pub fn wake_at(&self) -> Option<u64> {
        self.tick_at
    }

    /// At most one tick, however late it is, and only after the messages that came before. A sole member needs none.
    ///
    /// Election timeouts pause while the WAL `is_busy`: a vote waits for its fsync, and must not time out by that alone.
    pub fn tick_if_due(&mut self, replica: &mut Replica, is_busy: bool, now: u64) {
        self.may_advance = self.may_advance && replica.raft.status().leader.is_none();
        if replica.ignores_peers() || (replica.raft.is_sole_voter() && replica.raft.progress().len() == 1) {
            self.tick_at = None;
            return;
        }
        match self.tick_at {
            Some(at) if at > now => return,
            Some(_) if !is_busy || replica.raft.status().role == raft::Role::Leader => replica.raft.tick(),
            _ => {}
        }
        self.tick_at = Some(now + replica.settings.timing.tick_ns);
    }

    /// Skips all but two ticks of the first election timeout once two peers are connected, as etcd does.
    pub fn connections_changed(&mut self, replica: &mut Replica) {
        let is_leaderless = replica.raft.status().leader.is_none();
        let is_due = replica.connections.len() > 1 && is_leaderless && !replica.ignores_peers();
        if is_due && std::mem::take(&mut self.may_advance) {
            (2..replica.settings.timing.election_ticks).for_each(|_| replica.raft.tick());
        }
    }
}
