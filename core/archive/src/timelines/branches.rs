//! Splits a timeline that two histories wrote, as when a clone and its original each append before they notice the other.
//!
//! Both append at the same index, so a fork always shows as overlapping segments. Only those are read.

use crate::format::name::{Link, SegmentName};
use crate::format::note::Note;
use crate::timelines::catalog::Timeline;
use crate::timelines::timeline_branch::TimelineBranch;
use std::collections::{BTreeMap, BTreeSet};

/// More than this many are not told apart.
const BRANCHES_MAX: usize = 16;

/// The segments that must be read to tell the branches apart.
pub(crate) fn suspects(timeline: &Timeline) -> Vec<SegmentName> {
    let segments: Vec<_> =
        timeline.segments.iter().filter(|name| name.from_index < name.to.link.index).collect();
    let (mut overlapping, mut lowest) = (BTreeSet::new(), u64::MAX);
    for (position, name) in segments.iter().enumerate().rev() {
        let previous = position.checked_sub(1).map_or(0, |it| segments[it].to.link.index);
        if lowest < name.to.link.index || name.from_index < previous {
            overlapping.insert(**name);
        }
        lowest = lowest.min(name.from_index);
    }
    // Where two end at one index, only its content shows which the next one continues.
    let ends = overlapping.iter().map(|name| name.to.link).collect::<BTreeSet<_>>();
    let is_contested =
        |index| ends.range(Link { index, hash: 0 }..=Link { index, hash: u64::MAX }).count() > 1;
    let suspects =
        segments.into_iter().filter(|name| overlapping.contains(*name) || is_contested(name.from_index));
    suspects.copied().collect()
}

/// The indexes at which objects begin or end. Two overlapping segments of different histories differ at one of them.
pub(crate) fn boundaries(timeline: &Timeline) -> BTreeSet<u64> {
    let segments = timeline.segments.iter().flat_map(|name| [name.from_index, name.to.link.index]);
    segments.chain(timeline.bases.iter().map(|base| base.at.link.index)).collect()
}

#[derive(Clone, Default)]
struct Branch {
    segments: Vec<SegmentName>,
    hashes: BTreeMap<u64, u64>,
    /// The first index at which it differs from the branch that it was split from.
    differs_at: u64,
}

impl Branch {
    fn reach(&self) -> u64 {
        self.segments.last().map_or(0, |last| last.to.link.index)
    }

    fn conflict(&self, links: &[Link]) -> Option<u64> {
        let differs = |link: &&Link| {
            self.hashes
                .get(&link.index)
                .is_some_and(|hash| link.conflicts_with(Link { hash: *hash, ..**link }))
        };
        links.iter().find(differs).map(|link| link.index)
    }

    fn push(&mut self, name: SegmentName, links: &[Link]) {
        self.segments.push(name);
        self.hashes.extend(links.iter().filter(|link| link.hash != 0).map(|link| (link.index, link.hash)));
    }
}

/// The branches of `history`, or itself. `read` has the links at the [`boundaries`] in each readable one of the [`suspects`].
pub(crate) fn split(history: TimelineBranch, read: &BTreeMap<SegmentName, Vec<Link>>) -> Vec<TimelineBranch> {
    if read.is_empty() {
        return vec![history];
    }
    let links = |name: &SegmentName| read.get(name).cloned().unwrap_or_else(|| vec![name.to.link]);
    let mut branches = vec![Branch::default()];
    // By their beginning, so that a fork is known before any segment that continues one side of it.
    let mut segments = history.timeline.segments.clone();
    segments.sort_by_key(|name| (name.from_index, name.to.link.index));
    let mut reaches = vec![0];
    for name in segments {
        let own = links(&name);
        let connects =
            |it: &usize| reaches[*it] >= name.from_index.min(reaches.iter().copied().max().unwrap_or(0));
        let connected: Vec<_> = (0..branches.len()).filter(connects).collect();
        let mut fitting: Vec<_> =
            connected.iter().copied().filter(|it| branches[*it].conflict(&own).is_none()).collect();
        if fitting.is_empty() && branches.len() < BRANCHES_MAX {
            let conflicts = connected.iter().filter_map(|it| Some((branches[*it].conflict(&own)?, *it)));
            let (differs_at, parent) = conflicts.max().expect("the longest branch connects, and none fits");
            let mut branch = Branch { differs_at, ..Branch::default() };
            let shared = branches[parent].segments.iter().filter(|old| old.to.link.index < differs_at);
            shared.for_each(|old| branch.push(*old, &links(old)));
            fitting.push(branches.len());
            branches.push(branch);
            reaches.push(0);
        }
        for position in fitting {
            branches[position].push(name, &own);
            reaches[position] = reaches[position].max(name.to.link.index);
        }
    }
    if branches.len() == 1 {
        return vec![history];
    }
    branches.iter_mut().for_each(|branch| branch.segments.sort_unstable());
    let common = |branch: &Branch| {
        let shared = branch.segments.iter().take_while(|name| name.to.link.index < branch.differs_at);
        shared.last().map_or(history.start(), |name| name.to)
    };
    let to_history = |(position, branch): (usize, &Branch)| {
        let holds = |link: Link| link.index <= branch.reach() && branch.conflict(&[link]).is_none();
        let mut own = TimelineBranch {
            branch: position + 1,
            fork: (position > 0).then(|| common(branch)),
            ..history.clone()
        };
        own.timeline.segments.clone_from(&branch.segments);
        own.timeline.bases.retain(|base| holds(base.at.link));
        own.notes.0.retain(|note| !matches!(note, Note::Alive(beat) if !holds(beat.at)));
        own
    };
    branches.iter().enumerate().map(to_history).collect()
}
