//! When the write buffer is committed, when apply waits for that, and what waits for a commit.

use super::ApplyStage;
use super::snapshots::Described;
use crate::io::{Failure, Reply};
use crate::member::applying::growth::{Sizes, Wait};
use crate::member::integrity::history::digest::stamp_of;
use backend::Task;
use stdx::Instant;
use types::{LogIndex, RequestId};

/// An action that waits until the backend has committed all entries up to `index` (contract C8).
pub(super) struct Barrier {
    pub index: LogIndex,
    pub then: Then,
}

/// What happens after a [`Barrier`].
pub(super) enum Then {
    Answer(RequestId),
    Reply(Reply),
    /// Pin the committed state as the image of this snapshot for a peer.
    TakeImage(Box<Described>),
}

impl ApplyStage {
    /// Whether apply must wait for the backend writer (contract C7). It never waits within an entry, because the backend commits only whole
    /// entries.
    pub fn is_held_up(&self) -> bool {
        !self.applier.is_amid_entry() && (self.is_buffer_full() || self.growth_wait().is_some())
    }

    fn is_buffer_full(&self) -> bool {
        self.applier.buffered_bytes() >= self.config.limits.bytes_hard as u64 || self.borrows_much()
    }

    fn growth_wait(&self) -> Option<Wait> {
        let next = self.waiting.front().filter(|_| !self.applier.is_amid_entry())?;
        let entry_bytes = next.data.as_ref().map_or(0, |data| data.len() as u64);
        self.growth.as_ref()?.wait(Sizes::of(&self.applier), entry_bytes, self.has_maintenance())
    }

    pub fn waits_for_maintenance(&self) -> bool {
        self.growth_wait() == Some(Wait::Maintenance)
    }

    /// The entries up to `commit` were committed before this member had them, or before it started.
    pub fn catches_up_to(&mut self, commit: LogIndex) {
        if let Some(growth) = self.growth.as_mut().filter(|_| commit > self.applier.applied().0) {
            growth.catches_up_to(commit, Sizes::of(&self.applier));
        }
    }

    /// Whether the index must not change until a commit is done, because that could copy too much of it.
    pub(super) fn borrows_much(&self) -> bool {
        self.applier.borrowed_bytes() >= self.config.limits.bytes_hard
    }

    pub fn limit_buffer(&mut self, limits: backend::Limits) {
        self.config.limits = limits;
    }

    /// Starts a backend commit or a snapshot if one is due.
    pub fn tick(&mut self, now: Instant) {
        if !self.applier.is_amid_entry() {
            self.cut_if_due(now);
            self.snapshot_if_due(now);
            if !self.has_hurried && self.is_in_a_hurry() {
                self.cut();
            }
        }
    }

    /// Whether entries or a client's defragmentation wait for work that the writer does with pauses.
    fn is_in_a_hurry(&self) -> bool {
        let is_queued = !self.defragmentations.waiting.is_empty() && self.compactions.is_in_backend();
        is_queued || self.waits_for_maintenance()
    }

    /// When [`ApplyStage::tick`] is due.
    pub fn wake_at(&self) -> Option<Instant> {
        // A commit in progress needs no timer: its completion wakes the stage.
        let cut_at = self.dirty_since.filter(|_| self.commits_in_flight == 0);
        let cut_at = cut_at.map(|since| since + self.config.limits.interval);
        cut_at.into_iter().chain(self.compactions.wake_at()).min()
    }

    pub(super) fn cut_if_due(&mut self, now: Instant) {
        let Some(since) = self.dirty_since else { return };
        let limits = &self.config.limits;
        let is_old = now >= since + limits.interval;
        let is_large = self.applier.buffered_operations() >= limits.operations
            || self.applier.buffered_bytes() >= limits.bytes_soft as u64;
        // Changes that arrive during a commit wait for it to finish, even if the buffer is full. Otherwise each finished commit
        // would make room for just one of its own size, and a queue of small commits, with two fsyncs each, would never drain.
        if self.commits_in_flight == 0
            && (is_old || is_large || self.is_buffer_full() || self.growth_wait().is_some())
        {
            self.cut();
        }
    }

    /// Starts a backend commit if anything was applied since the last one, unless an entry is partly applied.
    pub fn cut_rest(&mut self) {
        let has_rest =
            self.applier.buffered_operations() > 0 || self.applier.applied().0 > self.applier.frozen_index();
        if has_rest && !self.applier.is_amid_entry() {
            self.cut();
        }
    }

    /// Freezes the write buffer, even if it is empty, and queues its commit. Call it only between entries (contract C5).
    pub fn cut(&mut self) {
        self.has_hurried = self.is_in_a_hurry();
        if self.has_hurried {
            self.applier.hurry_maintenance();
        }
        self.applier.set_stamp(stamp_of(self.own, self.digest.anchor));
        let frozen = self.applier.freeze();
        self.dirty_since = None;
        self.commits_in_flight += 1;
        self.tasks.push(Task::Commit(frozen));
    }

    /// Whether all frozen buffers are committed.
    pub fn is_settled(&self) -> bool {
        self.commits_in_flight == 0
    }

    /// Tasks for the writer, in order, up to the first commit that would put the backend ahead of the WAL (contract C3).
    pub fn take_tasks(&mut self, wal_index: LogIndex) -> Vec<Task> {
        let is_ahead =
            |task: &Task| matches!(task, Task::Commit(frozen) if frozen.consistent.index > wal_index);
        let ready = self.tasks.iter().position(is_ahead).unwrap_or(self.tasks.len());
        self.tasks.drain(..ready).collect()
    }

    /// Takes an event of the writer; returns replies that waited for it.
    pub fn backend_event(&mut self, event: backend::Event) -> Vec<Reply> {
        match event {
            backend::Event::Committed { file, index } => {
                self.commits_in_flight -= 1;
                let (before, has_maintenance) = (Sizes::of(&self.applier), self.has_maintenance());
                self.applier.committed(file, index);
                if let Some(growth) = self.growth.as_mut().filter(|_| has_maintenance) {
                    growth.committed(before, Sizes::of(&self.applier));
                }
                self.pass_barriers()
            }
            backend::Event::CompactionBatch { file, revision, .. } => {
                self.applier.compacted(file, revision);
                Vec::new()
            }
            backend::Event::Compacted { file, revision, hash, .. } => {
                self.applier.compacted(file, revision);
                let (done, answer) = (self.compactions.finished(revision, hash), self.empty_answer());
                done.into_iter().map(|id| Reply { id, result: Ok(answer.clone()) }).collect()
            }
            backend::Event::Defragmented { file } => {
                self.applier.file_replaced(file);
                // A compaction may follow, in a file of another size.
                self.maintenance_begins();
                self.end_defragmentation(Ok(self.empty_answer()))
            }
            backend::Event::NotDefragmented { error } => {
                let kind = match &error {
                    backend::Error::Bolt(bolt::Error::Disk(error)) => Some(error.kind),
                    _ => None,
                };
                self.end_defragmentation(Err(Failure::NotDefragmented(error.to_string().into(), kind)))
            }
        }
    }

    /// Commits the backend up to the last applied entry, then replies to `id`; returns the replies that are due now.
    pub fn flush(&mut self, id: RequestId) -> Vec<Reply> {
        self.put_barrier(Then::Answer(id))
    }

    /// Commits the removal of another voter at once, and holds its reply until then, as etcd does. The WAL fsyncs no commit
    /// index, so after a crash this member would otherwise need a quorum of the old voters, which may no longer exist.
    pub(super) fn commit_removal(&mut self, replies: Vec<Reply>) {
        self.cut();
        let index = self.applier.applied().0;
        self.barriers.extend(replies.into_iter().map(|reply| Barrier { index, then: Then::Reply(reply) }));
    }

    /// Freezes the write buffer, and schedules `then` for when the backend has committed the last applied entry.
    pub(super) fn put_barrier(&mut self, then: Then) -> Vec<Reply> {
        self.cut_rest();
        self.barriers.push_back(Barrier { index: self.applier.applied().0, then });
        self.pass_barriers()
    }

    /// Completes the barriers that the backend has reached. This runs after every commit, so an image is at exactly the index of its
    /// snapshot (contract C8).
    fn pass_barriers(&mut self) -> Vec<Reply> {
        let durable = self.applier.durable_index();
        let mut replies = Vec::new();
        while let Some(barrier) = self.barriers.pop_front_if(|barrier| barrier.index <= durable) {
            match barrier.then {
                Then::Answer(id) => replies.push(Reply { id, result: Ok(self.empty_answer()) }),
                Then::Reply(reply) => replies.push(reply),
                Then::TakeImage(snapshot) => {
                    assert_eq!(
                        snapshot.0.metadata.index, durable.0,
                        "C8: an image is at the index that it claims"
                    );
                    self.image = Some((*snapshot, self.applier.file().clone()));
                }
            }
        }
        replies
    }
}
