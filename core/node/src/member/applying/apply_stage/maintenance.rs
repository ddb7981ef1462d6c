//! Compactions and defragmentations: one at a time, in the order in which they were accepted.

use super::ApplyStage;
use crate::io::{Failure, Reply};
use crate::member::applying::growth::{Growth, Sizes};
use apply::Answer;
use backend::{CompactionHash, Task};
use std::sync::Arc;
use stdx::Instant;
use types::{LogIndex, RequestId};

/// The requests that wait for a defragmentation.
#[derive(Default)]
pub(super) struct Defragmentations {
    pub in_progress: Vec<RequestId>,
    /// Requests for the next defragmentation, which has not started yet.
    pub waiting: Vec<RequestId>,
    /// The compacted revision when the last waiting request arrived.
    pub after_revision: i64,
    /// Whether a client sent one of the waiting requests. Only then may writes be delayed to keep disk space for the copy.
    pub is_requested: bool,
}

impl ApplyStage {
    /// Whether a compaction or a defragmentation is about to free space.
    pub fn has_maintenance(&self) -> bool {
        self.compactions.will_free_pages() || !self.defragmentations.in_progress.is_empty()
    }

    /// Does a bounded part of a compaction's index work; true while more is left (contract C9).
    pub fn step_compaction(&mut self, now: Instant) -> bool {
        self.begin_next_compaction();
        let limits = (self.borrows_much(), self.config.compaction_batch_limit);
        if let Some(task) = self.compactions.step(&mut self.applier, &mut self.events, limits, now) {
            self.tasks.push(Task::Compact(task));
            self.start_defragmentation();
        }
        self.compactions.has_index_work()
    }

    /// At boot: repeats a compaction that was interrupted.
    pub fn resume_compaction(&mut self, revision: i64) {
        self.compactions.accept(revision, None, LogIndex(0), None);
        self.begin_next_compaction();
    }

    pub(super) fn begin_next_compaction(&mut self) {
        if self.applier.is_amid_entry() {
            return;
        }
        let Some(entry) = self.compactions.begin_next(&mut self.events) else { return };
        // The commit of the compaction's own entry goes first (contract C6).
        if self.applier.frozen_index() < entry {
            self.cut();
        }
        self.maintenance_begins();
    }

    pub(super) fn maintenance_begins(&mut self) {
        self.growth.iter_mut().for_each(|growth| growth.maintenance_begins(Sizes::of(&self.applier)));
    }

    /// The hashes of the last compactions, oldest first.
    pub fn compaction_hashes(&self) -> &Arc<[CompactionHash]> {
        self.compactions.hashes()
    }

    /// As [`ApplyStage::defragment`], for a client.
    pub fn defragment_on_request(&mut self, id: RequestId) {
        self.defragmentations.is_requested = true;
        self.defragment(id);
    }

    /// Defragments the backend, after the compactions accepted so far.
    pub fn defragment(&mut self, id: RequestId) {
        self.defragmentations.waiting.push(id);
        self.defragmentations.after_revision = self.applier.compact_revision();
        self.start_defragmentation();
    }

    pub fn is_defragmenting(&self) -> bool {
        !self.defragmentations.in_progress.is_empty() || !self.defragmentations.waiting.is_empty()
    }

    fn start_defragmentation(&mut self) {
        let Defragmentations { in_progress, waiting, after_revision, is_requested } =
            &mut self.defragmentations;
        if in_progress.is_empty()
            && !waiting.is_empty()
            && self.compactions.are_submitted_up_to(*after_revision)
        {
            *in_progress = std::mem::take(waiting);
            if std::mem::take(is_requested)
                && let Some(growth) = &mut self.growth
            {
                growth.reserve_room_for_copy(Sizes::of(&self.applier));
            }
            self.tasks.push(Task::Defragment(self.config.defragmentation));
            self.maintenance_begins();
        }
    }

    /// Replies to the requests that waited for the defragmentation, and starts one for those that came meanwhile.
    pub(super) fn end_defragmentation(&mut self, outcome: Result<Answer, Failure>) -> Vec<Reply> {
        let done = std::mem::take(&mut self.defragmentations.in_progress);
        assert!(!done.is_empty(), "C6: the writer ends only a defragmentation that it was given");
        self.growth.iter_mut().for_each(Growth::copy_ended);
        self.start_defragmentation();
        done.into_iter().map(|id| Reply { id, result: outcome.clone() }).collect()
    }
}
