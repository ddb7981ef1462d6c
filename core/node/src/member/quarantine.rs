//! The end of a member whose backend is corrupt: it applies and publishes nothing more, and transfers its leadership.

use crate::member::event::Event;
use crate::member::leadership::slow_disk::furthest_voter;
use crate::member::replica::Replica;
use raft::Role;

#[derive(Debug)]
pub(crate) struct Quarantine {
    pub cause: bolt::Error,
    /// Until when the member waits for a successor; `None` once it only finishes its WAL writes.
    deadline: Option<u64>,
}

impl Quarantine {
    /// Begins one if any thread has found corruption.
    pub fn begin_if_corrupt(replica: &mut Replica, now: u64) -> Option<Self> {
        let cause = replica.apply.applier().file().root.corruption()?.clone();
        replica.events.push(Event::BackendCorrupt(cause.clone()));
        replica.apply.lessor().demote();
        let successor = furthest_voter(replica).filter(|_| replica.raft.status().role == Role::Leader);
        successor.into_iter().for_each(|to| replica.raft.transfer_leader(to));
        Some(Self { cause, deadline: successor.map(|_| now + replica.settings.timing.election_ns()) })
    }

    /// Stops waiting once another member leads, to which parked proposals can go.
    pub fn await_successor(&mut self, replica: &Replica, now: u64) -> Option<u64> {
        let is_led = replica.raft.status().leader.is_some_and(|leader| leader != replica.settings.own);
        self.deadline.take_if(|deadline| is_led || now >= *deadline);
        self.deadline
    }

    pub fn is_closing(&self) -> bool {
        self.deadline.is_none()
    }
}
