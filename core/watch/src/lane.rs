//! Watcher groups that take turns and merge when they meet.

use std::collections::BTreeMap;

/// A group's number in its hub.
pub(crate) type GroupId = u64;

#[derive(Debug, Default)]
pub(crate) struct Lane {
    /// The groups, by the revision that they need next.
    pub places: BTreeMap<i64, GroupId>,
    is_turn_of_oldest: bool,
}

impl Lane {
    /// Removes a group that has yet to read `revision`, alternating between the oldest and the newest. Returns it with
    /// the last revision that it may read without overtaking another group.
    pub fn take_turn(&mut self, revision: i64) -> Option<(GroupId, i64)> {
        self.is_turn_of_oldest = !self.is_turn_of_oldest;
        let mut behind = self.places.range(..=revision);
        let (&from, &id) = if self.is_turn_of_oldest { behind.next() } else { behind.next_back() }?;
        self.places.remove(&from);
        Some((id, self.places.range(from..).next().map_or(revision, |(place, _)| revision.min(place - 1))))
    }
}
