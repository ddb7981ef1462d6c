//! How a member under repair gets a peer to send it a snapshot.
//!
//! An oxetcd peer is simply asked. A Go leader sends one only to a follower that rejects its whole log, and it ignores
//! rejections below what that follower has acknowledged in its term. So that takes a new term first.

use crate::member::integrity::history::report::Report;
use crate::member::peer_message::PeerMessage;
use proto::raftpb::{Message, MessageType};
use types::{LogIndex, MemberId, Term};

/// Election timeouts that oxetcd peers get before another source is tried.
const PATIENCE_ELECTIONS: u64 = 3;

/// Election timeouts for which a member without room for a snapshot forces no election. Its need is only an estimate.
const ROOM_ELECTIONS: u64 = 60;

pub(super) struct Sources {
    /// The connected peers.
    pub peers: Vec<MemberId>,
    pub lacks_room: bool,
    /// This member's history report, if it has a digest.
    pub history: Option<Report>,
    own: MemberId,
    /// The index and term of the oldest usable snapshot.
    pub oldest: (LogIndex, Term),
    election_ticks: u64,
    /// Ticks without a snapshot transfer in progress. `asking_ticks` counts only those with a connected peer.
    ticks: u64,
    asking_ticks: u64,
    /// Leadership transfers requested; the pause between them doubles.
    transfers: u32,
    transfer_at: u64,
    /// The last term whose leader had no acknowledgement from this member. Any other leader would repeat a rejected append forever.
    fresh_term: Term,
}

impl Sources {
    pub fn new(own: MemberId, oldest: (LogIndex, Term), election_ticks: u64) -> Self {
        Self {
            peers: Vec::new(),
            lacks_room: false,
            history: None,
            own,
            oldest,
            election_ticks,
            ticks: 0,
            asking_ticks: 0,
            transfers: 0,
            transfer_at: 0,
            fresh_term: Term(0),
        }
    }

    pub fn has_waited(&self) -> bool {
        self.ticks > PATIENCE_ELECTIONS * self.election_ticks
    }

    /// Whether every peer was asked several times, and no snapshot has begun to arrive.
    pub fn has_asked_all(&self) -> bool {
        self.ticks > PATIENCE_ELECTIONS * (1 + self.peers.len() as u64) * self.election_ticks
    }

    /// Asks the peers in turn, one in each election timeout.
    pub fn tick(&mut self) -> Option<Message> {
        self.ticks += 1;
        let to = pick(&self.peers, self.asking_ticks / self.election_ticks)?;
        let is_due = self.asking_ticks.is_multiple_of(self.election_ticks);
        self.asking_ticks += 1;
        is_due.then(|| {
            PeerMessage::RepairRequest { oldest: self.oldest, history: self.history.clone() }
                .encode(self.own, to)
        })
    }

    /// The response that moves a leader toward sending a snapshot. None of them acknowledges an entry or confirms a read.
    pub fn react(&mut self, received: &Message, term: Term) -> Option<Message> {
        if received.term != term.0 {
            return None;
        }
        let from = self.own.0;
        let response = |kind: MessageType| Message {
            r#type: kind as i32,
            from,
            to: received.from,
            term: term.0,
            ..Message::default()
        };
        let turns = PATIENCE_ELECTIONS.max(self.peers.len() as u64);
        match received.r#type() {
            _ if self.asking_ticks <= turns * self.election_ticks => None,
            // A heartbeat's commit index is capped by what this member has acknowledged.
            MessageType::MsgHeartbeat if received.commit == 0 => {
                self.fresh_term = term;
                Some(response(MessageType::MsgHeartbeatResp))
            }
            MessageType::MsgApp if self.fresh_term == term && received.index > 0 => {
                Some(Message { index: received.index, reject: true, ..response(MessageType::MsgAppResp) })
            }
            _ if self.lacks_room && self.ticks < ROOM_ELECTIONS * self.election_ticks => None,
            MessageType::MsgHeartbeat if self.ticks >= self.transfer_at => {
                let others: Vec<_> =
                    self.peers.iter().copied().filter(|peer| peer.0 != received.from).collect();
                let transferee = pick(&others, self.transfers.into())
                    .filter(|_| (self.transfers as usize) < 2 * others.len());
                self.transfers += 1;
                self.transfer_at = self.ticks + (self.election_ticks << self.transfers.min(8));
                Some(match transferee {
                    Some(to) => Message { from: to.0, ..response(MessageType::MsgTransferLeader) },
                    // No peer takes over. A higher term makes the leader step down, and promises nothing.
                    None => Message {
                        term: term.0.saturating_add(1),
                        reject: true,
                        ..response(MessageType::MsgAppResp)
                    },
                })
            }
            _ => None,
        }
    }
}

fn pick(peers: &[MemberId], turn: u64) -> Option<MemberId> {
    peers.get(turn.checked_rem(peers.len() as u64)? as usize).copied()
}
