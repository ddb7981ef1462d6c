//! Clients' proposals on their way into Raft. Without a leader they are parked until there is one, as in etcd.

use crate::member::io::Failure;
use crate::member::replica::Replica;
use crate::member::requests::forwarded::Forwarded;
use bytes::Bytes;
use proto::raftpb::{EntryType, Message};
use std::collections::VecDeque;
use types::{MemberId, RequestId};

/// The limit on the total size of parked proposals.
const BYTES_MAX: usize = 64 << 20;
/// Nanoseconds after which a parked proposal is dropped: its client has timed out, and no longer expects it to take effect.
pub(crate) const AGE_NS_MAX: u64 = 5_000_000_000;
/// Nanoseconds until a leader that could not be reached is tried again.
const RETRY_NS: u64 = 100_000_000;

/// Invariant: `bytes` is the size of the data in `queue`, and no leader has seen any of it.
#[derive(Debug, Default)]
pub(crate) struct Proposals {
    queue: VecDeque<Proposal>,
    bytes: usize,
    /// A forwarded membership change that waits for the previous one to reach this WAL, and since when.
    next_change: Option<(Message, Option<u64>)>,
    pub forwarded: Forwarded,
}

#[derive(Debug)]
struct Proposal {
    /// The request to reply to; none for a proposal that came back undelivered.
    id: Option<RequestId>,
    data: Bytes,
    /// When `propose_parked` first saw it; its timeout starts then.
    since: Option<u64>,
    /// The leader that it has not reached, and when to try that one again.
    lost_to: Option<(MemberId, u64)>,
}

impl Proposals {
    fn push(&mut self, id: Option<RequestId>, data: Bytes, lost_to: Option<MemberId>) -> bool {
        if self.bytes + data.len() > BYTES_MAX {
            return false;
        }
        self.bytes += data.len();
        let lost_to = lost_to.map(|leader| (leader, 0));
        self.queue.push_back(Proposal { id, data, since: None, lost_to });
        true
    }

    /// Takes the proposal of a local client.
    pub fn propose(&mut self, replica: &mut Replica, id: RequestId, data: Bytes) {
        let data = match replica.apply.applier().admit(data) {
            Ok(data) => data,
            Err(refusal) => return replica.outbox.fail(id, Failure::Refused(refusal)),
        };
        match replica.may_propose().and_then(|()| replica.propose_data(data.clone())) {
            Ok(()) => self.forwarded.remember(replica, id),
            Err(failure) => {
                if failure != Failure::NoLeader || !self.push(Some(id), data, None) {
                    replica.outbox.fail(id, failure);
                }
            }
        }
    }

    /// Takes the proposal of a peer. It is parked during an election or a leadership transfer; a stopping member still
    /// forwards it.
    pub fn take_from_peer(&mut self, replica: &mut Replica, message: Message) {
        let status = replica.raft.status();
        if status.leader.is_none() || status.transferee.is_some() {
            self.park_undelivered(message);
        } else if !replica.raft.takes_conf_change()
            && status.commit > replica.raft.durable_index()
            && message.entries.iter().any(|entry| entry.r#type() == EntryType::EntryConfChange)
        {
            // Followers may have applied the previous one already, and Raft would turn this one into an empty entry.
            self.next_change.get_or_insert((message, None));
        } else {
            replica.step(message);
        }
    }

    pub fn parked_bytes(&self) -> usize {
        self.bytes
    }

    /// Whether anything waits for a leader.
    pub fn has_parked(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Parks forwarded proposals that no leader has accepted. They are in no Raft log, so a retry cannot apply them twice. Membership
    /// changes are dropped: their client decides whether to retry.
    pub fn park_undelivered(&mut self, message: Message) {
        let normal = message.entries.into_iter().filter(|entry| entry.r#type() == EntryType::EntryNormal);
        for data in normal.filter_map(|entry| entry.data) {
            self.forwarded.came_back(&data);
            // If the queue is full the proposal is dropped, like any lost message.
            self.push(None, data, Some(MemberId(message.to)));
        }
    }

    /// Proposes the parked proposals once there is a leader. A stopping member fails those that it cannot forward at once.
    pub fn propose_parked(&mut self, replica: &mut Replica, now: u64) {
        self.next_change
            .take_if(|(_, since)| *since.get_or_insert(now) + AGE_NS_MAX <= now || replica.ignores_peers());
        if let Some((change, _)) = self.next_change.take_if(|_| replica.raft.takes_conf_change()) {
            replica.step(change);
        }
        if self.queue.is_empty() {
            assert_eq!(self.bytes, 0, "only parked proposals are counted");
            return;
        }
        let leader = replica.raft.status().leader;
        let ends = replica.ignores_peers();
        let has_nobody = ends && leader.is_none_or(|leader| leader == replica.settings.own);
        for mut proposal in std::mem::take(&mut self.queue) {
            let since = *proposal.since.get_or_insert(now);
            if !ends && let Some((lost_to, again_at)) = &mut proposal.lost_to {
                if *again_at == 0 {
                    *again_at = now + RETRY_NS;
                }
                if leader == Some(*lost_to) && *again_at > now {
                    self.queue.push_back(proposal);
                    continue;
                }
            }
            let outcome =
                if has_nobody { Err(Failure::Stopped) } else { replica.propose_data(proposal.data.clone()) };
            if !ends && outcome == Err(Failure::NoLeader) && since + AGE_NS_MAX > now {
                self.queue.push_back(proposal);
                continue;
            }
            self.bytes -= proposal.data.len();
            match (outcome, proposal.id) {
                (Ok(()), Some(id)) => self.forwarded.remember(replica, id),
                (Err(failure), Some(id)) => replica.outbox.fail(id, failure),
                (_, None) => {}
            }
        }
    }
}
