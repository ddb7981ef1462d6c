//! A transfer against the priorities stands for a while: `move-leader`, or that of a slow disk.

use super::priority_of;
use crate::event::Event;
use crate::member::replica::Replica;
use raft::Status;
use stdx::Instant;
use types::MemberId;

/// Election timeouts for which it stands.
const HOLD_ELECTIONS: u32 = 300;

#[derive(Clone, Copy, Debug)]
struct Hold {
    from: MemberId,
    /// When the connection to that member began.
    connected_since: Option<Instant>,
    to: MemberId,
    began_at: Option<Instant>,
    /// It was made during another hold, so the priorities did not ask for it, whichever way it went.
    is_renewal: bool,
    is_reported: bool,
}

impl Hold {
    /// Asked again at each tick, as a priority may be announced after the transfer.
    fn is_against(&self, replica: &Replica, own: i64) -> bool {
        self.is_renewal || priority_of(replica, own, self.to) <= priority_of(replica, own, self.from)
    }
}

#[derive(Debug, Default)]
pub(super) struct Holds {
    /// The last two terms with a known leader. A new leader's first append may overtake its vote request.
    leaders: [Option<(u64, MemberId)>; 2],
    hold: Option<Hold>,
}

impl Holds {
    fn note_leader(&mut self, status: &Status) {
        let current = status.leader.map(|leader| (status.term.0, leader));
        if current.is_some() && current != self.leaders[1] {
            self.leaders = [self.leaders[1], current];
        }
    }

    /// `to` campaigns for `term` at its leader's request. A member that has missed that leader's term cannot tell who asked.
    pub fn see_transfer(&mut self, replica: &Replica, own: i64, to: MemberId, term: u64) {
        let status = replica.raft.status();
        self.note_leader(&status);
        let is_up = |id: &MemberId| *id == replica.own || replica.connected_since(*id).is_some();
        let before = self.leaders.iter().flatten().find(|(known, _)| term.checked_sub(1) == Some(*known));
        let Some(from) = before.map(|(_, leader)| *leader).filter(is_up) else { return };
        let is_renewal = self.hold.is_some_and(|hold| hold.is_against(replica, own));
        let connected_since = replica.connected_since(from);
        self.hold = Some(Hold { from, connected_since, to, began_at: None, is_renewal, is_reported: false });
    }

    /// A hold ends early if its transfer was that of a leader that shut down, has failed, or was overtaken by an election.
    pub fn tick(&mut self, replica: &Replica, own: i64, status: &Status, now: Instant) {
        self.note_leader(status);
        let election_timeout = replica.config.timing.election_timeout();
        self.hold.take_if(|hold| {
            let age = now - *hold.began_at.get_or_insert(now);
            let has_other_leader = status.leader.is_some_and(|leader| leader != hold.to);
            age >= HOLD_ELECTIONS * election_timeout
                || age >= 2 * election_timeout && has_other_leader
                || replica.connected_since(hold.from) != hold.connected_since
                || !hold.is_against(replica, own)
        });
    }

    /// Whether a transfer that is due must wait. The operator is told once.
    pub fn postpones(&mut self, replica: &mut Replica, now: Instant) -> bool {
        let Some(hold) = &mut self.hold else { return false };
        if !std::mem::replace(&mut hold.is_reported, true) {
            let until =
                hold.began_at.unwrap_or(now) + HOLD_ELECTIONS * replica.config.timing.election_timeout();
            replica.events.push(Event::PriorityTransferPostponed(until - now));
        }
        true
    }
}
