//! Which streams are behind, for operators.

use super::{Hub, StreamId, Watcher, WatcherState};
use crate::watch::stream::Stream;
use std::ops::Bound;

/// A stream whose client lacks events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamLag<'a> {
    /// The stream.
    pub stream: StreamId,
    /// The first key of the watcher that is furthest behind.
    pub key: &'a [u8],
    /// How many of its watchers are behind; at least 1.
    pub watchers: usize,
    /// The lag of its slowest watcher, in revisions; at least 1.
    pub revisions: u64,
}

impl Hub {
    /// Examines a bounded number of streams after `after`, and calls `visit` for those that lag. Returns the `after`
    /// for the next call, or `None` at the end.
    ///
    /// A stream lags if it is full, or if one of its watchers is behind the live group. In a stream with many watchers,
    /// the slowest is chosen from a sample.
    pub fn lagging<'a>(
        &'a self,
        after: Option<StreamId>,
        mut visit: impl FnMut(StreamLag<'a>),
    ) -> Option<StreamId> {
        let has_unsynced_group =
            !self.shared.unsynced.is_empty() || self.shared.synced.range(..self.live).next().is_some();
        let mut work = 0;
        for (id, stream) in
            self.streams.range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded))
        {
            work += 1;
            if has_unsynced_group
                || stream.is_blocked()
                || !stream.waiting.is_empty()
                || !stream.lane.is_empty()
            {
                work += stream.watchers.len().min(2 * SAMPLE_MAX);
                self.lag_of(*id, stream).into_iter().for_each(&mut visit);
            }
            if work >= STEP_WORK_MAX {
                return Some(*id);
            }
        }
        None
    }

    fn lag_of(&self, id: StreamId, stream: &Stream) -> Option<StreamLag<'_>> {
        let newest =
            || stream.watchers.values().rev().take(SAMPLE_MAX).filter_map(|id| self.watchers.get(id));
        let waiting = stream.waiting.iter().take(SAMPLE_MAX).filter_map(|id| self.watchers.get(id));
        let behind =
            waiting.chain(newest()).filter_map(|watcher| Some((self.revisions_behind(watcher)?, watcher)));
        let (revisions, furthest) = match behind.max_by_key(|(revisions, _)| *revisions) {
            Some(furthest) => furthest,
            // The last message is still in the client's send buffer.
            None if stream.is_blocked() => (1, newest().max_by_key(|watcher| watcher.is_busy)?),
            None => return None,
        };
        let watchers = if stream.watchers.len() <= SAMPLE_MAX {
            newest().filter_map(|watcher| self.revisions_behind(watcher)).count()
        } else {
            let groups = self.shared.synced.range(self.live..).take(SAMPLE_MAX);
            let synced: usize =
                groups.filter_map(|(_, group)| Some(self.groups.get(group)?.len_of(id))).sum();
            stream.watchers.len().saturating_sub(synced + stream.ended)
        };
        Some(StreamLag { stream: id, key: furthest.spec.range.start(), watchers: watchers.max(1), revisions })
    }

    /// `None` for a watcher that keeps up, even if the next step has events for it.
    fn revisions_behind(&self, watcher: &Watcher) -> Option<u64> {
        let next = match watcher.place {
            WatcherState::Waiting(next) => next,
            WatcherState::In(group) => {
                self.groups.get(&group).filter(|group| group.next < self.live || !group.keeps_up())?.next
            }
            WatcherState::Ended => return None,
        };
        u64::try_from(self.revision - next + 1).ok().filter(|revisions| *revisions > 0)
    }
}

/// Watchers of one stream that are examined.
const SAMPLE_MAX: usize = 128;
/// Streams and watchers in one call (contract C9).
const STEP_WORK_MAX: usize = 2048;
