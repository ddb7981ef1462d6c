//! What a member knows about its connected peers from their announcements. Go etcd announces nothing.

use crate::io::Output;
use crate::member::integrity::lost_log::{LostLog, voters_in};
use crate::member::peer_message::{PeerMessage, PeerStatus};
use crate::member::replica::Replica;
use crate::member::timers::Timer;
use std::collections::BTreeMap;
use std::time::Duration;
use stdx::Instant;
use types::{LogIndex, MemberId, Voters};

/// Election timeouts after which an announcement is stale, and a peer that has made none is taken to make none.
const SILENT_ELECTIONS: u32 = 3;

/// Whether two members can exchange messages. The order is from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Link {
    Down,
    /// Neither member has announced its connections.
    Unknown,
    Up,
}

/// The last announcement of one kind.
#[derive(Debug, Default)]
struct Heard<T> {
    last: Option<T>,
    /// Set by the first pass after the announcement, or after the connection if there was none.
    at: Option<Instant>,
    is_stale: bool,
}

impl<T> Heard<T> {
    fn take(&mut self, announcement: T) {
        *self = Self { last: Some(announcement), at: None, is_stale: false };
    }

    fn age(&mut self, now: Instant, silence_max: Duration) {
        self.is_stale = now >= *self.at.get_or_insert(now) + silence_max;
    }

    fn fresh(&self) -> Option<&T> {
        self.last.as_ref().filter(|_| !self.is_stale)
    }
}

#[derive(Debug, Default)]
struct Peer {
    connected_since: Instant,
    status: Heard<PeerStatus>,
    /// Its priority, and whether it is fit to lead.
    priority: Heard<(i64, bool)>,
    /// From its last history report.
    applied: Option<LogIndex>,
}

/// The connected peers. Announcements are forgotten when a connection closes, because the peer may restart as Go etcd.
#[derive(Debug, Default)]
pub(crate) struct Peers(BTreeMap<MemberId, Peer>);

impl Peers {
    pub fn connections_changed(&mut self, connections: &[(MemberId, Instant)]) {
        self.0.retain(|id, peer| connections.contains(&(*id, peer.connected_since)));
        for &(id, connected_since) in connections {
            self.0.entry(id).or_insert(Peer { connected_since, ..Peer::default() });
        }
    }

    /// Notes what `message` tells about its sender.
    pub fn hear(&mut self, from: MemberId, message: &PeerMessage) {
        let Some(peer) = self.0.get_mut(&from) else { return };
        match message {
            PeerMessage::Status(status) => peer.status.take(status.clone()),
            PeerMessage::Priority { priority, is_fit } => peer.priority.take((*priority, *is_fit)),
            PeerMessage::History(report) => peer.applied = report.head.map(|head| LogIndex(head.index)),
            PeerMessage::ResetProgress(_) | PeerMessage::RepairRequest { .. } | PeerMessage::Challenge(_) => {
            }
        }
    }

    /// Whether it is a running oxetcd member that announces its status, as releases from 0.4.0 on do.
    pub fn announces(&self, id: MemberId) -> bool {
        self.status(id).is_some()
    }

    /// Whether it has had the time to announce its status, and never has.
    pub fn is_mute(&self, id: MemberId) -> bool {
        self.0.get(&id).is_some_and(|peer| peer.status.last.is_none() && peer.status.is_stale)
    }

    pub fn is_recovering(&self, id: MemberId) -> bool {
        self.status(id).is_some_and(|status| status.is_recovering)
    }

    /// The voters that each peer without its Raft log was told of.
    pub fn reported_voters(&self) -> impl Iterator<Item = Voters> {
        let statuses = self.0.values().filter_map(|peer| peer.status.fresh());
        let lists = statuses.map(|status| &status.voters).filter(|ids| !ids.is_empty());
        lists.map(|ids| ids.iter().copied().map(MemberId).collect())
    }

    /// The last entry that it is known to have applied.
    pub fn applied(&self, id: MemberId) -> Option<LogIndex> {
        self.0.get(&id)?.applied
    }

    fn status(&self, id: MemberId) -> Option<&PeerStatus> {
        self.0.get(&id)?.status.fresh()
    }

    /// The link between two members, as `own` knows it. It is up only if no end says otherwise.
    pub fn link(&self, own: MemberId, one: MemberId, other: MemberId) -> Link {
        let as_told_by = |end: MemberId, far_end: MemberId| {
            if end == own {
                return Some(self.0.contains_key(&far_end));
            }
            // A peer that has stopped announcing does not run, or is being repaired.
            let status = &self.0.get(&end)?.status;
            Some(status.last.as_ref()?.connected.contains(&far_end.0) && !status.is_stale)
        };
        match (as_told_by(one, other), as_told_by(other, one)) {
            (Some(false), _) | (_, Some(false)) => Link::Down,
            (None, None) => Link::Unknown,
            _ => Link::Up,
        }
    }

    pub fn priority(&self, id: MemberId) -> i64 {
        self.0.get(&id).and_then(|peer| peer.priority.last).map_or(0, |(priority, _)| priority)
    }

    /// Whether it has had the time to announce a priority.
    pub fn is_priority_known(&self, id: MemberId) -> bool {
        self.0.get(&id).is_some_and(|peer| peer.priority.last.is_some() || peer.priority.is_stale)
    }

    /// Whether it is fit to lead, as far as it tells.
    pub fn is_candidate(&self, id: MemberId) -> bool {
        self.0.get(&id).is_some_and(|peer| match peer.priority.last {
            Some((_, is_fit)) => is_fit && !peer.priority.is_stale,
            None => peer.priority.is_stale,
        })
    }

    /// How to choose between successors that are otherwise as good: a peer that is not fit gains nothing from its priority.
    pub fn preference(&self, id: MemberId) -> i64 {
        let is_fit = self.0.get(&id).is_some_and(|peer| matches!(peer.priority.last, Some((_, true))));
        if is_fit { self.priority(id) } else { self.priority(id).min(0) }
    }
}

impl Replica {
    /// Ages what the peers have announced, and announces this member's status if that is due.
    pub fn exchange_status(&mut self, lost_log: Option<&LostLog>, now: Instant) {
        let election_timeout = self.config.timing.election_timeout();
        for peer in self.peers.0.values_mut() {
            peer.status.age(now, SILENT_ELECTIONS * election_timeout);
            peer.priority.age(now, SILENT_ELECTIONS * election_timeout);
        }
        if !self.ignores_peers() && self.timers.restart_if_due(Timer::Status, now, election_timeout) {
            let connected = self.connections.iter().map(|(id, _)| id.0).collect();
            let is_recovering = self.supervisor.state().is_recovering();
            let voters = voters_in(lost_log.map_or(&[], LostLog::members)).iter().map(|id| id.0).collect();
            self.announce(&PeerMessage::Status(PeerStatus { connected, is_recovering, voters }));
        }
    }

    /// Sends `message` to every connected peer.
    pub fn announce(&mut self, message: &PeerMessage) {
        let own = self.own;
        let messages: Vec<_> = self.connections.iter().map(|(to, _)| message.encode(own, *to)).collect();
        if !messages.is_empty() {
            self.outbox.push(Output::Send(messages));
        }
    }

    /// Sends `message` to one peer.
    pub fn tell(&mut self, to: MemberId, message: &PeerMessage) {
        self.outbox.push(Output::Send(vec![message.encode(self.own, to)]));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_up_only_by_the_word_of_an_end_and_against_none() {
        let [own, two, three] = [1, 2, 3].map(MemberId);
        let mut peers = Peers::default();
        let status = |connected: &[u64]| {
            PeerMessage::Status(PeerStatus { connected: connected.to_vec(), ..PeerStatus::default() })
        };
        assert_eq!(peers.link(own, two, own), Link::Down);
        peers.connections_changed(&[(two, Instant::ZERO), (three, Instant::ZERO)]);
        assert_eq!([peers.link(own, two, own), peers.link(own, two, three)], [Link::Up, Link::Unknown]);
        peers.hear(two, &status(&[1, 3]));
        assert_eq!(peers.link(own, three, two), Link::Up);
        peers.hear(three, &status(&[1]));
        assert_eq!(peers.link(own, two, three), Link::Down);
        peers.connections_changed(&[(two, Instant::ZERO), (three, Instant::from_nanos(5))]);
        assert_eq!(peers.link(own, two, three), Link::Up, "another process has not said anything");
        [0, 9].into_iter().for_each(|now| {
            peers
                .0
                .values_mut()
                .for_each(|peer| peer.status.age(Instant::from_nanos(now), Duration::from_nanos(9)))
        });
        assert_eq!(peers.link(own, two, three), Link::Down, "a stale status vouches for nothing");
        assert!(peers.is_mute(three) && !peers.is_mute(two));
    }
}
