//! Which history a restore means. More than one result is an ambiguity that only the operator can settle.

use crate::format::name::Point;
use crate::format::note::Note;
use crate::format::standing::Standing;
use crate::timelines::ancestry::{Ancestry, Descent, Trust, is_after_last_request};
use crate::timelines::dating::TimePosition;
use crate::timelines::timeline_branch::TimelineBranch;

/// The state to restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The newest.
    Latest,
    /// The last that had this revision.
    Revision(i64),
    /// The last that was reached by this time, in Unix microseconds.
    Time(u64),
    /// That after this Raft index.
    Index(u64),
}

impl Target {
    pub(crate) fn is_at_or_after(self, point: Point) -> bool {
        match self {
            Self::Latest => true,
            Self::Revision(revision) => point.revision <= revision,
            Self::Time(time_us) => point.time_us <= time_us,
            Self::Index(index) => point.link.index <= index,
        }
    }
}

/// The histories that hold different states for the newest one, a revision or an index.
pub(crate) fn by_position(all: &[TimelineBranch], ancestry: &Ancestry, target: Target) -> Vec<usize> {
    let holds = |history: &TimelineBranch| match target {
        Target::Revision(revision) => {
            let first = history.fork.unwrap_or(history.start());
            // A segment's name has a lower bound, and the archive may have lost its last segments.
            let is_open = history.reached() > history.end().link.index;
            first.revision <= revision && (revision <= history.end().revision || is_open)
        }
        Target::Index(index) => {
            let first = history.timeline.bases.first().map_or(history.start(), |base| base.at);
            (history.fork.map_or(first.link.index, |fork| fork.link.index + 1)..=history.reached())
                .contains(&index)
        }
        _ => true,
    };
    let mut holders: Vec<_> =
        (0..all.len()).filter(|it| ancestry.trust(*it) != Trust::None && holds(&all[*it])).collect();
    if target == Target::Latest {
        return ancestry.current(&holders);
    }
    let has_base =
        |it: usize| all[it].timeline.bases.first().is_some_and(|base| target.is_at_or_after(base.at));
    let is_duplicate = |own: usize, other: usize| {
        let continues = |new: usize, old: usize| match ancestry.descent(new, old) {
            Descent::Contains => true,
            // After a takeover, a cluster that was rolled back may have passed the old one's end too.
            Descent::Replaces => {
                let is_parent = all[new].notes.parents().any(|parent| parent == all[old].name());
                let was_owner = all[old].notes.standing().is_some_and(Standing::is_owner);
                let is_parent = is_parent && (!was_owner || all[old].notes.granted().is_some());
                (is_parent || all[new].notes.standing() == all[old].notes.standing())
                    && is_after_last_request(&all[new], &all[old])
            }
            _ => false,
        };
        let is_restored = all[own].notes.0.iter().any(|note| {
            matches!(*note, Note::Parent { timeline, revision, .. }
                if timeline == all[other].name() && target == Target::Revision(revision))
        });
        continues(other, own) && (has_base(other) || !has_base(own))
            || continues(own, other) && !has_base(own) && has_base(other)
            || is_restored && has_base(other)
    };
    for own in holders.clone() {
        if holders.iter().any(|other| *other != own && is_duplicate(own, *other)) {
            holders.retain(|it| *it != own);
        }
    }
    holders
}

/// The histories that hold different states for a time, given its place in each.
pub(crate) fn by_time(all: &[TimelineBranch], ancestry: &Ancestry, places: &[TimePosition]) -> Vec<usize> {
    let covers = |it: usize| matches!(places[it], TimePosition::Between(..));
    let eligible = || (0..all.len()).filter(|it| ancestry.trust(*it) != Trust::None);
    let mut left: Vec<_> = eligible().filter(|it| places[*it] != TimePosition::Before).collect();
    let is_usable = |it: usize| covers(it) && !all[it].timeline.bases.is_empty();
    // Two branches, of which `other` dates the time at least as well.
    let precedes_fork =
        |own: usize, other: usize| match (places[own], places[other], all[own.max(other)].fork) {
            (TimePosition::Between(low, high), TimePosition::Between(other_low, other_high), Some(fork)) => {
                low.index.max(other_low.index) <= fork.link.index
                    && high.revision == other_high.revision
                    && high.index >= other_high.index
            }
            _ => false,
        };
    // A cluster that left its timeline to another may be the original, and may have run on after its last heartbeat.
    let has_left = |own: usize, other: usize| {
        let mut ancestors =
            (0..all.len()).filter(|it| *it == own || ancestry.descent(own, *it) != Descent::None);
        ancestors.any(|it| all[it].notes.departures(all[other].name()).next().is_some())
    };
    let gives_way =
        |own: usize, other: usize| match (ancestry.descent(other, own), ancestry.descent(own, other)) {
            _ if all[own].name() == all[other].name() => precedes_fork(own, other),
            (Descent::Contains, _) => is_usable(other) || !is_usable(own),
            (_, Descent::Contains) => is_usable(other) && !is_usable(own),
            // If both cover the time, one of the clocks was wrong.
            (Descent::Replaces, _) => !covers(own),
            // A copy that had ended by then, while the original went on.
            (_, Descent::Rivals) => !covers(own) && covers(other) && !has_left(own, other),
            _ => false,
        };
    // Oldest first: descent is transitive, so a successor that is removed has no predecessor left.
    for own in left.clone() {
        if left.iter().any(|other| *other != own && gives_way(own, *other)) {
            left.retain(|it| *it != own);
        }
    }
    // A cluster that left its timeline to another was running before its next one began. The archive does not date what it
    // changed meanwhile, so every time that may follow their last common entry is in doubt.
    let ran_beside = |other: usize, own: usize| match places[own] {
        TimePosition::Between(_, high) => {
            all[other].notes.departures(all[own].name()).any(|it| it.index < high.index)
        }
        _ => false,
    };
    let unborn = eligible().filter(|it| places[*it] == TimePosition::Before);
    let hidden: Vec<_> = unborn.filter(|other| left.iter().any(|own| ran_beside(*other, *own))).collect();
    [left, hidden].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::name::{BaseName, Link, SegmentName, TimelineName};
    use crate::format::note::Notes;
    use crate::timelines::catalog::Timeline;

    /// A base at index 11 and revision 3, and a segment up to `end` that keeps the revision.
    fn history(number: u32, end: Link, notes: Vec<Note>) -> TimelineBranch {
        let point = |link| Point { link, revision: 3, time_us: 0 };
        let timeline = Timeline {
            name: TimelineName { number, cluster: types::ClusterId(7), nonce: 0 },
            bases: vec![BaseName { at: point(Link { index: 11, hash: 0 }), size: 1 }],
            segments: vec![SegmentName { to: point(end), from_index: 11, from_revision: 3, crc: 0, size: 1 }],
        };
        TimelineBranch { timeline, notes: Notes(notes), branch: 0, fork: None }
    }

    #[test]
    fn a_parent_without_a_request_does_not_make_a_revision_ambiguous() {
        for (hash, expected) in [(0, vec![1]), (5, vec![0, 1])] {
            let old = history(1, Link { index: 12, hash }, vec![Note::Start]);
            let parent = Note::Parent { timeline: old.name(), end: 12, revision: 0 };
            let all = [old, history(2, Link { index: 20, hash: 9 }, vec![Note::Start, parent])];
            assert_eq!(by_position(&all, &Ancestry::new(&all, &[]), Target::Revision(3)), expected);
        }
    }
}
