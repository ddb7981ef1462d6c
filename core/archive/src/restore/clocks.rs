//! Checks the clocks that dated a point against the times at which the store received its segments.
//!
//! A segment is stored within `--backup-max-lag` of its last change. If it seems to have been stored earlier or much later, the
//! member's clock or the store's was wrong, unless an outage or a copy of the archive explains the delay.

use super::point::Bounds;
use super::{ArchiveReader, Error};
use crate::format::name::SegmentName;
use crate::timelines::clock::{Correction, TOLERANCE_US};
use crate::timelines::dating::{self, Bound};
use crate::timelines::select::Target;
use crate::timelines::timeline_branch::TimelineBranch;
use std::collections::BTreeMap;

/// The `--backup-max-lag` of a member that has noted none.
const MAX_LAG_US_ASSUMED: u64 = 5_000_000;
/// Buckets give whole seconds.
const RESOLUTION_US: u64 = 1_000_000;
/// How many neighbours of a segment may explain its delay.
const NEIGHBOURS_MAX: usize = 32;

/// An object with both of its times.
#[derive(Clone, Copy)]
struct Timed {
    /// By the member's clock, after the corrections that are certain.
    dated_us: u64,
    /// By the store's clock.
    stored_us: u64,
}

/// The segments of a history whose times the store tells, in order.
struct Uploads {
    segments: Vec<(SegmentName, Timed)>,
    /// The oldest base, which is all that precedes the first segments.
    base: Option<Timed>,
    /// The longest delay that needs no explanation.
    delay_us_max: u64,
}

impl Uploads {
    fn covering(&self, index: u64) -> Option<usize> {
        self.segments.iter().position(|(name, _)| name.from_index < index && index <= name.to.link.index)
    }

    fn is_early(&self, position: usize) -> bool {
        let Timed { dated_us, stored_us } = self.segments[position].1;
        stored_us.saturating_add(RESOLUTION_US + TOLERANCE_US) < dated_us
    }

    fn is_delayed(&self, position: usize) -> bool {
        let Timed { dated_us, stored_us } = self.segments[position].1;
        stored_us.saturating_sub(dated_us) > self.delay_us_max
    }

    fn is_prompt(&self, position: usize) -> bool {
        !self.is_early(position) && !self.is_delayed(position)
    }

    /// Whether the objects around `position` were stored much faster than they were written, and none before it on time.
    fn is_copied(&self, position: usize) -> bool {
        let later =
            (position + 1..self.segments.len()).take(NEIGHBOURS_MAX).take_while(|it| !self.is_prompt(*it));
        let positions = position.saturating_sub(NEIGHBOURS_MAX)..=later.last().unwrap_or(position);
        let base = self.base.filter(|_| *positions.start() == 0);
        let objects = || positions.clone().map(|it| self.segments[it].1).chain(base);
        let span = |time: fn(Timed) -> u64| {
            objects().map(time).max().unwrap_or(0) - objects().map(time).min().unwrap_or(0)
        };
        // One late upload is enough to compress a few seconds, so those show a copy only if no object is on time.
        let is_telling = span(|it| it.dated_us) > self.delay_us_max
            || !(0..self.segments.len()).any(|it| self.is_prompt(it));
        is_telling
            && !positions.clone().any(|it| self.is_prompt(it))
            && span(|it| it.stored_us) < span(|it| it.dated_us) / 2
    }
}

impl ArchiveReader<'_> {
    /// Widens `bounds`, between which the members' clocks put `target`, to where the store's clock may put it.
    pub(super) fn check_clocks(
        &mut self,
        history: &TimelineBranch,
        bounds: Bounds,
        target: Target,
    ) -> Result<Bounds, Error> {
        let ((mut low, mut high), Target::Time(time_us)) = (bounds, target) else { return Ok(bounds) };
        let uploads = self.uploads(history)?;
        let bound = |(name, _): &(SegmentName, Timed)| Bound {
            index: name.to.link.index,
            revision: name.to.revision,
        };
        let precedes = |timed: Timed| timed.stored_us.saturating_add(RESOLUTION_US) <= time_us;
        let mut is_copied = false;
        // A clock that was behind puts later changes before the time.
        if let Some(last) = uploads.covering(low.index)
            && uploads.is_delayed(last)
            && !precedes(uploads.segments[last].1)
        {
            is_copied = uploads.is_copied(last);
            if !is_copied && !self.was_outage(history, &uploads, last)? {
                let certain = uploads.segments[..last].iter().rfind(|(_, timed)| precedes(*timed)).map(bound);
                let first = history.timeline.bases.first().map_or(history.start(), |base| base.at);
                let revision = if uploads.base.is_some_and(precedes) { first.revision } else { 0 };
                let certain = certain.filter(|it| it.index >= first.link.index);
                low = certain.unwrap_or(Bound { index: first.link.index, revision });
            }
        }
        // One that was ahead puts earlier changes after it.
        if let Some(next) = uploads.covering(high.index + 1).filter(|next| uploads.is_early(*next)) {
            is_copied |= uploads.is_copied(next);
            let may_precede = |(_, timed): &&(SegmentName, Timed)| {
                timed.stored_us <= time_us.saturating_add(uploads.delay_us_max)
            };
            let doubtful = uploads.segments[next..].iter().take_while(may_precede).last();
            high = doubtful.filter(|_| !is_copied).map_or(high, bound);
        }
        if is_copied {
            self.report.warn("the objects have the times of a copy of the archive, so they cannot confirm the members' clocks");
        }
        Ok((low, high))
    }

    fn uploads(&self, history: &TimelineBranch) -> Result<Uploads, Error> {
        let (name, mut stored) = (history.name(), BTreeMap::new());
        for directory in ["base", "log"] {
            let each = &mut |path: &str, time_us| _ = stored.insert(path.to_owned(), time_us);
            self.store.list_times(&format!("{name}/{directory}"), "", each)?;
        }
        let corrected = dating::corrected(history);
        let timed = |path: String, at: crate::Point| {
            Some(Timed { dated_us: corrected(at.link.index, at.time_us), stored_us: *stored.get(&path)? })
        };
        let segments = history.timeline.segments.iter();
        Ok(Uploads {
            segments: segments.filter_map(|it| Some((*it, timed(it.path(name), it.to)?))).collect(),
            base: history.timeline.bases.first().and_then(|base| timed(base.path(name), base.at)),
            delay_us_max: history.notes.max_lag_us().max(MAX_LAG_US_ASSUMED) + 2 * TOLERANCE_US,
        })
    }

    /// Whether the clock that dated the delayed segment at `position` also dated one that was stored on time. A restart or a step
    /// may have changed the clock; a late mark shows the first, and a note the second.
    fn was_outage(
        &self,
        history: &TimelineBranch,
        uploads: &Uploads,
        position: usize,
    ) -> Result<bool, Error> {
        let index = uploads.segments[position].0.to.link.index;
        let covering = || history.notes.corrections().filter(|it| it.after < index && index <= it.last);
        let is_replaced =
            |old: Correction| covering().any(|it| it.from_us == old.from_us && it.serial > old.serial);
        if covering().any(|it| !it.is_certain && !is_replaced(it)) {
            return Ok(false);
        }
        let continues_run = |position: usize| {
            let segment = self.read_one(&history.timeline, &uploads.segments[position].0)?;
            Ok::<_, Error>(segment.is_ok_and(|segment| segment.marks.iter().all(|mark| !mark.is_late)))
        };
        if position > 0 && uploads.is_prompt(position - 1) && continues_run(position)? {
            return Ok(true);
        }
        for later in (position + 1..uploads.segments.len()).take(NEIGHBOURS_MAX) {
            if !continues_run(later)? {
                break;
            }
            if uploads.is_prompt(later) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
