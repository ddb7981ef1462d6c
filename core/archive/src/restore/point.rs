//! Restores one point exactly, or says why it cannot.

use super::walk::Walk;
use super::{ArchiveReader, Cause, Error};
use crate::format::name::{Point, TimelineName};
use crate::format::note::Note;
use crate::format::origin::{Claim, Home, Origin};
use crate::format::standing::Standing;
use crate::takeover::Takeover;
use crate::timelines::ancestry::Trust;
use crate::timelines::catalog::Timeline;
use crate::timelines::dating::{self, Bound, TimePosition};
use crate::timelines::ownership::{Ownership, Role};
use crate::timelines::select::{self, Target};
use crate::timelines::timeline_branch::TimelineBranch;
use node::{Contents, Replay, Restored};
use std::ops::ControlFlow;
use std::path::Path;
use vfs::Disk;

/// Within this time of the last change, a member with the default flags writes its first heartbeat.
const FIRST_HEARTBEAT_US: u64 = 15_000_000;

/// The first and the last entry after which the state may be that at a time.
pub(super) type Bounds = (Bound, Bound);

/// What a restore has left in the scratch file.
#[derive(Clone, Debug)]
pub struct Restoration {
    /// The timeline that it came from.
    pub timeline: TimelineName,
    /// That, with the branch if it has several, as `--timeline` takes it.
    pub label: String,
    /// The last entry, and when that was applied.
    pub point: Point,
    /// The state.
    pub contents: Contents,
    /// The cluster had v2 keys, which no archive holds.
    pub had_v2_keys: bool,
}

impl Restoration {
    /// Notes in the data directory of the `member` that was made from it where it came from. With a `takeover`, its cluster becomes
    /// the owner of that archive once it writes there.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn record_origin(
        &self,
        disk: &dyn Disk,
        data_dir: &Path,
        member: &Restored,
        takeover: Option<Takeover>,
    ) -> vfs::Result<()> {
        let dir = &data_dir.join("member");
        let home = Home { disk, dir, cluster: member.cluster, member: member.member };
        Origin { timeline: self.timeline, revision: self.point.revision, target: 0 }.save(home)?;
        takeover
            .map_or(Ok(()), |it| Claim { standing: Standing::Owner(it.epoch), ..Claim::default() }.save(home))
    }
}

impl ArchiveReader<'_> {
    /// Leaves the database at `target` in the scratch file, without a SHA-256.
    ///
    /// # Errors
    /// Whenever `timelines` do not hold exactly one state for `target`.
    pub fn restore_to(&mut self, timelines: &[Timeline], target: Target) -> Result<Restoration, Error> {
        let all = self.histories(timelines)?;
        let (history, bounds) = self.choose(&all, target)?;
        if all.len() > 1 {
            let text =
                format!("using timeline {} of {}; --timeline chooses another", history.label(), all.len());
            self.report.warn(&text);
        }
        if target == Target::Latest {
            self.name_later_guests(&all, history);
        }
        self.seen.clear();
        let goal = bounds.map_or(target, |(low, _)| Target::Index(low.index));
        let restored = self.reach(history, goal, &all).and_then(|mut walk| {
            if let Some(bounds) = bounds {
                self.pass_doubt(history, &mut walk, bounds, target)?;
            }
            Ok((walk.at, walk.replay.contents(walk.at.revision).map_err(Error::local)?))
        });
        let (mut point, contents) = restored.map_err(|error| self.unless_expired(history, goal, error))?;
        point.time_us = dating::corrected(history)(point.link.index, point.time_us);
        let had_v2_keys = history.notes.has(Note::V2);
        Ok(Restoration { timeline: history.name(), label: history.label(), point, contents, had_v2_keys })
    }

    /// A guest that ran alongside the owner is not asked about, but may be production all the same.
    fn name_later_guests(&mut self, all: &[TimelineBranch], chosen: &TimelineBranch) {
        let ownership = Ownership::of(all);
        for (position, guest) in all.iter().enumerate().filter(|(_, it)| it.name() != chosen.name()) {
            if ownership.role(position) == Role::Guest && guest.end().time_us > dating::last_seen(chosen) {
                self.report.warn(&format!(
                    "a guest has written timeline {} until {}, which is later than the owner; if that was production, \
                     restore with its --timeline",
                    guest.label(),
                    self.report.time(guest.end().time_us)
                ));
            }
        }
    }

    /// When the history that holds the newest state was last written or found complete, in Unix microseconds.
    ///
    /// # Errors
    /// No single history holds the newest state.
    pub fn last_seen(&mut self, timelines: &[Timeline]) -> Result<u64, Error> {
        let all = self.histories(timelines)?;
        Ok(dating::last_seen(self.choose(&all, Target::Latest)?.0))
    }

    /// The one history that holds `target`, and for a time the entries between which that lies.
    fn choose<'h>(
        &mut self,
        all: &'h [TimelineBranch],
        target: Target,
    ) -> Result<(&'h TimelineBranch, Option<Bounds>), Error> {
        let (ancestry, mut dated) = (self.ancestry(all)?, Vec::new());
        let candidates = if let Target::Time(time_us) = target {
            dated = all.iter().map(|history| self.locate(history, time_us)).collect::<Result<_, _>>()?;
            select::by_time(all, &ancestry, &dated.iter().map(|it| it.place).collect::<Vec<_>>())
        } else {
            select::by_position(all, &ancestry, target)
        };
        let name = self.name(target);
        let chosen = match candidates[..] {
            [] => {
                return Err(Error::new(
                    Cause::NotHeld,
                    format!("the archive does not hold {name}; it has:{}", self.choices(all)),
                ));
            }
            [chosen] if ancestry.trust(chosen) == Trust::Full => chosen,
            _ => return Err(self.ambiguity(all, &candidates, target)),
        };
        let (history, Some(dated)) = (&all[chosen], dated.get(chosen)) else {
            return Ok((&all[chosen], None));
        };
        dated.warning.iter().for_each(|text| self.report.warn(text));
        let complete_us = match dated.place {
            TimePosition::Between(low, high) => {
                return Ok((history, Some(self.check_clocks(history, (low, high), target)?)));
            }
            TimePosition::Before => unreachable!("a history that has not begun is no candidate"),
            TimePosition::After(complete_us) => complete_us,
        };
        let (end, complete) = (history.end(), self.report.time(complete_us));
        if (0..all.len()).any(|other| ancestry.supersedes(other, chosen)) {
            let text = format!(
                "{name} lies between two timelines; {}{}",
                self.last_point(history, end),
                self.choices(all)
            );
            return Err(Error::new(Cause::NotHeld, text).with_earlier(history.label(), end.revision));
        }
        // The last heartbeat of a member that has stopped says nothing about a later run.
        let beats =
            history.notes.heartbeats().filter(|beat| beat.interval_us > 0 || beat.at.index >= end.link.index);
        let interval_us = beats.max().map(|beat| beat.interval_us);
        if interval_us.is_none() && !history.notes.has(Note::Start) {
            // Format 1 has no heartbeats.
            self.report.warn(&format!(
                "the archive has no change after {complete}, and does not say whether it is complete"
            ));
            let end = Bound { index: end.link.index, revision: end.revision };
            return Ok((history, Some((end, end))));
        }
        let next_us =
            complete_us.saturating_add(interval_us.unwrap_or(FIRST_HEARTBEAT_US).saturating_mul(3) / 2);
        let text = format!(
            "the archive is complete only up to {complete}, so {name} may have had later changes; leave out --to-time to \
             restore the newest archived state, revision {}",
            end.revision
        );
        Err(Error::new(Cause::NotYetHeld { complete_us, next_us }, text)
            .with_earlier(history.label(), end.revision))
    }

    /// Asks the operator to choose among `candidates`.
    fn ambiguity(&self, all: &[TimelineBranch], candidates: &[usize], target: Target) -> Error {
        let (ownership, name) = (Ownership::of(all), self.name(target));
        let cause = if candidates.iter().any(|it| ownership.role(*it) == Role::Guest) {
            "a guest of this archive may be a drill, or production after a restore without --take-over"
        } else if candidates.iter().any(|it| !ownership.standing(*it).is_owner()) {
            "before its takeover, a cluster has written this archive as a guest of the former owner"
        } else if matches!(target, Target::Time(_)) {
            "two clusters have written this archive, or a wrong clock dated one of the timelines"
        } else {
            "two clusters have written this archive, as when a copy of the volumes runs with the same --backup-url"
        };
        let choices = self.choices_among(all, candidates);
        let text = format!(
            "the archive does not tell which timeline holds {name}: {cause}; choose one with --timeline{choices}"
        );
        Error::new(Cause::SeveralHistories, text)
    }

    pub(super) fn locate(&self, history: &TimelineBranch, time_us: u64) -> Result<dating::Dated, Error> {
        let timeline = &history.timeline;
        dating::locate(history, time_us, |name| {
            // Another member's segment may date the same entries.
            let covers = |it: &&crate::SegmentName| it.from_index <= name.from_index && *it != name;
            let others = timeline.after(name.to.link.index - 1).iter().take(8).filter(covers);
            for candidate in std::iter::once(name).chain(others) {
                match self.read_one(timeline, candidate)? {
                    Ok(mut segment) => {
                        let last = segment.marks.partition_point(|mark| mark.index < name.to.link.index);
                        segment.marks.truncate(last + 1);
                        segment
                            .marks
                            .iter_mut()
                            .for_each(|mark| mark.index = mark.index.min(name.to.link.index));
                        return Ok(Some(segment.marks));
                    }
                    Err(error) if error.cause() != Cause::Corrupt => return Err(error),
                    Err(_) => {}
                }
            }
            Ok(None)
        })
    }

    /// Leaves the scratch file at `goal`, which is no time.
    fn reach(
        &mut self,
        history: &TimelineBranch,
        goal: Target,
        all: &[TimelineBranch],
    ) -> Result<Walk, Error> {
        let walk = self.open_newest(history, goal, all)?;
        let (mut walk, walked) = self.walk(history, walk, goal)?;
        let last = self.last_point(history, walk.at);
        match (walked, goal) {
            (Ok(true), _) => return Ok(walk),
            (Err(problem), _) if problem.cause() != Cause::Corrupt => {
                return Err(problem.and(&format!(
                    "if that cannot be fixed, the log before it reaches revision {}",
                    walk.at.revision
                )));
            }
            (Err(problem), Target::Revision(revision)) if revision == walk.at.revision => {
                self.report
                    .warn(&format!("{problem}; later changes to leases and auth at this revision are lost"));
            }
            (Err(problem), _) => return Err(problem.and(&last)),
            (Ok(false), Target::Revision(revision)) if revision != walk.at.revision => {
                return Err(Error::new(
                    Cause::NotHeld,
                    format!("the log ends before revision {revision}; {last}"),
                ));
            }
            (Ok(false), Target::Index(index)) => {
                return Err(Error::new(
                    Cause::NotHeld,
                    format!("the log ends before Raft index {index}; {last}"),
                ));
            }
            (Ok(false), _) => {}
        }
        walk.replay.commit().map_err(Error::local)?;
        Ok(walk)
    }

    /// The time lies somewhere from `walk` to the upper bound. That is exact enough if no entry there changes the state.
    fn pass_doubt(
        &mut self,
        history: &TimelineBranch,
        walk: &mut Walk,
        (low, high): Bounds,
        target: Target,
    ) -> Result<(), Error> {
        let (before, at) = (walk.replay.state_version(), walk.at);
        let stop = &mut |replay: &mut Replay, _: &_, _| {
            if replay.state_version() == before { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        if let Err(problem) = self.replay_log(history, walk, Target::Index(high.index), stop)? {
            return Err(if problem.cause() == Cause::Corrupt {
                problem.and(&self.last_point(history, at))
            } else {
                problem
            });
        }
        // Without a mark that precedes the time, the history may not have begun by then.
        if walk.replay.state_version() == before && low.revision > 0 {
            walk.at.time_us = at.time_us;
            return walk.replay.commit().map_err(Error::local);
        }
        let (first, last) = (at.revision, high.revision.max(walk.at.revision));
        let choices = if first == last {
            format!("the keys were those of revision {first}, so --to-revision {first} restores them")
        } else {
            format!(
                "it was at one of the revisions {first} to {last}: find it with etcdutl backup log, and use --to-revision"
            )
        };
        let why = "a clock was wrong or stepped around then, or a member archived those changes only after a restart, a freeze or a partition";
        let text =
            format!("the archive does not tell {} exactly, because {why}; {choices}", self.name(target));
        let error = Error::new(Cause::UncertainTime, text);
        Err(if low.revision > 0 { error.with_earlier(history.label(), first) } else { error })
    }

    /// Opens the newest sound base at or before `target`.
    pub(super) fn open_newest(
        &mut self,
        history: &TimelineBranch,
        target: Target,
        all: &[TimelineBranch],
    ) -> Result<Walk, Error> {
        let (timeline, mut problems, mut sound) = (&history.timeline, Vec::<Error>::new(), all.to_vec());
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
            sound.iter_mut().for_each(|history| history.timeline.bases.retain(|other| other != base));
            // A second one is no coincidence, and bases are large.
            if problems.iter().filter(|problem| problem.cause() != Cause::Corrupt).count() > 1 {
                break;
            }
        }
        if let Some(problem) = problems.iter().find(|problem| problem.cause() != Cause::Corrupt) {
            return Err(problem.clone());
        }
        let absent =
            format!("the base snapshot for {} is missing from {}/base", self.name(target), timeline.name);
        let problem = problems.into_iter().reduce(|all, next| all.and(&next.to_string()));
        Err(problem.unwrap_or_else(|| Error::corrupt(absent)).and(&self.summary(&sound)))
    }

    fn unless_expired(&self, history: &TimelineBranch, goal: Target, error: Error) -> Error {
        let base = history.timeline.bases.iter().rfind(|base| goal.is_at_or_after(base.at));
        let has_expired = |index| self.has_expired(&history.timeline, index) == Ok(true);
        if error.cause() == Cause::Corrupt && base.is_some_and(|base| has_expired(base.at.link.index)) {
            let text = "the objects for this point expired while they were read; etcdutl backup list shows what is left";
            return Error::new(Cause::Expired, text.into());
        }
        error
    }
}
