//! Pipelined mode: fewer messages, and a Raft loop that runs during its own fsyncs (decision 15).
//!
//! Without it Raft equals Go's library message for message. With it every message is still one that Go accepts.

use crate::config::Role;
use crate::late_votes::Election;
use crate::progress::ProgressState;
use crate::raft::Raft;
use proto::raftpb::Message;
use types::LogIndex;

/// State of one term.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pipeline {
    /// Entries were appended or acknowledged since the last flush.
    pub has_entries: bool,
    /// Reads were queued since the last flush.
    pub has_reads: bool,
    /// Followers that were checked for lost appends in this tick.
    pub checked: Vec<u64>,
    /// As a follower, the highest index acknowledged or about to be.
    acknowledged: u64,
    pub election: Election,
}

impl Raft {
    /// Turns on pipelined mode; call it before the first input.
    ///
    /// - A leader sends appends, commit updates and ReadIndex heartbeats only in [`Raft::flush`].
    /// - [`Raft::take_committed`] does not wait for the local fsync, except for configuration changes. The caller must not
    ///   persist applied state beyond [`Raft::durable_index`].
    /// - Vote requests wait for the fsync, as responses do. Votes that arrive during a pre-vote round still count.
    /// - A member that has missed the commit of a membership change learns of it from any voter, not only from a leader.
    pub fn enable_pipelining(&mut self) {
        self.pipeline = Some(Pipeline::default());
        self.log.apply_ahead(self.config.cache_bytes_max.saturating_mul(2));
    }

    /// While enabled, [`Raft::take_committed`] returns further batches although earlier ones are not applied. The caller
    /// must bound what it holds.
    pub fn look_ahead(&mut self, is_enabled: bool) {
        self.log.looks_ahead = is_enabled;
    }

    /// Sets both of these limits, and drops from the cache what it no longer has room for.
    pub fn set_memory_limits(&mut self, cache_bytes_max: u64, uncommitted_bytes_max: u64) {
        self.config.cache_bytes_max = cache_bytes_max;
        self.config.uncommitted_bytes_max = uncommitted_bytes_max;
        self.evict();
    }

    /// The last entry that a restart would find in the WAL; 0 while a snapshot replaces the log.
    pub fn durable_index(&self) -> LogIndex {
        LogIndex(if self.log.has_incoming_snapshot() { 0 } else { self.log.durable() })
    }

    /// Ends this member's leadership without a successor.
    pub fn step_down(&mut self) {
        if self.role == Role::Leader {
            self.become_follower(self.term, 0);
        }
    }

    /// Whether an append must be dropped, because too much awaits an fsync. A Go 3.5 leader sends more after each heartbeat.
    pub(crate) fn is_congested(&self) -> bool {
        self.pipeline.is_some() && self.log.has_volatile_entries() && self.log.is_full()
    }

    /// Queues the messages for all inputs since the last call.
    pub fn flush(&mut self) {
        let Some(pipeline) = self.pipeline.as_mut().filter(|_| self.role == Role::Leader) else {
            return;
        };
        let has_entries = std::mem::take(&mut pipeline.has_entries);
        if std::mem::take(&mut pipeline.has_reads) {
            self.broadcast_heartbeat();
        }
        for position in 0..self.tracker.members().len() {
            let id = self.tracker.members()[position].id;
            if id == self.id {
                continue;
            }
            if has_entries {
                self.send_all(id);
            }
            let progress = &self.tracker.members()[position];
            if progress.state == ProgressState::Replicate
                && !progress.is_paused
                && progress.can_raise_commit(self.log.committed())
            {
                self.send_append(id);
            }
        }
    }

    /// Whether a read of `follower` needs no heartbeats, because it and the leader are a quorum.
    ///
    /// The response carries the leader's term, and a follower drops it if its own is higher. So if it is used, neither
    /// member had left this term when the read began, and no later leader existed.
    pub(crate) fn confirms_own_read(&self, follower: u64) -> bool {
        self.pipeline.is_some() && self.voters().is_quorum(|id| id.0 == self.id || id.0 == follower)
    }

    /// Whether a heartbeat response should trigger an append that reveals lost ones. Reads cause many in each tick.
    pub(crate) fn checks_for_loss(&mut self, follower: u64) -> bool {
        let Some(pipeline) = &mut self.pipeline else { return true };
        let is_first = !pipeline.checked.contains(&follower);
        pipeline.checked.extend(is_first.then_some(follower));
        is_first
    }

    /// Whether an accepted `append` needs a response; `committed` is the commit index before it. A commit update does not.
    /// If the leader meant it as a probe, it repeats it, and then it is no update.
    pub(crate) fn acknowledges(&mut self, append: &Message, committed: u64) -> bool {
        if self.abstains() {
            // Its acknowledgements follow the commit index.
            return true;
        }
        let Some(pipeline) = &mut self.pipeline else { return true };
        let is_update = append.entries.is_empty()
            && append.index <= pipeline.acknowledged
            && self.log.committed() > committed;
        pipeline.acknowledged = pipeline.acknowledged.max(append.index + append.entries.len() as u64);
        !is_update
    }
}
