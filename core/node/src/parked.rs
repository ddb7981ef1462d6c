//! Proposals without a leader to go to: they wait for the next one, as in etcd, so that clients need not know of it.

use crate::io::{Failure, Reply};
use crate::member::Member;
use bytes::Bytes;
use proto::raftpb::{EntryType, Message};
use std::collections::VecDeque;
use types::{MemberId, RequestId};

/// Bytes that may wait.
const BYTES_MAX: usize = 64 << 20;
/// Nanoseconds after which nobody waits for the answer any more; what is proposed later would surprise.
pub(crate) const AGE_NS_MAX: u64 = 5_000_000_000;
/// Nanoseconds until a leader that could not be reached is tried again.
const RETRY_NS: u64 = 100_000_000;

/// What waits for a leader.
#[derive(Debug, Default)]
pub(crate) struct Parked {
    queue: VecDeque<Proposal>,
    bytes: usize,
}

#[derive(Debug)]
struct Proposal {
    /// Whom to answer; those that came back are known to the log alone.
    id: Option<RequestId>,
    data: Bytes,
    /// When it was first looked at.
    since: Option<u64>,
    /// The leader that it has not reached, and when to try that one again.
    lost_to: Option<(MemberId, u64)>,
}

impl Parked {
    fn push(&mut self, id: Option<RequestId>, data: Bytes, lost_to: Option<MemberId>) -> bool {
        if self.bytes + data.len() > BYTES_MAX {
            return false;
        }
        self.bytes += data.len();
        let lost_to = lost_to.map(|leader| (leader, 0));
        self.queue.push_back(Proposal { id, data, since: None, lost_to });
        true
    }
}

impl Member {
    /// Keeps a proposal that has no leader to go to.
    pub(crate) fn park(&mut self, id: RequestId, data: Bytes) {
        if !self.parked.push(Some(id), data, None) {
            self.replies.push(Reply { id, result: Err(Failure::NoLeader) });
        }
    }

    /// Whether anything waits for a leader.
    pub(crate) fn has_parked(&self) -> bool {
        !self.parked.queue.is_empty()
    }

    /// Keeps proposals that were passed on and have not reached a leader that takes them. Changes of the membership are
    /// given up: the one who asked for them decides whether to ask again.
    pub(crate) fn park_undelivered(&mut self, message: Message) {
        let normal = message.entries.into_iter().filter(|entry| entry.r#type() == EntryType::EntryNormal);
        for data in normal.filter_map(|entry| entry.data) {
            self.passed_on.came_back(&data);
            // What does not fit is lost, as any message may be.
            self.parked.push(None, data, Some(MemberId(message.to)));
        }
    }

    /// Proposes what has waited, as soon as somebody leads. A member that ends waits for nobody: what it cannot pass on
    /// now is given up.
    pub(crate) fn propose_parked(&mut self, now: u64) {
        if self.parked.queue.is_empty() {
            return;
        }
        let leader = self.raft.status().leader;
        let ends = self.shutdown.ignores_peers;
        let has_nobody = ends && leader.is_none_or(|leader| leader == self.settings.own);
        for mut proposal in std::mem::take(&mut self.parked.queue) {
            let since = *proposal.since.get_or_insert(now);
            if !ends && let Some((lost_to, again_at)) = &mut proposal.lost_to {
                if *again_at == 0 {
                    *again_at = now + RETRY_NS;
                }
                if leader == Some(*lost_to) && *again_at > now {
                    self.parked.queue.push_back(proposal);
                    continue;
                }
            }
            let outcome =
                if has_nobody { Err(Failure::Stopped) } else { self.propose_data(proposal.data.clone()) };
            if !ends && outcome == Err(Failure::NoLeader) && since + AGE_NS_MAX > now {
                self.parked.queue.push_back(proposal);
                continue;
            }
            self.parked.bytes -= proposal.data.len();
            match (outcome, proposal.id) {
                (Ok(()), Some(id)) => self.remember(id),
                (Err(failure), Some(id)) => self.replies.push(Reply { id, result: Err(failure) }),
                (_, None) => {}
            }
        }
    }
}
