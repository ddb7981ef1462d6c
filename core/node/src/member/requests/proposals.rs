//! Clients' proposals on their way into Raft. Without a leader they are parked until there is one or their client
//! leaves, as in etcd.

use crate::io::Failure;
use crate::member::replica::Replica;
use crate::member::requests::changes::step_forwarded;
use crate::member::requests::forwarded::Forwarded;
use bytes::Bytes;
use prost::Message as _;
use proto::etcdserverpb::RequestHeader;
use proto::raftpb::{EntryType, Message};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;
use stdx::Instant;
use types::{MemberId, RequestId};

/// The limit on the total size of parked proposals.
const BYTES_MAX: usize = 64 << 20;
/// The time after which the parked proposal of a peer is dropped, since only that peer knows whether its client waits.
const AGE_MAX: Duration = Duration::from_secs(5);
/// Withdrawn requests that are remembered, which is more than the transport can return.
const WITHDRAWN_MAX: usize = 10_000;
/// The time until a leader that could not be reached is tried again.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Invariant: `bytes` is the size of the data in `queue`, and no leader has seen any of it.
#[derive(Debug, Default)]
pub(crate) struct Proposals {
    queue: VecDeque<Proposal>,
    bytes: usize,
    /// A forwarded membership change that waits for the previous one to reach this WAL, and since when.
    next_change: Option<(Message, Option<Instant>)>,
    pub forwarded: Forwarded,
    /// Requests whose client has left. Their proposal may be parked, on its way here, or about to return undelivered.
    withdrawn: BTreeSet<RequestId>,
}

/// The fields of an entry that hold its request ID: the first in a v2 request, the second in a v3 request.
#[derive(prost::Message)]
struct EntryIds {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(message, optional, tag = "100")]
    header: Option<RequestHeader>,
}

fn request_of(data: &Bytes) -> RequestId {
    let EntryIds { id, header } = EntryIds::decode(data.clone()).unwrap_or_default();
    RequestId(header.map_or(id, |header| header.id))
}

#[derive(Debug)]
struct Proposal {
    id: RequestId,
    data: Bytes,
    /// When `propose_parked` first saw it; its timeout starts then.
    since: Option<Instant>,
    /// The leader that it has not reached, and when to try that one again. Such a proposal may be a peer's, and gets no
    /// reply.
    lost_to: Option<(MemberId, Instant)>,
}

impl Proposals {
    fn push(&mut self, id: RequestId, data: Bytes, lost_to: Option<MemberId>) -> bool {
        if self.bytes + data.len() > BYTES_MAX {
            return false;
        }
        self.bytes += data.len();
        let lost_to = lost_to.map(|leader| (leader, Instant::ZERO));
        self.queue.push_back(Proposal { id, data, since: None, lost_to });
        true
    }

    /// See [`crate::Input::Withdrawn`].
    pub fn withdraw(&mut self, id: RequestId) {
        self.withdrawn.insert(id);
    }

    pub fn is_withdrawn(&self, id: RequestId) -> bool {
        self.withdrawn.contains(&id)
    }

    /// Bounds the memory of withdrawals, once all waiting requests were compared with them.
    pub fn forget_old_withdrawals(&mut self) {
        while self.withdrawn.len() > WITHDRAWN_MAX {
            self.withdrawn.pop_first();
        }
    }

    /// Takes the proposal of a local client.
    pub fn propose(&mut self, replica: &mut Replica, id: RequestId, data: Bytes) {
        if self.is_withdrawn(id) {
            return replica.outbox.fail(id, Failure::NoLeader);
        }
        let data = match replica.apply.applier().admit(data) {
            Ok(data) => data,
            Err(refusal) => return replica.outbox.fail(id, Failure::Refused(refusal)),
        };
        match replica.may_propose().and_then(|()| replica.propose_data(data.clone())) {
            Ok(()) => self.forwarded.remember(replica, id),
            Err(failure) => {
                if failure != Failure::NoLeader || !self.push(id, data, None) {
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
            step_forwarded(replica, message);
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
            let id = request_of(&data);
            self.forwarded.came_back(id);
            // If the queue is full the proposal is dropped, like any lost message.
            self.push(id, data, Some(MemberId(message.to)));
        }
    }

    /// Proposes the parked proposals once there is a leader. A stopping member fails those that it cannot forward at once.
    pub fn propose_parked(&mut self, replica: &mut Replica, now: Instant) {
        self.next_change
            .take_if(|(_, since)| *since.get_or_insert(now) + AGE_MAX <= now || replica.ignores_peers());
        if let Some((change, _)) = self.next_change.take_if(|_| replica.raft.takes_conf_change()) {
            step_forwarded(replica, change);
        }
        if self.queue.is_empty() {
            assert_eq!(self.bytes, 0, "only parked proposals are counted");
            return;
        }
        let leader = replica.raft.status().leader;
        let ends = replica.ignores_peers();
        let has_nobody = ends && leader.is_none_or(|leader| leader == replica.own);
        for mut proposal in std::mem::take(&mut self.queue) {
            let since = *proposal.since.get_or_insert(now);
            let (is_local, is_withdrawn) = (proposal.lost_to.is_none(), self.is_withdrawn(proposal.id));
            let may_wait = !ends && !is_withdrawn;
            if may_wait && let Some((lost_to, again_at)) = &mut proposal.lost_to {
                if *again_at == Instant::ZERO {
                    *again_at = now + RETRY_INTERVAL;
                }
                if leader == Some(*lost_to) && *again_at > now {
                    self.queue.push_back(proposal);
                    continue;
                }
            }
            let outcome = if has_nobody {
                Err(Failure::Stopped)
            } else if is_withdrawn {
                Err(Failure::NoLeader)
            } else {
                replica.propose_data(proposal.data.clone())
            };
            let age_max = if is_local { replica.config.timing.leader_wait() } else { AGE_MAX };
            if may_wait && outcome == Err(Failure::NoLeader) && since + age_max > now {
                self.queue.push_back(proposal);
                continue;
            }
            self.bytes -= proposal.data.len();
            match outcome {
                _ if !is_local => {}
                Ok(()) => self.forwarded.remember(replica, proposal.id),
                Err(failure) => replica.outbox.fail(proposal.id, failure),
            }
        }
    }
}
