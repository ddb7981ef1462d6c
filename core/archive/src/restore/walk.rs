//! Replays the log after a base.

use super::{ArchiveReader, Checked, Error};
use crate::format::name::{BaseName, Link, Point};
use crate::format::segment::{Mark, Segment};
use crate::timelines::catalog::{self, Timeline};
use crate::timelines::select::Target;
use crate::timelines::timeline_branch::TimelineBranch;
use node::{Replay, ReplayError};
use proto::raftpb::Entry;
use std::cell::Cell;
use std::ops::ControlFlow;

/// Sees each entry after it is applied, with the mark that dates it, and may end the replay.
pub(super) type Observer<'a> = dyn FnMut(&mut Replay, &Entry, Mark) -> ControlFlow<()> + 'a;

/// A replay and how far it has come.
pub(super) struct Walk {
    pub replay: Replay,
    pub base: BaseName,
    pub at: Point,
    /// Consecutive entries that were read in search of a release marker.
    ahead: Vec<Entry>,
}

impl ArchiveReader<'_> {
    /// As [`Self::replay_log`]. oxetcd 0.2.0 wrote no release markers, so a replay that fails after an unmarked entry is
    /// repeated by the rules of that release.
    pub(super) fn walk(
        &mut self,
        history: &TimelineBranch,
        mut walk: Walk,
        target: Target,
    ) -> Result<(Walk, Result<bool, Error>), Error> {
        let ignore = &mut |_: &mut Replay, _: &Entry, _| ControlFlow::Continue(());
        let mut walked = self.replay_log(history, &mut walk, target, ignore);
        if let Some(index) = walk.replay.first_unmarked() {
            let mut outcome = "rejected";
            if walked.as_ref().is_err_and(|error| error.cause() == super::Cause::Corrupt) {
                let base = walk.base;
                // It holds the scratch file.
                drop(walk);
                walk = self.open(&history.timeline, &base)??;
                walk.replay.apply_unmarked_as_0_2();
                (walked, outcome) = (self.replay_log(history, &mut walk, target, ignore), "applied");
            }
            self.report.warn(&format!(
                "entry {index} is a request that only older etcd releases apply, such as one without permission; the \
                 archive does not name the release, and the request was {outcome}"
            ));
        }
        Ok((walk, walked?))
    }

    /// Replays towards `target`, which is no time. Returns true if that is reached and committed or the observer has
    /// ended the replay, and false at the end of the log.
    pub(super) fn replay_log(
        &mut self,
        history: &TimelineBranch,
        walk: &mut Walk,
        target: Target,
        observer: &mut Observer<'_>,
    ) -> Checked<bool> {
        let timeline = &history.timeline;
        let needed =
            timeline.after(walk.at.link.index).iter().take_while(|name| target.is_at_or_after(name.to));
        let (total, mut done) = (catalog::size_of(needed), 0);
        loop {
            let index = walk.at.link.index;
            if target == Target::Index(index) {
                return walk.replay.commit().map(|()| Ok(true)).map_err(Error::local);
            }
            let (mut reach, seen) = (walk.at, &self.seen);
            let mut chain = timeline.after(index).iter().filter(|name| {
                let fits = name.from_index <= reach.link.index && reach.link.index < name.to.link.index;
                let is_needed = target.is_at_or_after(reach) && target != Target::Index(reach.link.index);
                let is_next = fits && is_needed && seen.get(name).is_none_or(Option::is_none);
                reach = if is_next { name.to } else { reach };
                is_next
            });
            let batch = self.fetch(timeline, &mut chain);
            if batch.is_empty() {
                if index >= history.reached() {
                    return Ok(Ok(false));
                }
                let mut covering = timeline.after(index).iter().filter(|name| name.from_index <= index);
                let bad = covering.find_map(|name| self.seen.get(name)?.clone());
                return Ok(Err(bad.unwrap_or_else(|| missing(history, index))));
            }
            for fetched in batch {
                let name = fetched.0;
                let Some(segment) = self.check(timeline, fetched)? else { break };
                let (path, known) =
                    (name.path(timeline.name), (walk.at.link.index - name.from_index) as usize);
                if segment.entries[..known]
                    .iter()
                    .fold(segment.from, Link::after)
                    .conflicts_with(walk.at.link)
                {
                    let text = format!("{path} is from another history than the log before it");
                    self.seen.insert(name, Some(Error::corrupt(text)));
                    break;
                }
                let (before, unread) = (walk.at, Cell::new(None));
                let read_after = |index| {
                    self.entries_after(timeline, index).map_err(|error| {
                        unread.set(Some(error));
                        ReplayError::Disk(String::new())
                    })
                };
                let failed = |error| match error {
                    ReplayError::Disk(error) => unread.take().unwrap_or_else(|| Error::local(error)),
                    ReplayError::Invalid(error) => Error::corrupt(format!("cannot replay {path}: {error}"))
                        .and(&self.last_point(history, before)),
                };
                if walk.apply(segment, target, read_after, observer).map_err(failed)? {
                    return Ok(Ok(true));
                }
                done += name.size;
                self.report.progress("replaying the log", done, total);
            }
        }
    }

    /// The entries after `index` in the first sound segment that has them; none at a gap or the end of the log.
    fn entries_after(&self, timeline: &Timeline, index: u64) -> Result<Vec<Entry>, Error> {
        let mut problem = None;
        for name in timeline.after(index).iter().filter(|name| name.from_index <= index) {
            match self.read_one(timeline, name)? {
                Ok(mut segment) => return Ok(segment.entries.split_off((index - name.from_index) as usize)),
                Err(error) => problem = Some(error),
            }
        }
        problem.map_or(Ok(Vec::new()), Err)
    }
}

/// Describes the gap after `index`.
pub(super) fn missing(history: &TimelineBranch, index: u64) -> Error {
    let timeline = &history.timeline;
    let last = timeline.after(index).iter().map(|name| name.from_index).min().unwrap_or(history.reached());
    let directory = timeline.name.log_prefix(last);
    Error::corrupt(format!(
        "log entries {} to {last} are missing: there is no {directory}{last:016x}-*.log",
        index + 1
    ))
}

impl Walk {
    pub fn new(replay: Replay, base: BaseName) -> Self {
        Self { replay, base, at: base.at, ahead: Vec::new() }
    }

    /// Writes everything applied to the file, and describes that.
    pub fn contents(&mut self) -> Result<node::Contents, Error> {
        self.replay.commit().map_err(Error::local)?;
        self.replay.contents(self.at.revision).map_err(Error::local)
    }

    /// Applies what is new in `segment`. Returns true if `target` ends before it does; the file is then at the target.
    /// `read_after` returns entries of later segments.
    fn apply(
        &mut self,
        segment: Segment,
        target: Target,
        read_after: impl Fn(u64) -> Result<Vec<Entry>, ReplayError>,
        observer: &mut Observer<'_>,
    ) -> Result<bool, ReplayError> {
        let (known, end) = (self.at.link.index, segment.from.index + segment.entries.len() as u64);
        self.ahead.retain(|entry| entry.index > end);
        let mut entries = segment.entries.into_iter();
        while let Some(entry) = entries.find(|entry| entry.index > known) {
            let mark = segment.marks[segment.marks.partition_point(|mark| mark.index < entry.index)];
            let mut next = Point { link: self.at.link.after(&entry), time_us: mark.time_us, ..self.at };
            // Only applying an entry shows whether it makes a new revision.
            if !target.is_at_or_after(Point { revision: next.revision.saturating_add(1), ..next }) {
                self.replay.commit()?;
            }
            if target.is_at_or_after(next) {
                let applied = self
                    .find_marker(&entry, entries.as_slice(), &read_after)
                    .and_then(|()| self.replay.apply(entry.clone(), segment.min_lease_ttl));
                if matches!(applied, Err(ReplayError::Invalid(_)))
                    && target == Target::Revision(next.revision)
                {
                    return Ok(true);
                }
                applied?;
                next.revision = self.replay.revision();
            }
            if !target.is_at_or_after(next) {
                return Ok(true);
            }
            if mark.index == next.link.index && mark.revision != 0 && mark.revision != next.revision {
                let (index, found, expected) = (mark.index, next.revision, mark.revision);
                return Err(ReplayError::Invalid(format!(
                    "entry {index} gives revision {found} instead of {expected}"
                )));
            }
            self.at = next;
            if observer(&mut self.replay, &entry, mark).is_break() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// If `entry` needs a release marker, looks for it in the `rest` of its segment and in later segments, also beyond
    /// the target.
    fn find_marker(
        &mut self,
        entry: &Entry,
        rest: &[Entry],
        read_after: impl Fn(u64) -> Result<Vec<Entry>, ReplayError>,
    ) -> Result<(), ReplayError> {
        while !self.replay.prepare(entry, rest.iter().chain(&self.ahead)) {
            let more = read_after(self.ahead.last().or(rest.last()).unwrap_or(entry).index)?;
            if more.is_empty() {
                break;
            }
            self.ahead.extend(more);
        }
        Ok(())
    }
}
