//! Watcher groups that take turns and merge when they meet.

use std::collections::BTreeMap;

/// A group's number in its hub.
pub(crate) type GroupId = u64;

/// How the events of a watcher are grouped into responses. The names are etcd's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// One response per revision, even if several revisions are waiting: some clients read only the first event.
    Synced,
    /// Many revisions per response, until the watcher has reached the newest revision.
    Unsynced,
}

/// The groups of each mode, by the revision that they need next.
#[derive(Debug, Default)]
pub(crate) struct Lane {
    pub synced: BTreeMap<i64, GroupId>,
    pub unsynced: BTreeMap<i64, GroupId>,
    turns: u8,
}

impl Lane {
    pub fn places(&mut self, mode: Mode) -> &mut BTreeMap<i64, GroupId> {
        match mode {
            Mode::Synced => &mut self.synced,
            Mode::Unsynced => &mut self.unsynced,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.synced.is_empty() && self.unsynced.is_empty()
    }

    /// Removes a group that has yet to read `revision`, and returns it with the last revision that it may read without
    /// overtaking another group. The modes alternate, and within each the oldest and the newest group do.
    ///
    /// Synced groups ahead of `live` wait for it, so that the watchers of a stream get their events in revision order.
    pub fn take_turn(&mut self, revision: i64, live: i64) -> Option<(GroupId, i64)> {
        self.turns = self.turns.wrapping_add(1);
        let (is_turn_of_unsynced, is_turn_of_oldest) = (self.turns & 1 == 0, self.turns & 2 == 0);
        let mut modes = [(Mode::Synced, revision.min(live)), (Mode::Unsynced, revision)];
        modes.rotate_left(usize::from(is_turn_of_unsynced));
        for (mode, newest) in modes {
            let mut behind = self.places(mode).range(..=newest);
            if let Some((&from, _)) = if is_turn_of_oldest { behind.next() } else { behind.next_back() } {
                return self.take(mode, from, revision);
            }
        }
        None
    }

    /// As [`Self::take_turn`], for the group that needs `from`.
    pub fn take(&mut self, mode: Mode, from: i64, revision: i64) -> Option<(GroupId, i64)> {
        let places = self.places(mode);
        let id = places.remove(&from)?;
        Some((id, places.range(from..).next().map_or(revision, |(place, _)| revision.min(place - 1))))
    }
}
