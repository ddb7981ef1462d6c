//! A trial restore of everything that a timeline holds.

use super::plaintext::{Forms, Plaintext};
use super::walk::missing;
use super::{ArchiveReader, Cause, Error};
use crate::format::name::BaseName;
use crate::timelines::catalog::Timeline;
use crate::timelines::select::Target;
use crate::timelines::timeline_branch::TimelineBranch;
use node::Contents;

/// The result of [`ArchiveReader::check_timeline`].
#[derive(Clone, Debug)]
pub struct Examination {
    /// The objects that are corrupt or missing.
    pub problems: Vec<Error>,
    /// The objects that should probably have been encrypted. They restore like any other.
    pub plaintext: Option<Plaintext>,
}

/// What is wrong, with the index of the oldest object that it may be about.
type Problem = (u64, Error);

impl ArchiveReader<'_> {
    /// Reads every object of `timeline`, replays the log from each base to the next, and compares the result with that. Also finds
    /// unencrypted objects that follow encrypted ones. Objects that expire meanwhile are left out.
    ///
    /// # Errors
    /// The check could not be completed.
    pub fn check_timeline(&mut self, timeline: &Timeline) -> Result<Examination, Error> {
        let mut problems: Vec<Error> = Vec::new();
        self.forms = Forms::default();
        for history in self.histories(std::slice::from_ref(timeline))? {
            for (index, problem) in self.check_history(&history)? {
                if problem.cause() != Cause::Corrupt {
                    return Err(problem);
                }
                let is_known = problems.iter().any(|known| known.includes(&problem));
                if !is_known && !self.has_expired(timeline, index)? {
                    problems.push(problem);
                }
            }
        }
        Ok(Examination { problems, plaintext: self.forms.late_plaintext(timeline.name) })
    }

    fn check_history(&mut self, history: &TimelineBranch) -> Result<Vec<Problem>, Error> {
        let (timeline, mut problems) = (&history.timeline, Vec::new());
        let mut replayed: Option<Contents> = None;
        self.seen.clear();
        for (position, base) in timeline.bases.iter().enumerate() {
            let (index, expected) = (base.at.link.index, replayed.take());
            let mut walk = match self.open(timeline, base)? {
                Ok(walk) => walk,
                Err(problem) => {
                    problems.push((index, problem));
                    continue;
                }
            };
            if let Some(expected) = expected
                && let Some(part) = walk.contents()?.difference(&expected)
            {
                problems.push((index, mismatch(timeline, base, part)));
            }
            let next = timeline.bases.get(position + 1);
            let target = next.map_or(Target::Latest, |next| Target::Index(next.at.link.index));
            let (mut walk, walked) = self.walk(history, walk, target)?;
            match (walked, next) {
                (Err(problem), _) => problems.push((index, problem.and(&self.last_point(history, walk.at)))),
                (_, Some(next)) if next.at.link.conflicts_with(walk.at.link) => {
                    problems.push((next.at.link.index, mismatch(timeline, next, "entries")));
                }
                (_, Some(_)) => replayed = Some(walk.contents()?),
                (_, None) => {}
            }
        }
        let unread: Vec<_> = timeline.segments.iter().filter(|name| !self.seen.contains_key(name)).collect();
        let mut left = unread.iter().copied();
        while left.len() > 0 {
            self.report.progress(
                "reading other segments",
                (unread.len() - left.len()) as u64,
                unread.len() as u64,
            );
            for fetched in self.fetch(timeline, &mut left) {
                self.check(timeline, fetched)?;
            }
        }
        problems.extend(
            self.seen.iter().filter_map(|(name, problem)| Some((name.to.link.index, problem.clone()?))),
        );
        problems.extend(gaps(timeline).into_iter().map(|index| (index, missing(history, index))));
        Ok(problems)
    }
}

fn mismatch(timeline: &Timeline, base: &BaseName, part: &str) -> Error {
    Error::corrupt(format!(
        "{} does not match the log before it: the {part} differ, so a member had other data than its log gives",
        base.path(timeline.name)
    ))
}

/// The indexes from the oldest base on after which the log is missing, ascending.
fn gaps(timeline: &Timeline) -> Vec<u64> {
    let Some(mut reach) = timeline.bases.first().map(|base| base.at.link.index) else { return Vec::new() };
    let mut spans: Vec<_> =
        timeline.after(reach).iter().map(|name| (name.from_index, name.to.link.index)).collect();
    spans.sort_unstable();
    let mut gaps = Vec::new();
    for (from, to) in spans {
        gaps.extend((from > reach).then_some(reach));
        reach = reach.max(to);
    }
    gaps
}
