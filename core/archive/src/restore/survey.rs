//! The histories in an archive and their descent, including what only the content of segments shows.

use super::{ArchiveReader, Cause, Error};
use crate::format::name::{Link, Point};
use crate::format::note::Note;
use crate::format::segment::Segment;
use crate::timelines::ancestry::{Ancestry, Descent};
use crate::timelines::branches;
use crate::timelines::catalog::Timeline;
use crate::timelines::ownership::are_rivals;
use crate::timelines::timeline_branch::TimelineBranch;
use std::collections::BTreeMap;

/// The position before and after each entry.
fn links(segment: &Segment) -> impl Iterator<Item = Link> {
    let after = segment.entries.iter().scan(segment.from, |link, entry| {
        *link = link.after(entry);
        Some(*link)
    });
    std::iter::once(segment.from).chain(after)
}

/// A segment under another key is like one that is unreadable, until a replay needs it.
fn unless_locked<T>(read: Result<Result<T, Error>, Error>) -> Result<Option<T>, Error> {
    match read {
        Err(error) if error.cause() == Cause::Key => Ok(None),
        Ok(Err(error)) if error.cause() == Cause::Store => Err(error),
        other => other.map(Result::ok),
    }
}

impl ArchiveReader<'_> {
    /// The histories in `timelines`, oldest first.
    pub(crate) fn histories(&mut self, timelines: &[Timeline]) -> Result<Vec<TimelineBranch>, Error> {
        let mut all = Vec::new();
        for timeline in timelines {
            let history = TimelineBranch::of(self.store, timeline.clone())?;
            let (suspects, mut read) = (branches::suspects(&history.timeline), BTreeMap::new());
            let (boundaries, mut left) = (branches::boundaries(&history.timeline), suspects.iter());
            while left.len() > 0 {
                let done = suspects.len() - left.len();
                self.report.progress("comparing overlapping segments", done as u64, suspects.len() as u64);
                for fetched in self.fetch(timeline, &mut left) {
                    let (name, segment) = (fetched.0, unless_locked(self.decode(timeline, fetched))?);
                    let known =
                        |it: Segment| links(&it).filter(|link| boundaries.contains(&link.index)).collect();
                    read.extend(segment.map(|segment| (name, known(segment))));
                }
            }
            let mut branches = branches::split(history, &read);
            for position in 1..branches.len() {
                let forks =
                    branches[..position].iter().map(|older| self.exact_fork(older, &branches[position]));
                branches[position].fork = forks.collect::<Result<Vec<_>, _>>()?.into_iter().max().flatten();
            }
            all.extend(branches);
        }
        self.find_rivals(&mut all)?;
        if let Some(branch) = self.branch {
            all.retain(|history| history.branch == branch);
            if all.is_empty() {
                return Err(Error::new(Cause::NotHeld, format!("the timeline has no branch {branch}")));
            }
        }
        Ok(all)
    }

    /// Notes the timelines of one owner whose logs differ, as their writers do if they run for long enough.
    fn find_rivals(&self, all: &mut [TimelineBranch]) -> Result<(), Error> {
        for (one, other) in
            (0..all.len()).flat_map(|one| (0..one).map(move |other| (one, other))).collect::<Vec<_>>()
        {
            let standing = all[one].notes.standing().filter(|it| it.is_owner());
            if standing.is_none()
                || standing != all[other].notes.standing()
                || are_rivals(&all[one], &all[other])
            {
                continue;
            }
            let (long, short) =
                if all[one].end().link > all[other].end().link { (one, other) } else { (other, one) };
            let end = all[short].end().link;
            if self.link_at(&all[long], end.index)?.is_some_and(|link| link.conflicts_with(end)) {
                let rival = Note::Rival(all[other].name());
                all[one].notes.insert(rival);
            }
        }
        Ok(())
    }

    /// The last state that `branch` shares with an `older` one. The split knows only the last common segment.
    fn exact_fork(&self, older: &TimelineBranch, branch: &TimelineBranch) -> Result<Option<Point>, Error> {
        let Some(mut fork) = branch.fork else { return Ok(None) };
        let next = |history: &TimelineBranch, index: u64| {
            let name = history.timeline.after(index).iter().find(|name| name.from_index <= index);
            Ok::<_, Error>(
                name.map(|name| unless_locked(self.read_one(&history.timeline, name))).transpose()?.flatten(),
            )
        };
        while let (Some(theirs), Some(own)) = (next(older, fork.link.index)?, next(branch, fork.link.index)?)
        {
            let pairs = [&theirs, &own]
                .map(|it| links(it).skip_while(|link| link.index <= fork.link.index).collect::<Vec<_>>());
            let common = pairs[0].iter().zip(&pairs[1]).take_while(|(a, b)| a == b).last();
            let Some((&link, _)) = common else { break };
            let marks = own.marks.iter().chain(&theirs.marks).filter(|mark| mark.index <= link.index);
            fork = Point {
                link,
                revision: marks.map(|mark| mark.revision).fold(fork.revision, i64::max),
                ..fork
            };
        }
        Ok(Some(fork))
    }

    /// Members that start a timeline at the same moment leave two of one history, and perhaps no note on that.
    pub(crate) fn ancestry(&self, all: &[TimelineBranch]) -> Result<Ancestry, Error> {
        let (noted, mut contained) = (Ancestry::new(all, &[]), Vec::new());
        let length = |it: usize| (all[it].end().link.index, !all[it].timeline.bases.is_empty(), it);
        for (one, other) in (0..all.len()).flat_map(|one| (0..one).map(move |other| (one, other))) {
            let (long, short) = if length(one) > length(other) { (one, other) } else { (other, one) };
            let (names, end) = ([one, other].map(|it| all[it].name()), all[short].end().link);
            let is_open = names[0] != names[1] && names[0].cluster == names[1].cluster;
            if is_open
                && noted.descent(long, short) != Descent::Contains
                && self.holds(&all[long], end)?
                && !self.has_left(&all[short], &all[long])?
            {
                contained.push((long, short));
            }
        }
        Ok(Ancestry::new(all, &contained))
    }

    /// Whether a member of `history` has found entries of `other` to be foreign.
    fn has_left(&self, history: &TimelineBranch, other: &TimelineBranch) -> Result<bool, Error> {
        for departure in history.notes.departures(other.name()) {
            if self.holds(other, departure.foreign)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether the log of `history` passes through `link`.
    pub(crate) fn holds(&self, history: &TimelineBranch, link: Link) -> Result<bool, Error> {
        Ok(link.hash != 0 && self.link_at(history, link.index)? == Some(link))
    }

    /// The position of `history` after the entry at `index`, if its log has that and can be read.
    fn link_at(
        &self,
        TimelineBranch { timeline, .. }: &TimelineBranch,
        index: u64,
    ) -> Result<Option<Link>, Error> {
        match timeline.segments.iter().find(|name| (name.from_index..=name.to.link.index).contains(&index)) {
            Some(name) if name.to.link.index == index => Ok(Some(name.to.link)),
            Some(name) => Ok(unless_locked(self.read_one(timeline, name))?
                .and_then(|it| links(&it).find(|own| own.index == index))),
            None => Ok(None),
        }
    }
}
