//! Restores and verifies: downloads a base, and replays the log after it.

use crate::base::{self, failed};
use crate::catalog::{self, Timeline};
use crate::name::{BaseName, Point, SegmentName};
use crate::segment::{self, Segment};
use crate::select::{self, Target};
use crate::store::{Store, StoreError};
use node::{Replay, ReplayError};
use proto::raftpb::Entry;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use vfs::{Disk, OpenMode};

/// Segments that are read concurrently, by count and by size.
const BATCH: (usize, u64) = (64, 32 << 20);

/// The operator's side of a recovery.
pub trait Report {
    /// Bytes of a phase that are done, and its total.
    fn progress(&mut self, phase: &'static str, done: u64, total: u64);
    /// Something that does not stop the work.
    fn warn(&mut self, text: &str);
    /// Formats Unix microseconds.
    fn time(&self, time_us: u64) -> String;
}

/// Reads an archive. Its errors are sentences for the operator.
pub struct Recovery<'a> {
    store: &'a dyn Store,
    disk: Arc<dyn Disk>,
    scratch: &'a Path,
    report: &'a mut dyn Report,
    checks_digest: bool,
    /// The segments read so far, with what is wrong with them.
    seen: BTreeMap<SegmentName, Option<String>>,
}

/// A replay and how far it has come.
struct Walk {
    replay: Replay,
    base: BaseName,
    at: Point,
    /// Consecutive entries that were read in search of a release marker.
    ahead: Vec<Entry>,
    /// It stopped before changes whose time is not known exactly.
    is_uncertain: bool,
}

/// The outer error ends the work: the store or the local disk failed. The inner one names a bad object.
type Checked<T> = Result<Result<T, String>, String>;

/// The content of an object, or what is wrong with it.
type Object = Result<bytes::Bytes, String>;

impl<'a> Recovery<'a> {
    /// Databases are built in the file `scratch`, which the caller removes.
    pub fn new(
        store: &'a dyn Store,
        disk: Arc<dyn Disk>,
        scratch: &'a Path,
        report: &'a mut dyn Report,
    ) -> Self {
        Self { store, disk, scratch, report, checks_digest: true, seen: BTreeMap::new() }
    }

    /// `--skip-hash-check`: accepts a base whose SHA-256 is wrong, if its pages are sound.
    pub fn skip_hash_check(&mut self) {
        self.checks_digest = false;
    }

    /// Leaves the database at `target` in the scratch file, without a SHA-256. Returns its timeline and state.
    pub fn restore<'t>(
        &mut self,
        timelines: &'t [Timeline],
        target: Target,
    ) -> Result<(&'t Timeline, Point), String> {
        let candidates = select::candidates(timelines, target);
        let (Some(&timeline), Some(newest)) = (candidates.last(), timelines.last()) else {
            return Err(format!(
                "the archive does not hold {}; {}",
                self.name(target),
                self.summary(timelines)
            ));
        };
        if select::is_ambiguous(&candidates, newest, target) {
            let (target, summary) = (self.name(target), self.summary(timelines));
            return Err(format!("several timelines hold {target}: choose one with --timeline; {summary}"));
        }
        if timelines.len() > 1 {
            let text = format!(
                "using timeline {} of {}; --timeline chooses another",
                timeline.name,
                timelines.len()
            );
            self.report.warn(&text);
        }
        self.seen.clear();
        let walk = self.open_newest(timeline, target, timelines)?;
        let (mut walk, walked) = self.walk(timeline, walk, target)?;
        let last = self.last_point(walk.at);
        match (walked, target) {
            (Ok(true), Target::Time(_)) if walk.is_uncertain => {
                let text = "were archived after a restart and may be older than the target; --to-revision includes them";
                self.report.warn(&format!("the changes after revision {} {text}", walk.at.revision));
                return Ok((timeline, walk.at));
            }
            (Ok(true), _) => return Ok((timeline, walk.at)),
            (Err(problem), Target::Revision(revision)) if revision == walk.at.revision => {
                self.report
                    .warn(&format!("{problem}; later changes to leases and auth at this revision are lost"));
            }
            (Err(problem), Target::Time(time_us)) if time_us == walk.at.time_us => self.report.warn(&problem),
            (Err(problem), _) => return Err(format!("{problem}; {last}")),
            (Ok(false), Target::Revision(revision)) if revision != walk.at.revision => {
                return Err(format!("the log ends before revision {revision}; {last}"));
            }
            (Ok(false), Target::Time(time_us)) if time_us > walk.at.time_us => {
                if timeline.name != newest.name {
                    return Err(format!("{} lies between two timelines; {last}", self.name(target)));
                }
                let text = format!("the archive has no change after {}", self.report.time(walk.at.time_us));
                self.report.warn(&text);
            }
            (Ok(false), _) => {}
        }
        walk.replay.commit().map_err(|error| error.to_string())?;
        Ok((timeline, walk.at))
    }

    /// Reads every object of `timeline`, and replays the log from each base to the next. Returns what is wrong.
    pub fn verify(&mut self, timeline: &Timeline) -> Result<Vec<String>, String> {
        let mut problems = Vec::new();
        self.seen.clear();
        for (position, base) in timeline.bases.iter().enumerate() {
            let walk = match self.open(timeline, base)? {
                Ok(walk) => walk,
                Err(problem) => {
                    problems.push(problem);
                    continue;
                }
            };
            let next = timeline.bases.get(position + 1);
            let target = next.map_or(Target::Latest, |next| Target::Index(next.at.link.index));
            let (walk, walked) = self.walk(timeline, walk, target)?;
            if let Err(problem) = walked {
                problems.push(format!("{problem}; {}", self.last_point(walk.at)));
            } else if let Some(next) = next
                && (next.at.revision != walk.at.revision || next.at.link.conflicts_with(walk.at.link))
            {
                problems.push(format!("{} does not match the log before it", next.path(timeline.name)));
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
            for (name, object) in self.fetch(timeline, &mut left)? {
                self.decode(timeline, name, object);
            }
        }
        let gaps = gaps(timeline).into_iter().map(|index| missing(timeline, index));
        for problem in self.seen.values().flatten().cloned().chain(gaps) {
            if !problems.iter().any(|known| known.starts_with(&problem)) {
                problems.push(problem);
            }
        }
        Ok(problems)
    }

    /// Opens the newest sound base at or before `target`.
    fn open_newest(&mut self, timeline: &Timeline, target: Target, all: &[Timeline]) -> Result<Walk, String> {
        let (mut problems, mut sound) = (Vec::new(), all.to_vec());
        for base in timeline.bases.iter().rev().filter(|base| target.is_at_or_after(base.at)) {
            match self.open(timeline, base)? {
                Ok(walk) => {
                    for problem in problems {
                        self.report.warn(&format!("{problem}; using an older base snapshot"));
                    }
                    return Ok(walk);
                }
                Err(problem) => problems.push(problem),
            }
            sound.iter_mut().for_each(|timeline| timeline.bases.retain(|other| other != base));
        }
        if problems.is_empty() {
            problems.push(format!(
                "the base snapshot for {} is missing from {}/base",
                self.name(target),
                timeline.name
            ));
        }
        Err(format!("{}; {}", problems.join("; "), self.summary(&sound)))
    }

    fn open(&mut self, timeline: &Timeline, base: &BaseName) -> Checked<Walk> {
        let path = base.path(timeline.name);
        let local = |error: &dyn std::fmt::Display| format!("cannot write the temporary database: {error}");
        let file = self
            .disk
            .open(self.scratch, OpenMode::Truncate { mode: 0o600 })
            .map_err(|error| local(&error))?;
        let mut written = Ok(());
        let downloaded = base::download(self.store, &path, base.size, &mut |offset, piece| {
            self.report.progress("reading a base snapshot", offset, base.size);
            written = file.write_at(offset, piece);
            written.clone().map_err(failed)
        });
        drop(file);
        written.map_err(|error| local(&error))?;
        match downloaded {
            Ok(false) if self.checks_digest => {
                return Ok(Err(format!("{path} is corrupt: its SHA-256 is wrong")));
            }
            Ok(_) => {}
            Err(StoreError::NotFound(_)) => return Ok(Err(format!("{path} is missing"))),
            Err(error) => return Ok(Err(format!("{path} cannot be read: {error}"))),
        }
        Ok(match Replay::open(self.disk.clone(), self.scratch) {
            Ok(replay) if (replay.index(), replay.revision()) == (base.at.link.index, base.at.revision) => {
                Ok(Walk { replay, base: *base, at: base.at, ahead: Vec::new(), is_uncertain: false })
            }
            Ok(_) => Err(format!("{path} is corrupt: it holds another state than its name says")),
            Err(ReplayError::Invalid(reason)) => Err(format!("{path} is corrupt: {reason}")),
            Err(ReplayError::Disk(error)) => return Err(local(&error)),
        })
    }

    /// As [`Self::replay_log`]. oxetcd 0.2.0 wrote no release markers, so a replay that fails after an unmarked entry is
    /// repeated by the rules of that release.
    fn walk(
        &mut self,
        timeline: &Timeline,
        mut walk: Walk,
        target: Target,
    ) -> Result<(Walk, Result<bool, String>), String> {
        let mut walked = self.replay_log(timeline, &mut walk, target);
        if let Some(index) = walk.replay.first_unmarked() {
            let mut outcome = "rejected";
            if walked.is_err() {
                let base = walk.base;
                // It holds the scratch file.
                drop(walk);
                walk = self.open(timeline, &base)??;
                walk.replay.apply_unmarked_as_0_2();
                (walked, outcome) = (self.replay_log(timeline, &mut walk, target), "applied");
            }
            self.report.warn(&format!(
                "entry {index} is a request without permission during an alarm, which etcd applies up to 3.5.35; \
                 the archive does not name the release, and the request was {outcome}"
            ));
        }
        Ok((walk, walked?))
    }

    /// Replays towards `target`. Returns true if it is reached and committed, false at the end of the log.
    fn replay_log(&mut self, timeline: &Timeline, walk: &mut Walk, target: Target) -> Checked<bool> {
        let needed =
            timeline.after(walk.at.link.index).iter().take_while(|name| target.is_at_or_after(name.to));
        let (total, mut done) = (catalog::size_of(needed), 0);
        loop {
            let index = walk.at.link.index;
            let (mut reach, seen) = (index, &self.seen);
            let mut chain = timeline.after(index).iter().filter(|name| {
                let fits = name.from_index <= reach && reach < name.to.link.index;
                let is_next = fits && seen.get(name).is_none_or(Option::is_none);
                reach = if is_next { name.to.link.index } else { reach };
                is_next
            });
            let batch = self.fetch(timeline, &mut chain)?;
            if batch.is_empty() {
                if index >= timeline.end().link.index || target == Target::Index(index) {
                    return Ok(Ok(false));
                }
                let mut covering = timeline.after(index).iter().filter(|name| name.from_index <= index);
                let bad = covering.find_map(|name| self.seen.get(name)?.clone());
                return Ok(Err(bad.unwrap_or_else(|| missing(timeline, index))));
            }
            for (name, object) in batch {
                let Some(segment) = self.decode(timeline, name, object) else { break };
                let (path, known) =
                    (name.path(timeline.name), (walk.at.link.index - name.from_index) as usize);
                if segment.entries[..known]
                    .iter()
                    .fold(segment.from, crate::Link::after)
                    .conflicts_with(walk.at.link)
                {
                    self.seen
                        .insert(name, Some(format!("{path} is from another history than the log before it")));
                    break;
                }
                let last = self.last_point(walk.at);
                if walk
                    .apply(segment, target, |index| self.entries_after(timeline, index))
                    .map_err(|error| format!("cannot replay {path}: {error}; {last}"))?
                {
                    return Ok(Ok(true));
                }
                done += name.size;
                self.report.progress("replaying the log", done, total);
            }
        }
    }

    /// The entries after `index` in the first sound segment that has them; none at a gap or the end of the log.
    fn entries_after(&self, timeline: &Timeline, index: u64) -> Result<Vec<Entry>, ReplayError> {
        let covering = timeline.after(index).iter().filter(|name| name.from_index <= index);
        let mut problem = None;
        for name in covering {
            let fetched = self.fetch(timeline, &mut [name].into_iter()).map_err(ReplayError::Invalid)?;
            for (name, object) in fetched {
                match object.and_then(|object| Segment::decode_named(&name, &object)) {
                    Ok(mut segment) => {
                        return Ok(segment.entries.split_off((index - name.from_index) as usize));
                    }
                    Err(what) => problem = Some(format!("{} {what}", name.path(timeline.name))),
                }
            }
        }
        problem.map_or(Ok(Vec::new()), |problem| Err(ReplayError::Invalid(problem)))
    }

    /// Reads a batch of `names`. If none of several can be read, the store has failed.
    fn fetch(
        &self,
        timeline: &Timeline,
        names: &mut dyn Iterator<Item = &SegmentName>,
    ) -> Result<Vec<(SegmentName, Object)>, String> {
        let mut batch: Vec<SegmentName> = Vec::new();
        while batch.len() < BATCH.0 && catalog::size_of(&batch) < BATCH.1 {
            let Some(name) = names.next() else { break };
            batch.push(*name);
        }
        let oversized = batch
            .pop_if(|name| name.size > segment::BYTES_MAX)
            .map(|name| (name, Err("is corrupt: it is too large".into())));
        let paths: Vec<_> = batch.iter().map(|name| (name.path(timeline.name), name.size)).collect();
        let objects = self.store.read_many(&paths);
        if let [Err(error), _, ..] = &objects[..]
            && objects.iter().all(Result::is_err)
        {
            return Err(error.to_string());
        }
        let objects =
            objects.into_iter().map(|object| object.map_err(|error| format!("cannot be read: {error}")));
        Ok(batch.into_iter().zip(objects).chain(oversized).collect())
    }

    fn decode(&mut self, timeline: &Timeline, name: SegmentName, object: Object) -> Option<Segment> {
        let decoded = object.and_then(|object| Segment::decode_named(&name, &object));
        self.seen
            .insert(name, decoded.as_ref().err().map(|what| format!("{} {what}", name.path(timeline.name))));
        decoded.ok()
    }

    fn name(&self, target: Target) -> String {
        match target {
            Target::Latest => "the newest state".into(),
            Target::Revision(revision) => format!("revision {revision}"),
            Target::Time(time_us) => format!("the state at {}", self.report.time(time_us)),
            Target::Index(index) => format!("Raft index {index}"),
        }
    }

    fn point(&self, point: Point) -> String {
        format!("revision {} at {}", point.revision, self.report.time(point.time_us))
    }

    fn last_point(&self, point: Point) -> String {
        format!("the last reachable point is {}", self.point(point))
    }

    fn summary(&self, timelines: &[Timeline]) -> String {
        let ranges = timelines
            .iter()
            .flat_map(|timeline| timeline.ranges().into_iter().map(|range| (timeline.name, range)));
        let (mut lines, mut last) = (Vec::new(), None);
        for (name, range) in ranges {
            lines.push(format!(
                "\n  timeline {name}: from {} to {}",
                self.point(range.first),
                self.point(range.last)
            ));
            last = Some(range.last);
        }
        last.map_or_else(|| "no point is reachable".into(), |last| self.last_point(last) + &lines.concat())
    }
}

impl Walk {
    /// Applies what is new in `segment`. Returns true if `target` ends before it does; the file is then at the target.
    /// `read_after` returns entries of later segments.
    fn apply(
        &mut self,
        segment: Segment,
        target: Target,
        read_after: impl Fn(u64) -> Result<Vec<Entry>, ReplayError>,
    ) -> Result<bool, ReplayError> {
        let (known, end) = (self.at.link.index, segment.from.index + segment.entries.len() as u64);
        self.ahead.retain(|entry| entry.index > end);
        let mut entries = segment.entries.into_iter();
        while let Some(entry) = entries.find(|entry| entry.index > known) {
            let marks = &segment.marks[segment.marks.partition_point(|mark| mark.index < entry.index)..];
            let mark = marks[0];
            let time_us = mark.time_us.max(self.at.time_us);
            let mut next = Point { link: self.at.link.after(&entry), time_us, ..self.at };
            // Only applying an entry shows whether it makes a new revision.
            if !target.is_at_or_after(Point { revision: next.revision.saturating_add(1), ..next }) {
                self.replay.commit()?;
            }
            if target.is_at_or_after(next) {
                let applied = self
                    .find_marker(&entry, entries.as_slice(), &read_after)
                    .and_then(|()| self.replay.apply(entry, segment.min_lease_ttl));
                if matches!(applied, Err(ReplayError::Invalid(_)))
                    && target == Target::Revision(next.revision)
                {
                    return Ok(true);
                }
                applied?;
                next.revision = self.replay.revision();
            }
            if !target.is_at_or_after(next) {
                let mut late = marks.iter().take_while(|mark| mark.is_late);
                self.is_uncertain = late.any(|mark| mark.revision != self.at.revision);
                return Ok(true);
            }
            if mark.index == next.link.index && mark.revision != 0 && mark.revision != next.revision {
                let (index, found, expected) = (mark.index, next.revision, mark.revision);
                return Err(ReplayError::Invalid(format!(
                    "entry {index} gives revision {found} instead of {expected}"
                )));
            }
            self.at = next;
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

/// Describes the gap after `index`.
fn missing(timeline: &Timeline, index: u64) -> String {
    let last =
        timeline.after(index).iter().map(|name| name.from_index).min().unwrap_or(timeline.end().link.index);
    let directory = timeline.name.log_prefix(last);
    format!("log entries {} to {last} are missing: there is no {directory}{last:016x}-*.log", index + 1)
}
