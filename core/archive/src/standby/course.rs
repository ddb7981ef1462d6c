//! Where a standby goes at the end of its timeline, or at a gap in it.
//!
//! It moves only to a timeline on which its own cluster went on. A restored cluster may be a drill, and one that was started
//! empty or from old volumes has other revisions, so those are forks.

use super::bases::Proof;
use super::window::Window;
use super::{Follower, FollowerEvent, FollowerHost, Halt, stalled};
use crate::format::name::{BaseName, Link, TimelineName};
use crate::format::note::Note;
use crate::restore::Error;
use crate::timelines::catalog::{self, Timeline};
use crate::timelines::history::History;
use crate::timelines::lineage::is_after_outage;
use node::standby::{Position, Record};

/// The revision that `history` was restored from, if it was.
fn restored_revision(history: &History) -> Option<i64> {
    history.notes.0.iter().find_map(|note| match note {
        Note::Parent { revision: revision @ 1.., .. } => Some(*revision),
        _ => None,
    })
}

fn begins_after(new: &History, at: &Position) -> bool {
    new.start().link.index >= at.index && new.start().revision >= at.revision
}

/// Whether the notes say that the cluster that wrote `old` went on with `new`, after a gap or none. `old` may have expired,
/// or be at an earlier URL.
fn continues(new: &History, old: &History, at: &Position) -> bool {
    let name = old.name();
    let is_linked = new.notes.parents().any(|parent| parent == name);
    let contains = new.notes.0.iter().any(|note| {
        matches!(*note, Note::Contains { timeline, index } if timeline == name && index >= old.end().link.index.max(at.index))
    });
    let is_foreign = old.notes.has(Note::Saw(new.name().number));
    !is_foreign && (contains || is_linked && begins_after(new, at) && is_after_outage(new, old))
}

impl Follower {
    /// Looks beyond the log of `window`, which has ended, or has this `obstacle`.
    pub(super) fn find_way(
        &mut self,
        window: &mut Window,
        record: &Record,
        obstacle: Option<Error>,
        host: &dyn FollowerHost,
    ) -> Result<(), Halt> {
        let (name, at) = (window.timeline.name, record.position.as_ref().expect("it follows a timeline"));
        // Watchers must not see the revision go back.
        let is_later = |base: &BaseName| base.at.link.index > at.index && base.at.revision >= at.revision;
        if obstacle.is_some() {
            if !self.is_in_doubt {
                return obstacle.map_or(Ok(()), |error| Err(error.into()));
            }
            let bases: Vec<_> = catalog::bases(&*self.store, name)?.into_iter().filter(is_later).collect();
            if let Some(newest) = bases.last() {
                self.note_listed(newest.at);
                return self.take_base(
                    Timeline { name, bases, segments: Vec::new() },
                    Proof::NoConflict,
                    host,
                );
            }
        }
        let names = catalog::names(&*self.store)?;
        let newest = names.iter().max().filter(|it| **it > name).map(ToString::to_string);
        self.standby.report(|source| source.newer_timeline = newest);
        let is_active =
            host.now() - window.active_at <= window.quiet_ns_max() && window.stop(record).is_none();
        let is_known = |it: &TimelineName| is_active && window.notes.has(Note::Saw(it.number));
        // At a new URL, release 0.3.0 numbers timelines from 1 again.
        let has_moved = !names.contains(&name);
        let is_newer = |it: &TimelineName| *it > name || has_moved && it.cluster == name.cluster;
        let newer: Vec<_> = names.iter().copied().filter(|it| is_newer(it) && !is_known(it)).collect();
        if newer.is_empty() && !has_moved {
            return obstacle.map_or(Ok(()), |error| Err(error.and("waiting for a newer base").into()));
        }
        let own = History::outline(&*self.store, name)?;
        // Other timelines are compared with the standby's last entry, so it first reads what was archived since `window`
        // was listed.
        if obstacle.is_none() && !own.timeline.after(window.end().link.index.max(at.index)).is_empty() {
            self.note_listed(own.end());
            window.forget();
            (self.look_at, self.survey_at) = (0, 0);
            return Ok(());
        }
        let (mut line, mut proof, mut rival) = (vec![own.clone()], Proof::NoConflict, None);
        for other in newer {
            let other = History::outline(&*self.store, other)?;
            if let Some(needed) = self.kinship(&other, &line, at)? {
                proof = proof.max(needed);
                self.note_listed(other.end());
                line.push(other);
                continue;
            }
            if self.trails(&other, &own, at)? {
                continue;
            }
            let revision = other.end().revision;
            self.standby.report(|source| source.other_revision = source.other_revision.max(revision));
            if !other.is_empty() && self.has_replaced(&other, &own, window, host.now()) {
                rival = Some(other);
            }
        }
        if let Some(mut next) =
            line[1..].iter().rfind(|it| !it.timeline.bases.is_empty()).map(|it| it.timeline.clone())
        {
            next.segments = catalog::segments(&*self.store, next.name, at.index)?;
            let has_log = next.segments.iter().any(|it| it.from_index <= at.index);
            next.bases.retain(is_later);
            if has_log && obstacle.is_none() || next.bases.is_empty() {
                host.record(FollowerEvent::Follows(next.name, at.revision));
                self.window = Some(Window::new(next.name, host.now()));
                (self.look_at, self.survey_at) = (0, 0);
                return Ok(());
            }
            return self.take_base(next, proof, host);
        }
        // Beside a primary that runs, it is more likely a drill.
        if let Some(rival) = rival.as_ref().filter(|_| !is_active && obstacle.is_none()) {
            self.note_successor(rival.name());
        }
        match (rival, line[1..].iter().rfind(|it| it.end().link.index > at.index), obstacle) {
            (Some(rival), ..) => Err(Halt::Forked(describe(&rival, at))),
            (_, Some(next), _) => Err(stalled(format!(
                "the primary went on with timeline {}, which has no base yet",
                next.name()
            ))),
            (.., Some(error)) => Err(error.and("waiting for a newer base").into()),
            _ if own.is_empty() => {
                Err(stalled(format!("timeline {name} is not at --standby-url; check the URL and the target")))
            }
            _ => Ok(()),
        }
    }

    /// `None` if `other` is not the primary's timeline; otherwise what its base must still show. `line` has the standby's
    /// timeline and those that are known to follow it.
    fn kinship(&self, other: &History, line: &[History], at: &Position) -> Result<Option<Proof>, Error> {
        let (own, name) = (&line[0], other.name());
        if name.cluster != own.name().cluster || self.bases.foreign.contains(&name) {
            return Ok(None);
        }
        if line.iter().any(|old| continues(other, old, at)) {
            return Ok(Some(Proof::NoConflict));
        }
        if own.notes.has(Note::Saw(name.number)) {
            return Ok(None);
        }
        if self.passes_through(other, at)? {
            return Ok(Some(Proof::NoConflict));
        }
        // The link may be missing because timelines have expired, or because the primary has changed its URL.
        let may_follow = own.is_empty() && begins_after(other, at) && is_after_outage(other, own);
        Ok(may_follow.then_some(Proof::SharedKeys))
    }

    /// Whether `other` has only states that the standby has passed. A member can begin a timeline while its peers still
    /// extend the old one, which is no evidence of another history.
    fn trails(&self, other: &History, own: &History, at: &Position) -> Result<bool, Error> {
        let end = other.end().link;
        // An idle cluster that has left its timeline to a clone ends in that timeline's log too.
        let has_parted =
            other.notes.departures(own.name()).next().is_some() || restored_revision(other).is_some();
        let may_trail = other.name().cluster == own.name().cluster && end.index < at.index && end.hash != 0;
        Ok(may_trail && !has_parted && self.has_entry(own, end)?)
    }

    /// Whether the log of the timeline that `outline` describes has the standby's last entry.
    pub(super) fn passes_through(&self, outline: &History, at: &Position) -> Result<bool, Error> {
        self.has_entry(outline, Link { index: at.index, hash: at.hash })
    }

    fn has_entry(&self, outline: &History, link: Link) -> Result<bool, Error> {
        let (mut history, bases) = (outline.clone(), &outline.timeline.bases);
        // An outline has only the log after its newest base.
        if bases.last().is_some_and(|newest| newest.at.link.index > link.index) {
            history.timeline.segments = catalog::segments(&*self.store, history.name(), link.index)?;
        }
        self.with_recovery(|recovery| recovery.holds(&history, link))
    }

    /// Whether `other` rather than `own` may be the primary now. A primary that runs notes other histories, or at least
    /// writes something. The order of writes is that in which the standby saw them, whatever the clusters' clocks say.
    fn has_replaced(&mut self, other: &History, own: &History, window: &Window, now: u64) -> bool {
        let known_since = *self.rivals.entry(other.name()).or_insert(now);
        let has_outlived = window.active_at > known_since || own.notes.has(Note::Saw(other.name().number));
        let is_silent = now - window.active_at > window.quiet_ns_max();
        let wrote_after = self.watch(other, now).wrote_after;
        !has_outlived || is_silent && wrote_after > Some(window.active_at)
    }
}

pub(super) fn describe(rival: &History, at: &Position) -> String {
    // Whichever of a cluster and its clone uploads first keeps their timeline, so the standby may have followed the clone.
    let own = TimelineName::parse(&at.timeline);
    if let Some(left) = own.and_then(|own| rival.notes.departures(own).find(|it| it.index < at.index)) {
        return format!(
            "two clusters have written timeline {}, and this standby's entries after Raft index {} may be a clone's; the other \
             cluster went on with timeline {}. Save the standby's data (etcdctl snapshot save), compare the timelines \
             (etcdutl backup list), and stop the clone. If the primary has its data, start a standby on a new data \
             directory, and keep the old one. Otherwise etcdctl standby promote --force keeps this data, with any writes of \
             the clone",
            at.timeline,
            left.index,
            rival.name()
        );
    }
    let origin = match restored_revision(rival) {
        Some(revision) => format!("was restored or promoted from revision {revision}"),
        None => format!(
            "began at revision {} from other data, such as old volumes or none",
            rival.start().revision
        ),
    };
    format!(
        "its timeline was at revision {}, and another history has taken its place: the cluster of timeline {} {origin}. {}",
        at.revision,
        rival.name(),
        types::advice!(standby_forked)
    )
}
