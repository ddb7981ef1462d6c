//! Where a standby goes at the end of its timeline, or at a gap in it.
//!
//! It moves only to a timeline on which its own cluster went on as the owner. A guest feeds no standby. It is a fork for as long as
//! the primary has not shown that it still runs.

use super::bases::Proof;
use super::owner::{Neighbours, dispute};
use super::window::Window;
use super::{Follower, FollowerEvent, FollowerHost, Halt, stalled};
use crate::format::name::{BaseName, Link, TimelineName};
use crate::format::note::Note;
use crate::format::standing::Standing;
use crate::restore::Error;
use crate::timelines::ancestry::is_after_outage;
use crate::timelines::catalog::{self, Timeline};
use crate::timelines::ownership::{are_rivals, has_seen};
use crate::timelines::timeline_branch::TimelineBranch;
use node::standby::{Position, Record};
use stdx::Instant;

/// The revision that `history` was restored from, if it was.
fn restored_revision(history: &TimelineBranch) -> Option<i64> {
    history.notes.0.iter().find_map(|note| match note {
        Note::Parent { revision: revision @ 1.., .. } => Some(*revision),
        _ => None,
    })
}

fn begins_after(new: &TimelineBranch, at: &Position) -> bool {
    new.start().link.index >= at.index && new.start().revision >= at.revision
}

/// Whether the notes say that the cluster that wrote `old` went on with `new`, after a gap or none. `old` may have expired,
/// or be at an earlier URL.
fn continues(new: &TimelineBranch, old: &TimelineBranch, at: &Position) -> bool {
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
        Neighbours { names, newer, has_moved }: Neighbours,
        obstacle: Option<Error>,
        host: &dyn FollowerHost,
    ) -> Result<(), Halt> {
        let (name, at) = (window.timeline.name, record.position.as_ref().expect("it follows a timeline"));
        // Watchers must not see the revision go back.
        let is_later = |base: &BaseName| base.at.link.index > at.index && base.at.revision >= at.revision;
        if obstacle.is_some() {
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
        if self.is_asked
            && let Some(longer) = self.find_longer(&names, name, at)?
        {
            self.note_listed(longer.end());
            self.move_to(longer.name(), at, host);
            return Ok(());
        }
        if newer.is_empty() && !has_moved {
            return obstacle.map_or(Ok(()), |error| Err(error.and("waiting for a newer base").into()));
        }
        let own = TimelineBranch::outline(&*self.store, name)?;
        // Other timelines are compared with the standby's last entry, so it first reads what was archived since `window`
        // was listed.
        if obstacle.is_none() && !own.timeline.after(window.end().link.index.max(at.index)).is_empty() {
            self.note_listed(own.end());
            window.forget();
            self.look_at = Instant::ZERO;
            self.survey_at = Instant::ZERO;
            return Ok(());
        }
        let (mut line, mut proof, mut rival) = (vec![own.clone()], Proof::NoConflict, None);
        let barred = barred_guests(&own, &newer);
        for other in newer {
            if !barred.contains(&other.name())
                && let Some(needed) = self.kinship(&other, &line, at)?
            {
                proof = proof.max(needed);
                self.note_listed(other.end());
                line.push(other);
                continue;
            }
            if has_same_owner(&other, &own) || self.trails(&other, &own, at)? {
                continue;
            }
            self.note_other(&other);
            if !other.is_empty() && !has_seen(&own, &other) {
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
                self.move_to(next.name, at, host);
                return Ok(());
            }
            return self.take_base(next, proof, host);
        }
        match (rival, line[1..].iter().rfind(|it| it.end().link.index > at.index), obstacle) {
            // Whichever of a cluster and its clone uploads first keeps their timeline.
            (Some(rival), ..) if rival.notes.departures(name).any(|it| it.index < at.index) => {
                Err(Halt::Disputed(dispute(name, rival.name())))
            }
            (Some(rival), ..) if rival.notes.standing().is_some_and(Standing::is_owner) => {
                Err(Halt::Disputed(describe(&rival, at)))
            }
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

    fn move_to(&mut self, name: TimelineName, at: &Position, host: &dyn FollowerHost) {
        host.record(FollowerEvent::Follows(name, at.revision));
        self.window = Some(Window::new(name, host.now()));
        self.look_at = Instant::ZERO;
        self.survey_at = Instant::ZERO;
    }

    /// An older timeline of the same owner that continues the standby's log, and reaches further than its timeline `own`. Members
    /// extend one until they see the newer, and a restore takes the longer of the two.
    fn find_longer(
        &self,
        names: &[TimelineName],
        own: TimelineName,
        at: &Position,
    ) -> Result<Option<TimelineBranch>, Error> {
        for &name in names.iter().rev().filter(|it| **it < own && it.cluster == own.cluster) {
            if catalog::segments(&*self.store, name, at.index + 1)?.is_empty() {
                continue;
            }
            let (other, own) =
                (TimelineBranch::outline(&*self.store, name)?, TimelineBranch::outline(&*self.store, own)?);
            let is_longer = other.end().link.index > own.end().link.index.max(at.index);
            if is_longer && has_same_owner(&other, &own) && self.passes_through(&other, at)? {
                return Ok(Some(other));
            }
        }
        Ok(None)
    }

    /// `None` if `other` is not the primary's timeline; otherwise what its base must still show. `line` has the standby's
    /// timeline and those that are known to follow it.
    fn kinship(
        &self,
        other: &TimelineBranch,
        line: &[TimelineBranch],
        at: &Position,
    ) -> Result<Option<Proof>, Error> {
        let (own, name) = (&line[0], other.name());
        if name.cluster != own.name().cluster || self.bases.foreign.contains(&name) {
            return Ok(None);
        }
        if own.notes.has(Note::Saw(name.number)) || own.notes.has(Note::Rival(name)) {
            return Ok(None);
        }
        let is_later = begins_after(other, at) || other.end().link.index > at.index;
        if line.iter().any(|old| continues(other, old, at) || has_same_owner(other, old) && is_later) {
            return Ok(Some(Proof::NoConflict));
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
    fn trails(&self, other: &TimelineBranch, own: &TimelineBranch, at: &Position) -> Result<bool, Error> {
        let end = other.end().link;
        // An idle cluster that has left its timeline to a clone ends in that timeline's log too.
        let has_parted =
            other.notes.departures(own.name()).next().is_some() || restored_revision(other).is_some();
        let may_trail = other.name().cluster == own.name().cluster && end.index < at.index && end.hash != 0;
        Ok(may_trail && !has_parted && self.has_entry(own, end)?)
    }

    /// Whether the log of the timeline that `outline` describes has the standby's last entry.
    pub(super) fn passes_through(&self, outline: &TimelineBranch, at: &Position) -> Result<bool, Error> {
        self.has_entry(outline, Link { index: at.index, hash: at.hash })
    }

    fn has_entry(&self, outline: &TimelineBranch, link: Link) -> Result<bool, Error> {
        let (mut history, bases) = (outline.clone(), &outline.timeline.bases);
        // An outline has only the log after its newest base.
        if bases.last().is_some_and(|newest| newest.at.link.index > link.index) {
            history.timeline.segments = catalog::segments(&*self.store, history.name(), link.index)?;
        }
        self.with_reader(|reader| reader.holds(&history, link))
    }
}

/// Whether one cluster has written both as the owner. Every archive has an owner 1, so they must be at one URL.
fn has_same_owner(one: &TimelineBranch, other: &TimelineBranch) -> bool {
    let standing = one.notes.standing().filter(|it| it.is_owner());
    standing.is_some() && standing == other.notes.standing() && !are_rivals(one, other)
}

/// The guests among `newer`, unless the standby was told to follow a guest, or they have since taken over.
fn barred_guests(own: &TimelineBranch, newer: &[TimelineBranch]) -> Vec<TimelineName> {
    let is_guest =
        |it: &TimelineBranch| matches!(it.notes.standing(), Some(Standing::Guest(_) | Standing::Unsure));
    let (mut ancestors, mut barred) = (Vec::new(), Vec::new());
    for other in newer.iter().rev().filter(|_| !is_guest(own)) {
        if !is_guest(other) || ancestors.contains(&other.name()) {
            ancestors.extend(other.notes.parents());
        } else {
            barred.push(other.name());
        }
    }
    barred
}

pub(super) fn describe(rival: &TimelineBranch, at: &Position) -> String {
    let origin = match restored_revision(rival) {
        Some(revision) => format!("was restored or promoted from revision {revision}"),
        None => format!(
            "began at revision {} from other data, such as old volumes or none",
            rival.start().revision
        ),
    };
    let fate = match rival.notes.standing() {
        Some(Standing::Guest(_) | Standing::Unsure) => "may have taken its place without a takeover",
        _ => "has taken its place",
    };
    format!(
        "its timeline was at revision {}, and another history {fate}: the cluster of timeline {} {origin}. {}",
        at.revision,
        rival.name(),
        types::advice!(standby_forked)
    )
}
