//! A timeline with its notes, or one branch of a timeline that two clusters wrote.

use crate::format::name::{Point, TimelineName};
use crate::format::note::Notes;
use crate::store::{Store, StoreResult};
use crate::timelines::catalog::{self, Timeline};

#[derive(Clone, Debug)]
pub(crate) struct TimelineBranch {
    pub timeline: Timeline,
    pub notes: Notes,
    /// Counts from 1 in a forked timeline; otherwise 0.
    pub branch: usize,
    /// The last state that is known to be common to this branch and the first.
    pub fork: Option<Point>,
}

impl TimelineBranch {
    /// Lists the notes of `timeline`, and the segments that they show to have been added since its listing.
    pub fn of(store: &dyn Store, mut timeline: Timeline) -> StoreResult<Self> {
        let (notes, end) = (Notes::list(store, timeline.name)?, timeline.end().link.index);
        if notes.heartbeats().any(|beat| beat.at.index > end) {
            timeline.refresh(store)?;
        }
        Ok(Self { timeline, notes, branch: 0, fork: None })
    }

    /// Without the segments before the newest base: enough to relate it to other histories.
    pub fn outline(store: &dyn Store, name: TimelineName) -> StoreResult<Self> {
        let bases = catalog::bases(store, name)?;
        let segments = catalog::segments(store, name, bases.last().map_or(0, |base| base.at.link.index))?;
        Self::of(store, Timeline { name, bases, segments })
    }

    /// The outlines of all timelines that have a base or a segment, oldest first.
    pub fn outlines(store: &dyn Store) -> StoreResult<Vec<Self>> {
        let outlines = catalog::names(store)?.into_iter().map(|name| Self::outline(store, name));
        outlines.filter(|it| !it.as_ref().is_ok_and(Self::is_empty)).collect()
    }

    pub fn name(&self) -> TimelineName {
        self.timeline.name
    }

    /// As `--timeline` takes it.
    pub fn label(&self) -> String {
        if self.branch == 0 { self.name().to_string() } else { format!("{}+{}", self.name(), self.branch) }
    }

    pub fn is_empty(&self) -> bool {
        self.timeline.bases.is_empty() && self.timeline.segments.is_empty()
    }

    /// The oldest state that it has any trace of, so that one without its base is not passed over in silence.
    pub fn start(&self) -> Point {
        let (base, first) = (self.timeline.bases.first().map(|base| base.at), self.timeline.segments.first());
        // The segment that reaches the oldest base outlives the base before it.
        let first = first.filter(|first| base.is_none_or(|base| first.to.link.index < base.link.index));
        let first = first.map(|first| Point { revision: first.from_revision, ..first.to });
        let both = base
            .zip(first)
            .map(|(base, first)| Point { revision: base.revision.min(first.revision), ..base });
        both.or(base).or(first).unwrap_or_default()
    }

    pub fn end(&self) -> Point {
        self.timeline.end()
    }

    /// The last index that was ever archived, as far as the archive shows.
    pub fn reached(&self) -> u64 {
        self.notes.heartbeats().map(|beat| beat.at.index).fold(self.end().link.index, u64::max)
    }
}

/// What the notes of a timeline say about it.
#[derive(Clone, Debug)]
pub struct Overview {
    /// The timeline that its cluster followed before, or was restored from.
    pub parent: Option<TimelineName>,
    /// When a member last wrote to it or found it complete, in Unix microseconds.
    pub last_seen_us: u64,
}

impl Timeline {
    /// Lists its notes.
    ///
    /// # Errors
    /// Those of the store.
    pub fn overview(&self, store: &dyn Store) -> StoreResult<Overview> {
        let history = TimelineBranch::of(store, self.clone())?;
        Ok(Overview {
            parent: history.notes.parents().max(),
            last_seen_us: crate::timelines::dating::last_seen(&history),
        })
    }
}
