//! Reads a base for a standby: its first, or one that bridges a gap.

use super::window::{Window, position};
use super::{Follower, FollowerEvent, FollowerHost, Halt, SECOND, Sent, stalled};
use crate::archiving::attach::Relation;
use crate::format::base::failed;
use crate::format::name::{BaseName, TimelineName};
use crate::restore::{Cause, Error};
use crate::standby::agreement;
use crate::store::{Store, StoreResult};
use crate::timelines::catalog::{self, Timeline};
use crate::timelines::select::{self, Target};
use crate::timelines::timeline_branch::TimelineBranch;
use bytes::Bytes;
use node::standby::{Base, Standby, prepare_base};
use node::{Input, ReplayError};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use stdx::Instant;

/// The longest pause before a base is read again.
const PAUSE_MAX: Duration = Duration::from_mins(5);
/// What must stay free for the WAL while a base is read.
const SPARE_BYTES: u64 = 192 << 20;

/// The bases that it has read and could not use.
#[derive(Default)]
pub(super) struct Attempts {
    /// For each that has failed: why, when to try again, and the pause before that.
    failed: BTreeMap<BaseName, (Error, Instant, Duration)>,
    /// The timelines whose base does not continue the standby's data.
    pub foreign: BTreeSet<TimelineName>,
}

/// What a base of another timeline must show before it replaces the standby's data.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Proof {
    /// The archive says that the primary wrote it, so it is enough that nothing contradicts that.
    NoConflict,
    /// Only its cluster ID is the primary's, so it must have some of the standby's keys.
    SharedKeys,
}

impl Follower {
    /// Takes the newest base of the one history that holds the newest state.
    pub(super) fn bootstrap(&mut self, host: &dyn FollowerHost) -> Result<(), Halt> {
        let wanted = self.settings.timeline.as_deref();
        let mut timelines = Vec::new();
        for name in catalog::names(&*self.store)? {
            if wanted.is_none() || self.is_chosen(name) {
                timelines.extend(
                    Some(TimelineBranch::outline(&*self.store, name)?)
                        .filter(|it| !it.is_empty())
                        .map(|it| it.timeline),
                );
            }
        }
        let current = self.with_reader(|reader| {
            let all = reader.histories(&timelines)?;
            let current = select::by_position(&all, &reader.ancestry(&all)?, Target::Latest);
            Ok::<_, Error>(current.into_iter().map(|it| all[it].timeline.clone()).collect::<Vec<_>>())
        })?;
        let mut names: Vec<_> = current.iter().map(|it| it.name.to_string()).collect();
        names.dedup();
        let timeline = match (current.into_iter().max_by_key(|it| it.bases.last().copied()), &names[..]) {
            (Some(timeline), [_]) if !timeline.bases.is_empty() => timeline,
            (_, [name]) => return Err(stalled(format!("timeline {name} has no base snapshot yet"))),
            (_, []) if wanted.is_some() => {
                return Err(stalled(
                    "the archive has no such --standby-timeline; see etcdutl backup list".into(),
                ));
            }
            (_, []) => {
                return Err(stalled(
                    "there is no backup at --standby-url yet; it must be the primary's --backup-url".into(),
                ));
            }
            _ => {
                return Err(stalled(format!(
                    "the archive does not tell which cluster is the primary: choose one of {} with \
                     --standby-timeline; see etcdutl backup list",
                    names.join(", ")
                )));
            }
        };
        self.take_base(timeline, Proof::NoConflict, host)
    }

    /// Gives the member the newest sound one of the bases of `timeline`, which has some.
    pub(super) fn take_base(
        &mut self,
        timeline: Timeline,
        proof: Proof,
        host: &dyn FollowerHost,
    ) -> Result<(), Halt> {
        if self.bases.foreign.contains(&timeline.name) {
            return Err(self.reject(timeline.name));
        }
        self.bases.failed.retain(|base, _| timeline.bases.contains(base));
        let mut first = None;
        for base in timeline.bases.iter().rev() {
            let pause = match self.bases.failed.get(base) {
                Some((error, at, _)) if host.now() < *at && error.cause() == Cause::Corrupt => {
                    first.get_or_insert(error.clone());
                    continue;
                }
                Some((error, at, _)) if host.now() < *at => return Err(error.clone().into()),
                Some((.., pause)) => (2 * *pause).min(PAUSE_MAX),
                None => SECOND,
            };
            self.standby.report(|source| source.download = Some((0, base.size)));
            let prepared = self.prepare(&timeline, base, proof, host);
            self.standby.report(|source| source.download = None);
            if let Ok(Some(prepared)) = prepared {
                self.send_base(&timeline, base, prepared, host);
                return Ok(());
            }
            // It may not have been created, and the next boot removes it anyway.
            let _ = self.disk.remove_file(&self.scratch());
            let Err(error) = prepared else { return Err(self.reject(timeline.name)) };
            // An outage of the target, or a missing key, must not delay the base beyond its end.
            let is_passing = matches!(error.cause(), Cause::Store | Cause::Key);
            let pause = if is_passing { pause.min(4 * SECOND) } else { pause };
            self.bases.failed.insert(*base, (error.clone(), host.now() + pause, pause));
            if error.cause() != Cause::Corrupt {
                return Err(error.into());
            }
            first.get_or_insert(error);
        }
        Err(first.expect("the timeline has a base").into())
    }

    /// The timeline `name` has turned out not to be the primary's, so a promotion need not wait for it.
    fn reject(&mut self, name: TimelineName) -> Halt {
        self.bases.foreign.insert(name);
        self.standby.report(|source| source.listed = (0, 0));
        Halt::Forked(format!(
            "timeline {name} has the primary's cluster ID, but its data does not continue the standby's, as after an empty \
             start, a restore or a rollback. {}",
            types::advice!(standby_forked)
        ))
    }

    fn send_base(&mut self, timeline: &Timeline, base: &BaseName, prepared: Base, host: &dyn FollowerHost) {
        host.record(FollowerEvent::Follows(timeline.name, base.at.revision));
        self.sent =
            Some(Sent { until: base.at.link.index, stops: 0, progress: (0, Instant::ZERO), is_base: true });
        (self.window, self.stopped_at) = (Some(Window::new(timeline.name, host.now())), None);
        self.look_at = Instant::ZERO;
        self.survey_at = Instant::ZERO;
        self.standby.report(|source| source.bases += 1);
        host.submit(Input::Base(Box::new(prepared)));
    }

    /// `None` if the base is of another history.
    fn prepare(
        &self,
        timeline: &Timeline,
        base: &BaseName,
        proof: Proof,
        host: &dyn FollowerHost,
    ) -> Result<Option<Base>, Error> {
        let no_view = || Error::new(Cause::Local, "the member is not running".into());
        // A full disk would stop the member, whose old state is still worth promoting.
        if self.standby.has_data() {
            let own_bytes = host.view().ok_or_else(no_view)?.state.store.data().file().in_use_bytes;
            let needed = base.size.saturating_add(base.size.max(own_bytes)).saturating_add(SPARE_BYTES);
            if let Some(free) =
                self.disk.free_bytes(&self.settings.snap_dir).ok().filter(|free| *free < needed)
            {
                let text =
                    format!("a new base needs {needed} free bytes in the data directory, which has {free}");
                return Err(Error::new(Cause::Local, text));
            }
        }
        let path = base.path(timeline.name);
        host.record(FollowerEvent::ReadsBase(path.clone(), base.size));
        self.with_reader(|reader| reader.download(timeline, base))??;
        let is_other_timeline =
            self.standby.record().position.is_some_and(|at| at.timeline != timeline.name.to_string());
        if is_other_timeline && self.standby.has_data() {
            let unusable = |error: Error| Error::new(error.cause(), format!("{path} is unusable: {error}"));
            match agreement::compare(&*self.disk, &self.scratch(), &*host.view().ok_or_else(no_view)?)
                .map_err(unusable)?
            {
                Relation::Same => {}
                Relation::Unknown if proof == Proof::NoConflict => {}
                _ => return Ok(None),
            }
        }
        let (disk, scratch, at) = (self.disk.clone(), self.scratch(), position(timeline.name, base.at));
        let own = node::standby::Own::of(&*host.view().ok_or_else(no_view)?);
        let job = vfs::Job::new(async move |cx| prepare_base(&cx, disk, &scratch, at, own).await);
        vfs::drive(&*self.disk, job).map(Some).map_err(|error| match error {
            ReplayError::Disk(error) => Error::local(error),
            ReplayError::Invalid(reason) => Error::corrupt(format!("{path} is unusable: {reason}")),
        })
    }
}

/// A store whose reads end with the follower's work, so that no download outlasts a promotion or the member.
pub(super) struct UntilOver<'a>(pub &'a dyn Store, pub &'a Standby);

impl Store for UntilOver<'_> {
    fn directories(&self) -> StoreResult<Vec<String>> {
        self.0.directories()
    }

    fn list(&self, directory: &str, after: &str, each: &mut dyn FnMut(&str, u64)) -> StoreResult<()> {
        self.0.list(directory, after, each)
    }

    fn list_times(&self, directory: &str, after: &str, each: &mut dyn FnMut(&str, u64)) -> StoreResult<()> {
        self.0.list_times(directory, after, each)
    }

    fn create(&self, _: &str, _: u64, _: &mut dyn Iterator<Item = StoreResult<Bytes>>) -> StoreResult<()> {
        unreachable!("a standby only reads the archive")
    }

    fn read(&self, name: &str, each: &mut dyn FnMut(&[u8]) -> StoreResult<()>) -> StoreResult<()> {
        self.0.read(name, &mut |piece| if self.1.is_over() { Err(failed("stopped")) } else { each(piece) })
    }

    fn read_many(&self, objects: &[(String, u64)]) -> Vec<StoreResult<Bytes>> {
        self.0.read_many(objects)
    }

    fn delete(&self, _: &[String]) -> StoreResult<()> {
        unreachable!("a standby only reads the archive")
    }
}
