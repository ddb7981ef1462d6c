//! Which history took the place of which.
//!
//! Ownership decides that: a later epoch supersedes all before it, and one owner's timelines are ordered by Raft index. The notes
//! on descent count where it does not: between timelines of releases up to 0.5.0, of guests, or of an epoch that is disputed.

use crate::format::note::Note;
use crate::format::standing::Standing;
use crate::timelines::ownership::{Ownership, are_rivals};
use crate::timelines::timeline_branch::TimelineBranch;

/// How one history relates to another, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Descent {
    None,
    /// It was copied or restored while the other went on.
    Rivals,
    /// It continues the other after a gap, or was restored after the other had ended.
    Replaces,
    /// It is the same history, and reaches at least as far.
    Contains,
}

/// Whether a restore may use a history without `--timeline`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trust {
    /// An owner wrote it, or has its data from it.
    Full,
    /// A guest wrote it that may have replaced the owner without a takeover, so the operator must choose.
    Doubtful,
    /// A guest wrote it alongside the owner.
    None,
}

/// The descent of each of some histories from each other one.
pub(crate) struct Ancestry {
    table: Vec<Vec<Descent>>,
    trust: Vec<Trust>,
}

impl Ancestry {
    /// `contained` has pairs of positions whose logs have shown that the first contains the second.
    pub fn new(all: &[TimelineBranch], contained: &[(usize, usize)]) -> Self {
        let row = |new: &TimelineBranch| all.iter().map(|old| direct(new, old)).collect();
        let mut table: Vec<Vec<Descent>> = all.iter().map(row).collect();
        for &(new, old) in contained {
            (table[new][old], table[old][new]) = (Descent::Contains, Descent::None);
        }
        let ownership = Ownership::of(all);
        let disputed: Vec<_> =
            (0..all.len()).map(|it| ownership.is_disputed(ownership.epoch_of(it))).collect();
        for (new, row) in table.iter_mut().enumerate() {
            for (old, descent) in row.iter_mut().enumerate().filter(|(old, _)| *old != new) {
                *descent = by_ownership(all, &ownership, (new, old), disputed[new], *descent);
            }
        }
        for middle in 0..all.len() {
            for new in 0..all.len() {
                for old in (0..all.len()).filter(|old| *old != new) {
                    table[new][old] = table[new][old].max(table[new][middle].min(table[middle][old]));
                }
            }
        }
        Self { table, trust: trust(all, &ownership) }
    }

    pub fn trust(&self, position: usize) -> Trust {
        self.trust[position]
    }

    pub fn descent(&self, new: usize, old: usize) -> Descent {
        self.table[new][old]
    }

    pub fn supersedes(&self, new: usize, old: usize) -> bool {
        self.table[new][old] >= Descent::Replaces && self.table[old][new] < Descent::Replaces
    }

    /// Those of `candidates` that none of the others supersedes.
    pub fn current(&self, candidates: &[usize]) -> Vec<usize> {
        let is_current = |old: &usize| !candidates.iter().any(|new| self.supersedes(*new, *old));
        candidates.iter().copied().filter(is_current).collect()
    }
}

/// The descent of the history at `new` from that at `old`, given what their notes or logs have `shown`.
fn by_ownership(
    all: &[TimelineBranch],
    ownership: &Ownership<'_>,
    (new, old): (usize, usize),
    is_disputed: bool,
    shown: Descent,
) -> Descent {
    let reach = |it: usize| (all[it].end().link.index, !all[it].timeline.bases.is_empty(), it);
    let by_index = match () {
        () if reach(new) < reach(old) => Descent::None,
        () if all[new].start().link.index <= all[old].end().link.index => Descent::Contains,
        () => Descent::Replaces,
    };
    match (ownership.standing(new), ownership.standing(old)) {
        (Standing::Owner(epoch), _) if epoch > ownership.epoch_of(old) => shown.max(Descent::Replaces),
        (Standing::Owner(epoch), _) if epoch < ownership.epoch_of(old) => Descent::None,
        (Standing::Owner(0), _) => shown,
        (Standing::Owner(_), Standing::Owner(_) | Standing::Unsure) if are_rivals(&all[new], &all[old]) => {
            shown.min(Descent::Rivals)
        }
        (Standing::Owner(_), Standing::Owner(_) | Standing::Unsure) if !is_disputed => by_index,
        (Standing::Guest(_) | Standing::Unsure, Standing::Owner(_)) => shown.min(Descent::Rivals),
        _ => shown,
    }
}

fn trust(all: &[TimelineBranch], ownership: &Ownership<'_>) -> Vec<Trust> {
    let mut trust = vec![Trust::Full; all.len()];
    // Newest first, as a parent is older than its child.
    for guest in (0..all.len()).rev().filter(|it| all.len() > 1 && ownership.standing(*it).is_guest()) {
        let is_child = |it: usize| all[it].notes.parents().any(|parent| parent == all[guest].name());
        // Only the branches of one timeline are left if the operator has named it.
        let is_chosen = all.iter().all(|it| it.name() == all[guest].name());
        if !is_chosen && !(guest + 1..all.len()).any(|it| trust[it] == Trust::Full && is_child(it)) {
            trust[guest] = if ownership.is_outlasted(guest) { Trust::None } else { Trust::Doubtful };
        }
    }
    trust
}

/// The positions of the histories that share data with the one at `own`: its ancestors, and all that descends from those.
pub(crate) fn family(all: &[TimelineBranch], own: usize) -> Vec<usize> {
    let is_child = |new: &TimelineBranch, old: &TimelineBranch| {
        let is_parent = |note: &Note| matches!(note, Note::Parent { timeline, .. } | Note::Contains { timeline, .. } if *timeline == old.name());
        let has_same_owner =
            new.notes.standing().is_some_and(|it| it.is_owner() && old.notes.standing() == Some(it));
        new.notes.0.iter().any(is_parent)
            || has_same_owner
            || !new.notes.has(Note::Start) && direct(new, old) >= Descent::Replaces
    };
    let mut family = vec![own];
    while let Some(next) = (0..all.len()).find(|it| {
        let is_related =
            |known: &usize| is_child(&all[*it], &all[*known]) || is_child(&all[*known], &all[*it]);
        !family.contains(it) && family.iter().any(is_related)
    }) {
        family.push(next);
    }
    family
}

/// Whether `new` is the same cluster's timeline after a gap.
pub(crate) fn is_after_outage(new: &TimelineBranch, old: &TimelineBranch) -> bool {
    begins_after(new, old, old.end().link.index)
}

/// The same, but `new` may also begin within a log of `old` that has no request, and so has no state that the first base lacks.
/// A member cannot continue such a log, which has no history hash.
pub(crate) fn is_after_last_request(new: &TimelineBranch, old: &TimelineBranch) -> bool {
    let last = if old.end().link.hash == 0 { old.start() } else { old.end() };
    begins_after(new, old, last.link.index)
}

fn begins_after(new: &TimelineBranch, old: &TimelineBranch, index: u64) -> bool {
    let is_restored = new.notes.0.iter().any(|note| matches!(note, Note::Parent { revision: 1.., .. }));
    let (start, end) = (new.start(), old.end());
    new.name().cluster == old.name().cluster
        && !is_restored
        && start.link.index >= index
        && start.revision >= end.revision
}

/// Whether `child` began within the log of `parent` or with the keys of its end, and has no request of its own, while `parent` has
/// grown since. A member that was sent a snapshot begins such a timeline, and may be lost before it can note its return.
fn adds_nothing_to_parent(child: &TimelineBranch, parent: &TimelineBranch) -> bool {
    let (start, end) = (child.start(), child.end());
    // The name of a segment has only a lower bound of its revision, so equality shows that no key has changed since.
    let has_keys_of = |index: u64| {
        let ends = parent.timeline.segments.iter().map(|segment| segment.to);
        let mut points = ends.chain(parent.timeline.bases.iter().map(|base| base.at));
        points.any(|point| (point.link.index, point.revision) == (index, start.revision))
    };
    let began_within = |note: &Note| {
        matches!(*note, Note::Parent { timeline, end, revision: 0 }
            if timeline == parent.name() && end < parent.end().link.index && (start.link.index <= end || has_keys_of(end)))
    };
    let has_no_request = end.link.hash == 0 && end.revision == start.revision;
    let is_undisputed = parent.branch == 0 && !child.notes.has_met_rival();
    has_no_request && is_undisputed && child.notes.0.iter().any(began_within)
}

fn direct(new: &TimelineBranch, old: &TimelineBranch) -> Descent {
    let (end, mut ended_at) = (old.end().link.index, None::<u64>);
    if new.name() <= old.name() {
        // A member may have begun `old` needlessly, and then found that its cluster still writes `new`.
        let has_returned =
            old.end().link.hash == 0 && new.notes.has(Note::Contains { timeline: old.name(), index: end });
        let is_prefix = has_returned || adds_nothing_to_parent(old, new);
        return if is_prefix && new.end().link.index >= end { Descent::Contains } else { Descent::None };
    }
    for note in &new.notes.0 {
        match *note {
            Note::Contains { timeline, index }
                if timeline == old.name() && index >= end && old.branch == 0 =>
            {
                return Descent::Contains;
            }
            // The entries that the old cluster has archived since then change nothing.
            Note::Parent { timeline, revision, .. }
                if timeline == old.name() && old.notes.has(Note::HandedOver(revision)) =>
            {
                return Descent::Replaces;
            }
            Note::Parent { timeline, end, .. } | Note::Follows { timeline, end }
                if timeline == old.name() =>
            {
                ended_at = Some(ended_at.map_or(end, |known| known.min(end)));
            }
            _ => {}
        }
    }
    let has_seen =
        old.notes.0.iter().any(|note| matches!(note, Note::Saw(seen) if *seen >= new.name().number));
    match ended_at {
        // After an outage, a member may still finish an upload to the old timeline.
        Some(ended_at) if (end <= ended_at || is_after_outage(new, old)) && !has_seen => Descent::Replaces,
        Some(_) => Descent::Rivals,
        None if !new.notes.has(Note::Start) && !has_seen && follows_in_format_1(new, old) => {
            Descent::Replaces
        }
        None => Descent::None,
    }
}

/// Format 1 names no parent. A timeline of the same cluster ID that began with data after the other's end is taken as its
/// successor; one that began empty is a new cluster.
fn follows_in_format_1(new: &TimelineBranch, old: &TimelineBranch) -> bool {
    let (start, end) = (new.start(), old.end());
    let is_later = start.link.index >= end.link.index && start.revision >= end.revision;
    let is_restored = start.revision > 1 && start.time_us > end.time_us;
    new.name().cluster == old.name().cluster && !old.notes.has(Note::Start) && (is_later || is_restored)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::name::{BaseName, Link, Point, TimelineName};
    use crate::format::note::Notes;
    use crate::timelines::catalog::Timeline;

    /// A timeline with a base at each index and hash.
    fn history(number: u32, links: &[(u64, u64)], notes: &[Note]) -> TimelineBranch {
        let name = TimelineName { number, cluster: types::ClusterId(1), nonce: 0 };
        let base = |&(index, hash)| BaseName {
            at: Point { link: Link { index, hash }, revision: 30, time_us: 0 },
            size: 1,
        };
        let timeline = Timeline { name, bases: links.iter().map(base).collect(), segments: Vec::new() };
        TimelineBranch { timeline, notes: Notes([&[Note::Start], notes].concat()), branch: 0, fork: None }
    }

    #[test]
    fn a_parent_that_goes_on_supersedes_a_child_that_began_at_its_end_and_has_no_request() {
        let current = |parent_end, child: &[(u64, u64)], revision, other: &[Note]| {
            let parent = history(2, &[(50, 7), (parent_end, 8)], &[]);
            let note = Note::Parent { timeline: parent.name(), end: 95, revision };
            Ancestry::new(&[parent, history(3, child, &[&[note], other].concat())], &[]).current(&[0, 1])
        };
        assert_eq!(current(200, &[(95, 0), (96, 0)], 0, &[]), [0]);
        assert_eq!(current(95, &[(95, 0), (96, 0)], 0, &[]), [1], "the parent has ended");
        assert_eq!(current(200, &[(95, 0), (96, 9)], 0, &[]), [0, 1], "the child has a request");
        assert_eq!(current(200, &[(99, 0)], 0, &[]), [0, 1], "it began after a gap");
        assert_eq!(current(200, &[(95, 0)], 30, &[]), [0, 1], "it was restored");
        assert_eq!(current(200, &[(95, 0)], 0, &[Note::Saw(4)]), [0, 1], "it has met a rival");
    }

    #[test]
    fn a_gap_before_such_a_child_does_not_matter_if_it_changed_no_key() {
        let current = |revision| {
            let mut parent = history(2, &[(95, 7), (200, 8)], &[]);
            parent.timeline.bases[1].at.revision = 40;
            let mut child =
                history(3, &[(99, 0)], &[Note::Parent { timeline: parent.name(), end: 95, revision: 0 }]);
            child.timeline.bases[0].at.revision = revision;
            Ancestry::new(&[parent, child], &[]).current(&[0, 1])
        };
        assert_eq!(current(30), [0]);
        assert_eq!(current(31), [0, 1]);
    }
}
