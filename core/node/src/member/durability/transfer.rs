//! Tracks the snapshots for peers: requested, in flight, delivered and failed.

use crate::backoff::Backoff;
use crate::io::{OutgoingSnapshot, Output};
use crate::member::replica::Replica;
use apply::PrivateEntry;
use bytes::Bytes;
use prost::Message as _;
use proto::raftpb::{Message, MessageType};
use raft::Role;
use std::collections::BTreeMap;
use std::time::Duration;
use stdx::Instant;
use types::{LogIndex, MemberId, Term};

/// Entries by which Go etcd's applied index may trail its commit index before it rejects every proposal.
///
/// Source: etcd's server, `maxGapBetweenApplyAndCommitIndex`.
const GO_GAP_MAX: u64 = 5000;

/// The snapshots that a leader sends.
#[derive(Debug, Default)]
pub(crate) struct Transfers {
    /// Messages of Raft that wait for an image of the database.
    waiting: Vec<Message>,
    /// The receivers, each with the index after which replication continues.
    in_progress: Vec<(MemberId, LogIndex)>,
    delivered: Vec<Delivered>,
    /// The last entry of the newest image.
    image_index: LogIndex,
    /// The members whose last transfer failed.
    failed: BTreeMap<MemberId, Failed>,
}

/// Raft resends a snapshot at the next heartbeat response, so it learns of a failure only after a pause.
#[derive(Debug, Default)]
struct Failed {
    backoff: Backoff,
    pause: Pause,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Pause {
    /// It begins at the next poll, which has the time.
    Due,
    Until(Instant),
    #[default]
    Over,
}

/// A delivered snapshot that its receiver is installing.
#[derive(Debug)]
struct Delivered {
    to: MemberId,
    /// Replication continues after it.
    index: LogIndex,
    /// The last entry of the Raft log when it was delivered.
    log_end: LogIndex,
    /// When that was, on the member's clock; `None` until the next poll.
    at: Option<Instant>,
}

impl Delivered {
    /// Whether the receiver may still need the entries after the snapshot. The install may take minutes, and counts as finished once the
    /// receiver acknowledges an entry after `log_end`.
    fn needs_log(&self, now: Instant, matched: u64) -> bool {
        let age = self.at.map_or(Duration::ZERO, |at| now - at);
        age < KEPT_FOR_RECEIVER || (age < KEPT_FOR_SLOW_RECEIVER && matched <= self.log_end.0)
    }
}

impl Transfers {
    /// Sends messages; a snapshot among them waits for an image of the state as it is now, which is newer than what
    /// Raft knows of.
    pub fn send(&mut self, replica: &mut Replica, messages: Vec<Message>) {
        let is_snapshot = |message: &Message| message.r#type() == MessageType::MsgSnap;
        let (snapshots, messages): (Vec<Message>, Vec<Message>) = messages.into_iter().partition(is_snapshot);
        if !messages.is_empty() {
            replica.outbox.push(Output::Send(messages));
        }
        for snapshot in snapshots {
            // Raft has moved on, as in a new term, and must not take the old failure for this snapshot's.
            self.failed.entry(MemberId(snapshot.to)).and_modify(|failed| failed.pause = Pause::Over);
            self.waiting.retain(|other| other.to != snapshot.to);
            self.waiting.push(snapshot);
        }
    }

    /// Queues a snapshot for a member under repair; any role may send one. It has no term, so that Raft drops it if it
    /// arrives after the repair.
    pub fn take_repair_request(
        &mut self,
        replica: &mut Replica,
        to: MemberId,
        (index, term): (LogIndex, Term),
    ) {
        // The member acknowledges nothing. If the quorum needs it, only this tells a new leader how far the log is committed.
        replica.raft.learn_commit(index, term);
        let is_served = self.waiting.iter().any(|other| other.to == to.0)
            || self.in_progress.iter().any(|(other, _)| *other == to);
        if !is_served
            && self.failed.get(&to).is_none_or(|failed| failed.pause == Pause::Over)
            && !replica.is_stopping()
            && replica.cluster().member(to).is_some()
            && replica.applied() >= index
        {
            let (kind, from) = (MessageType::MsgSnap as i32, replica.own.0);
            self.waiting.push(Message { r#type: kind, from, to: to.0, ..Message::default() });
        }
    }

    /// Asks for an image if a peer waits for one, and sends the one that is ready (contract C8).
    pub fn send_snapshots(&mut self, replica: &mut Replica, now: Instant) {
        for delivered in &mut self.delivered {
            delivered.at.get_or_insert(now);
        }
        self.report_failures(replica, now);
        if self.waiting.is_empty() {
            return;
        }
        let Some(((snapshot, checkpoint), file)) = replica.apply.take_image() else {
            return replica.apply.begin_image();
        };
        let context = Some(Bytes::from(checkpoint.encode_to_vec()));
        let status = replica.raft.status();
        self.image_index = LogIndex(snapshot.metadata.index);
        for message in std::mem::take(&mut self.waiting) {
            // A peer that follows another leader by now gets what it needs from that one.
            if message.term == 0 || status.role == Role::Leader && status.term.0 == message.term {
                // Raft continues after the snapshot that it knows of, which is older than the image.
                let known = message.snapshot.as_ref().unwrap_or(&snapshot).metadata.index;
                self.in_progress.push((MemberId(message.to), LogIndex(known)));
                let message =
                    Message { snapshot: Some(snapshot.clone()), context: context.clone(), ..message };
                let outgoing = OutgoingSnapshot { message, file: file.clone() };
                replica.outbox.push(Output::SendSnapshot(Box::new(outgoing)));
            }
        }
    }

    pub fn snapshot_sent(&mut self, replica: &mut Replica, to: MemberId, is_delivered: bool) {
        if let Some(position) = self.in_progress.iter().position(|(other, _)| *other == to) {
            let (_, index) = self.in_progress.swap_remove(position);
            if is_delivered {
                let log_end = replica.raft.status().last;
                self.delivered.retain(|before| before.to != to);
                self.delivered.push(Delivered { to, index, log_end, at: None });
            }
        }
        if is_delivered {
            self.failed.remove(&to);
            replica.raft.report_snapshot(to, true);
            self.follow_with_entry(replica);
        } else {
            self.failed.entry(to).or_default().pause = Pause::Due;
        }
    }

    /// Go etcd moves its applied index with entries only. After a snapshot that no entry follows, it rejects all proposals,
    /// even that of its attributes, so it would not become ready in an idle cluster.
    fn follow_with_entry(&self, replica: &mut Replica) {
        let status = replica.raft.status();
        if status.role == Role::Leader && status.last == self.image_index && status.last.0 > GO_GAP_MAX {
            // It fails if the leadership is moving, and the next leader appends an entry.
            let _ = replica.propose_own(PrivateEntry::Noop(Bytes::new()).into_request());
        }
    }

    fn report_failures(&mut self, replica: &mut Replica, now: Instant) {
        self.failed.retain(|to, failed| {
            match failed.pause {
                Pause::Due => failed.pause = Pause::Until(failed.backoff.retry_at(now)),
                Pause::Until(end) if now >= end => {
                    failed.pause = Pause::Over;
                    replica.raft.report_snapshot(*to, false);
                }
                Pause::Until(_) | Pause::Over => {}
            }
            failed.pause != Pause::Over || replica.cluster().member(*to).is_some()
        });
    }

    /// The last entry that need not be kept when there is a snapshot at `index`: slow members catch up from the Raft log, and those
    /// that are sent a snapshot go on from there when they have installed it. Only a leader keeps entries for them.
    pub fn superfluous_until(&mut self, replica: &Replica, index: LogIndex, now: Instant) -> LogIndex {
        if replica.raft.progress().len() <= 1 {
            return index;
        }
        let members = replica.raft.progress();
        self.delivered.retain(|delivered| {
            let receiver = members.iter().find(|member| member.id == delivered.to.0);
            receiver.is_some_and(|receiver| delivered.needs_log(now, receiver.matched))
        });
        let Transfers { waiting, in_progress, delivered, .. } = &*self;
        if !waiting.is_empty() {
            return LogIndex(0);
        }
        let caught_up = LogIndex(index.0.saturating_sub(replica.config.catch_up_entries))
            .max(replica.apply.wal_budget.floor())
            .max(
                replica
                    .apply
                    .applier()
                    .last_unmarked()
                    .filter(|unmarked| *unmarked <= index)
                    .unwrap_or_default(),
            );
        if replica.raft.status().role != Role::Leader {
            return caught_up;
        }
        let of_sent = in_progress
            .iter()
            .map(|(_, index)| *index)
            .chain(delivered.iter().map(|delivered| delivered.index));
        of_sent.fold(caught_up, Ord::min)
    }
}

/// How long entries are always kept for a peer that installs a snapshot, as in etcd.
const KEPT_FOR_RECEIVER: Duration = Duration::from_secs(30);
/// The longest that they are kept for a slow install.
const KEPT_FOR_SLOW_RECEIVER: Duration = KEPT_FOR_RECEIVER.saturating_mul(30);
