//! The priorities of the peers. A member that has one announces it in a Raft message of a local type, which Go etcd drops.

use crate::member::replica::Replica;
use proto::raftpb::{Message, MessageType};
use std::collections::BTreeMap;
use types::MemberId;

const PREFIX: &[u8] = b"oxetcd-priority-1";
/// Election timeouts without an announcement after which a new peer has no priority, and a known one is no candidate.
const SILENT_ELECTIONS: u64 = 3;

#[derive(Clone, Copy, Debug, Default)]
struct Peer {
    connected_since: u64,
    /// Its priority, and whether it is fit to lead.
    announced: Option<(i64, bool)>,
    /// Set by the pass after its connection or announcement.
    heard_at: Option<u64>,
    is_silent: bool,
}

/// What is known of each connected peer. It lasts as long as the connection: the next process may be Go etcd.
#[derive(Debug, Default)]
pub(crate) struct Priorities(BTreeMap<MemberId, Peer>);

impl Priorities {
    pub fn connections_changed(&mut self, connections: &[(MemberId, u64)]) {
        self.0.retain(|id, peer| connections.contains(&(*id, peer.connected_since)));
        for &(id, connected_since) in connections {
            self.0.entry(id).or_insert(Peer { connected_since, ..Peer::default() });
        }
    }

    pub fn is_announcement(message: &Message) -> bool {
        message.r#type() == MessageType::MsgSnapStatus
            && message.context.as_deref().is_some_and(|context| context.starts_with(PREFIX))
    }

    pub fn take(&mut self, announcement: &Message) {
        let payload = announcement.context.as_deref().and_then(|context| context.strip_prefix(PREFIX));
        if let Some((priority, [is_fit, ..])) = payload.and_then(<[u8]>::split_first_chunk)
            && let Some(peer) = self.0.get_mut(&MemberId(announcement.from))
        {
            let announced = Some((i64::from_be_bytes(*priority), *is_fit == 1));
            *peer = Peer { announced, heard_at: None, is_silent: false, ..*peer };
        }
    }

    pub fn tick(&mut self, now: u64, election_ns: u64) {
        for peer in self.0.values_mut() {
            peer.is_silent = now >= *peer.heard_at.get_or_insert(now) + SILENT_ELECTIONS * election_ns;
        }
    }

    pub fn of(&self, id: MemberId) -> i64 {
        self.0.get(&id).and_then(|peer| peer.announced).map_or(0, |(priority, _)| priority)
    }

    /// Whether it has had the time to announce a priority.
    pub fn is_known(&self, id: MemberId) -> bool {
        self.0.get(&id).is_some_and(|peer| peer.announced.is_some() || peer.is_silent)
    }

    /// Whether it is fit to lead, as far as it tells.
    pub fn is_candidate(&self, id: MemberId) -> bool {
        self.0.get(&id).is_some_and(|peer| match peer.announced {
            Some((_, is_fit)) => is_fit && !peer.is_silent,
            None => peer.is_silent,
        })
    }

    /// How to choose between successors that are otherwise as good: a peer that is not fit gains nothing from its priority.
    pub fn preference(&self, id: MemberId) -> i64 {
        let is_fit = self.0.get(&id).is_some_and(|peer| matches!(peer.announced, Some((_, true))));
        if is_fit { self.of(id) } else { self.of(id).min(0) }
    }
}

pub(super) fn announce(replica: &Replica, priority: i64, is_fit: bool) -> Vec<Message> {
    let context = bytes::Bytes::from([PREFIX, &priority.to_be_bytes(), &[u8::from(is_fit)]].concat());
    let message = |(to, _): &(MemberId, u64)| Message {
        r#type: MessageType::MsgSnapStatus as i32,
        from: replica.settings.own.0,
        to: to.0,
        context: Some(context.clone()),
        ..Message::default()
    };
    replica.connections.iter().map(message).collect()
}
