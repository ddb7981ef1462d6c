//! The compactions that apply has accepted and the backend has not finished.
//!
//! One runs at a time: first in the key index, then in the backend. Of those accepted meanwhile only the newest runs, because
//! it deletes all that the others would. A member that replays a day of compactions therefore holds one list of garbage.

use crate::event::{Event, Events};
use apply::Applier;
use backend::{Compaction, CompactionHash};
use mvcc::IndexCompaction;
use std::sync::Arc;
use std::time::Duration;
use stdx::Instant;
use types::{LogIndex, RequestId};

/// Hashes of compactions that are kept, as in etcd.
const HASHES_KEPT: usize = 10;
/// How long a compaction waits for deferred responses, which then fail.
const HOLD_MAX: Duration = Duration::from_secs(30);
const HOLD_CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// Keys of the index looked at between two batches of entries.
const INDEX_STEP_KEYS: usize = 2000;

#[derive(Clone, Copy)]
struct Accepted {
    revision: i64,
    /// The revision compacted at before; `None` for one that boot resumes.
    previous: Option<i64>,
    /// The revision of the oldest compaction that this one supersedes, or else its own.
    first_revision: i64,
    /// Its entry, which must be committed to the backend before its deletes (contract C6).
    entry: LogIndex,
}

#[derive(Default)]
enum Running {
    #[default]
    None,
    InIndex {
        accepted: Accepted,
        part: IndexCompaction,
        /// Since when it waits for deferred responses of earlier entries, and when that was last checked.
        held: Option<(Instant, Instant)>,
    },
    InBackend,
}

#[derive(Default)]
pub(crate) struct Compactions {
    running: Running,
    next: Option<Accepted>,
    /// The physical compactions whose clients wait, by revision.
    waits: Vec<(i64, RequestId)>,
    /// The hashes of the last compactions, oldest first.
    hashes: Arc<[CompactionHash]>,
}

impl Compactions {
    pub fn accept(
        &mut self,
        revision: i64,
        previous: Option<i64>,
        entry: LogIndex,
        waits: Option<RequestId>,
    ) {
        let first_revision = self.next.map_or(revision, |skipped| skipped.first_revision);
        self.next = Some(Accepted { revision, previous, first_revision, entry });
        self.waits.extend(waits.map(|id| (revision, id)));
    }

    /// Begins the next one if none runs; returns its entry.
    pub fn begin_next(&mut self, events: &mut Events) -> Option<LogIndex> {
        let accepted = self.next.take_if(|_| matches!(self.running, Running::None))?;
        let Accepted { revision, previous, entry, .. } = accepted;
        events.push(Event::CompactionStarted { revision, is_resumed: previous.is_none() });
        self.running = Running::InIndex { accepted, part: IndexCompaction::new(revision), held: None };
        Some(entry)
    }

    /// Does a bounded part of the work in the index (contract C9), unless `must_wait`. After the last part it returns the task
    /// for the backend writer.
    pub fn step(
        &mut self,
        applier: &mut Applier,
        events: &mut Events,
        (must_wait, batch_limit): (bool, usize),
        now: Instant,
    ) -> Option<Compaction> {
        let Running::InIndex { accepted, part, held } = &mut self.running else { return None };
        let Accepted { revision, previous, first_revision, entry } = *accepted;
        assert!(
            revision <= applier.compact_revision(),
            "C4: readers learn of a compaction before the index drops anything"
        );
        assert!(
            entry <= applier.frozen_index(),
            "C6: the commit of a compaction's entry precedes its deletes"
        );
        let since = held.take().map_or(now, |(since, _)| since);
        if must_wait || applier.delays_compaction(revision, now - since >= HOLD_MAX) {
            *held = Some((since, now));
            return None;
        }
        events.push(Event::IndexCompactionStep);
        let garbage = part.step(applier.index(), INDEX_STEP_KEYS)?;
        self.running = Running::InBackend;
        // If nothing is kept, etcd hashes what the previous compaction left. If that one was skipped, the hash would differ, so none is
        // computed.
        let hashes_from = previous.filter(|_| first_revision == revision || garbage.keeps_any);
        Some(Compaction { revision, garbage, batch_limit, hashes_from })
    }

    /// The backend has finished the one at `revision`. Returns the requests that waited for it.
    pub fn finished(&mut self, revision: i64, hash: Option<CompactionHash>) -> Vec<RequestId> {
        assert!(self.is_in_backend(), "the writer finishes only the compaction that it was given");
        self.running = Running::None;
        // At revision 0 there is no history to compare.
        if let Some(hash) = hash.filter(|hash| hash.revision > 0) {
            let first = (self.hashes.len() + 1).saturating_sub(HASHES_KEPT);
            self.hashes = self.hashes[first..].iter().copied().chain([hash]).collect();
        }
        self.waits.extract_if(.., |(wanted, _)| *wanted <= revision).map(|(_, id)| id).collect()
    }

    /// Whether [`Compactions::step`] has more to do at once.
    pub fn has_index_work(&self) -> bool {
        matches!(self.running, Running::InIndex { held: None, .. })
    }

    pub fn is_in_backend(&self) -> bool {
        matches!(self.running, Running::InBackend)
    }

    /// Whether one is accepted that will finish without waiting for a client.
    pub fn will_free_pages(&self) -> bool {
        match self.running {
            Running::None => self.next.is_some(),
            Running::InIndex { held, .. } => held.is_none(),
            Running::InBackend => true,
        }
    }

    /// Whether the backend writer has, or has finished, every one up to `revision`.
    pub fn are_submitted_up_to(&self, revision: i64) -> bool {
        let oldest_unsubmitted = match &self.running {
            Running::InIndex { accepted, .. } => Some(accepted),
            Running::None | Running::InBackend => self.next.as_ref(),
        };
        oldest_unsubmitted.is_none_or(|it| it.first_revision > revision)
    }

    pub fn wake_at(&self) -> Option<Instant> {
        let Running::InIndex { held: Some((_, checked)), .. } = self.running else { return None };
        Some(checked + HOLD_CHECK_INTERVAL)
    }

    pub fn hashes(&self) -> &Arc<[CompactionHash]> {
        &self.hashes
    }
}
