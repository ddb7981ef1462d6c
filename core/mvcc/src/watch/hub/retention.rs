//! Which view a group reads after a compaction.
//!
//! etcd queues the events of a synced watcher during the write, so a compaction right after it takes none away. The hub
//! reads them later, and keeps the view from before the compaction until then.

use super::{Hub, Watcher, WatcherState};
use crate::View;
use crate::watch::lane::Mode;
use crate::watch::stream::Stream;
use crate::watch::watcher_group::WatcherId;

impl Hub {
    /// The revision of the oldest view that the hub keeps for synced watchers which a compaction has overtaken. That view
    /// pins backend pages, so the caller should limit its time with [`Hub::release_history`].
    pub fn retained_history(&self) -> Option<i64> {
        self.retained.front().map(View::revision)
    }

    /// Drops the views from before a compaction. The watchers that still need them will be cancelled.
    pub fn release_history(&mut self) {
        self.retained.clear();
    }

    /// A view that has the events from `revision` on, for a large response that is being sent.
    pub fn view_from(&self, revision: i64) -> Option<&View> {
        self.view_for(Mode::Synced, revision).or_else(|| self.view_for(Mode::Unsynced, revision))
    }

    /// The view from which watchers in `mode` read the revision `next`; `None` if they must be cancelled.
    pub(super) fn view_for(&self, mode: Mode, next: i64) -> Option<&View> {
        let newest = self.view.as_ref()?;
        let has_next = |view: &&View| (view.history_from()..=view.revision()).contains(&next);
        match mode {
            Mode::Unsynced => (next >= newest.compact_revision()).then_some(newest),
            // Oldest first: a compaction at this very revision removes a put whose key the revision also deletes.
            Mode::Synced => self.retained.iter().chain([newest]).find(has_next),
        }
    }

    /// Keeps `old`, whose successor has less history, if a watcher needs it now or after an older view.
    pub(super) fn retain(&mut self, old: View) {
        self.retained.push_back(old);
        if self.retained.len() > RETAINED_MAX {
            self.retained.pop_front();
        }
        self.release_delivered();
    }

    pub(super) fn release_delivered(&mut self) {
        while self.retained.front().is_some_and(|oldest| !self.is_needed(oldest)) {
            self.retained.pop_front();
        }
    }

    fn is_needed(&self, old: &View) -> bool {
        let kept_from = self.retained.get(1).or(self.view.as_ref()).map_or(0, View::history_from);
        let deleted = old.history_from()..=kept_from.min(old.revision());
        if deleted.is_empty() {
            return false;
        }
        let waits_for_it = |id: &WatcherId| matches!(&self.watchers[id], Watcher { mode: Mode::Synced, place: WatcherState::Waiting(next), .. } if deleted.contains(next));
        let needs_it = |stream: &Stream| {
            stream.lane.synced.range(deleted.clone()).next().is_some()
                || stream.reads_from.is_some_and(|first| deleted.contains(&first))
                || stream.waiting.iter().take(SAMPLE_MAX).any(waits_for_it)
        };
        let mut suspended =
            self.suspended.iter().filter_map(|turn| turn.reads_from(&self.groups[&turn.group]));
        self.shared.synced.range(deleted.clone()).next().is_some()
            || suspended.any(|first| deleted.contains(&first))
            || self.streams.values().any(needs_it)
    }
}

const RETAINED_MAX: usize = 16;
/// Waiting watchers of one stream that are examined. etcd would have made any further ones unsynced.
const SAMPLE_MAX: usize = 128;
