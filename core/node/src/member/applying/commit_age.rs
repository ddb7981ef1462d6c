//! Which entries may have been committed long before this member applied them. A backup cannot date those.
//!
//! Having a leader does not show that a follower is current: a heartbeat's commit index ends at what the follower has acknowledged.
//! Only an append carries the leader's own.

use proto::raftpb::{Message, MessageType};
use raft::{Raft, Role};
use types::LogIndex;

/// The error that the manual allows for a follower's times. On a slower cluster, a restore by time fails instead of guessing.
const AGE_NS_MAX: u64 = 2_000_000_000;
/// How long committed entries may wait for apply.
const BACKLOG_NS_MAX: u64 = 1_000_000_000;

#[derive(Debug, Default)]
pub(crate) struct CommitAge {
    commit: LogIndex,
    /// The last time at which no later entry was committed.
    current_at: Option<u64>,
    /// The lowest commit index in the appends since the last pass.
    heard: Option<u64>,
    /// A commit index that is not applied yet, and since when it is known.
    backlog: Option<(LogIndex, u64)>,
    late_until: LogIndex,
}

impl CommitAge {
    /// Sees each message before Raft does.
    pub fn observe(&mut self, raft: &Raft, message: &Message) {
        if message.r#type() == MessageType::MsgApp && message.term >= raft.status().term.0 {
            self.heard = Some(self.heard.unwrap_or(u64::MAX).min(message.commit));
        }
    }

    /// Call it before committed entries are applied.
    pub fn advance(&mut self, raft: &Raft, applied: LogIndex, now: u64) {
        let status = raft.status();
        let leaders_commit = self.heard.take().or((status.role == Role::Leader).then_some(0));
        // A new leader does not know which entries of earlier terms are committed.
        let is_of_term = |index| raft.term_of(index) == Some(status.term);
        let is_current_at = |commit: LogIndex| {
            leaders_commit.is_some_and(|it| it <= commit.0)
                && (is_of_term(commit) || is_of_term(commit.next()))
        };
        let was_current = is_current_at(self.commit);
        let is_recent = was_current || self.current_at.is_some_and(|at| now <= at + AGE_NS_MAX);
        let is_slow = self.backlog.is_some_and(|(_, since)| now > since + BACKLOG_NS_MAX);
        let backlog = self.backlog.filter(|(commit, _)| applied < *commit);
        self.backlog = backlog.or((applied < status.commit).then_some((status.commit, now)));
        // While apply is slow, entries are committed that the backlog does not track.
        if is_slow && applied < self.commit {
            self.late_until = self.late_until.max(self.commit);
        }
        if status.commit > self.commit && !is_recent {
            self.late_until = status.commit;
        }
        if was_current || is_current_at(status.commit) {
            self.current_at = Some(now);
        }
        self.commit = status.commit;
    }

    pub fn late_until(&self) -> LogIndex {
        self.late_until
    }
}
