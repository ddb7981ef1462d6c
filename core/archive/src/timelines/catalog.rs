//! What an archive holds, from listings alone.

use crate::format::name::{BaseName, Point, SegmentName, TimelineName};
use crate::store::{Store, StoreResult};

/// A gapless run of one history, unless objects were lost.
#[derive(Clone, Debug)]
pub struct Timeline {
    /// Its directory.
    pub name: TimelineName,
    /// Ascending by index.
    pub bases: Vec<BaseName>,
    /// Ascending by last index. Those of different members may overlap.
    pub segments: Vec<SegmentName>,
}

/// States that can all be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Range {
    /// That of its oldest base.
    pub first: Point,
    /// The newest.
    pub last: Point,
    /// The number of base snapshots.
    pub bases: usize,
    /// The number of log segments.
    pub segments: usize,
    /// Bytes of both.
    pub size: u64,
}

/// All timelines that have an object, oldest first.
///
/// # Errors
/// Those of the store.
pub fn timelines(store: &dyn Store) -> StoreResult<Vec<Timeline>> {
    let mut all =
        names(store)?.into_iter().map(|name| Timeline::list(store, name)).collect::<StoreResult<Vec<_>>>()?;
    all.retain(|timeline| !timeline.bases.is_empty() || !timeline.segments.is_empty());
    Ok(all)
}

/// Whether any timeline has a base snapshot.
///
/// # Errors
/// Those of the store.
pub fn has_backup(store: &dyn Store) -> StoreResult<bool> {
    for name in names(store)? {
        if !bases(store, name)?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(crate) fn names(store: &dyn Store) -> StoreResult<Vec<TimelineName>> {
    let mut names: Vec<_> =
        store.directories()?.iter().filter_map(|name| TimelineName::parse(name)).collect();
    names.sort_unstable();
    Ok(names)
}

pub(crate) fn bases(store: &dyn Store, timeline: TimelineName) -> StoreResult<Vec<BaseName>> {
    let mut bases = Vec::new();
    let each = &mut |path: &str, size| bases.extend(BaseName::parse(timeline, path, size));
    store.list(&format!("{timeline}/base"), "", each)?;
    bases.sort_unstable();
    Ok(bases)
}

/// The segments that end at `index` or later.
pub(crate) fn segments(
    store: &dyn Store,
    timeline: TimelineName,
    index: u64,
) -> StoreResult<Vec<SegmentName>> {
    let (mut segments, after) = (Vec::new(), format!("{}{index:016x}", timeline.log_prefix(index)));
    let each = &mut |path: &str, size| segments.extend(SegmentName::parse(timeline, path, size));
    store.list(&format!("{timeline}/log"), if index == 0 { "" } else { &after }, each)?;
    segments.sort_unstable();
    Ok(segments)
}

pub(crate) fn size_of<'a>(segments: impl IntoIterator<Item = &'a SegmentName>) -> u64 {
    segments.into_iter().map(|segment| segment.size).fold(0, u64::saturating_add)
}

impl Timeline {
    /// Bases come first: one is written only when the log reaches it, so a live archive shows no false gap.
    pub(crate) fn list(store: &dyn Store, name: TimelineName) -> StoreResult<Self> {
        Ok(Self { name, bases: bases(store, name)?, segments: segments(store, name, 0)? })
    }

    /// Adds the segments that were written since it was listed.
    ///
    /// # Errors
    /// Those of the store.
    pub fn refresh(&mut self, store: &dyn Store) -> StoreResult<()> {
        self.segments.extend(segments(store, self.name, self.end().link.index)?);
        self.segments.sort_unstable();
        self.segments.dedup();
        Ok(())
    }

    /// The segments that end after `index`.
    pub(crate) fn after(&self, index: u64) -> &[SegmentName] {
        &self.segments[self.segments.partition_point(|segment| segment.to.link.index <= index)..]
    }

    /// The newest state that any object has.
    pub fn end(&self) -> Point {
        let points = self.bases.iter().map(|base| base.at).chain(self.segments.iter().map(|it| it.to));
        // A segment's name has a lower bound of its revision, which an earlier object may exceed.
        let revision = points.map(|point| point.revision).max().unwrap_or_default();
        let last = self.bases.last().map(|base| base.at).max(self.segments.last().map(|last| last.to));
        Point { revision, ..last.unwrap_or_default() }
    }

    /// Whether it has a base, and the log from the oldest one to its end.
    pub fn is_complete(&self) -> bool {
        self.ranges().first().is_some_and(|range| range.last.link.index >= self.end().link.index)
    }

    /// Describes the log before the oldest base, if there is any.
    pub fn missing_base(&self) -> Option<String> {
        let (first, base) = (self.segments.first()?, self.bases.first());
        let until = base.map_or(self.end(), |base| base.at).revision;
        base.is_none_or(|base| first.to.link.index < base.at.link.index).then(|| {
            format!(
                "the base snapshot for revisions {} to {until} is missing from {}/base",
                first.from_revision, self.name
            )
        })
    }

    /// What can be restored, oldest first: one range, unless segments or all bases are missing.
    pub fn ranges(&self) -> Vec<Range> {
        let mut ranges: Vec<Range> = Vec::new();
        for base in &self.bases {
            if ranges.last().is_none_or(|range| range.last.link.index < base.at.link.index) {
                let mut range = Range { first: base.at, last: base.at, bases: 0, segments: 0, size: 0 };
                for segment in self.after(base.at.link.index) {
                    if segment.from_index <= range.last.link.index {
                        range.last =
                            Point { revision: segment.to.revision.max(range.last.revision), ..segment.to };
                        range.segments += 1;
                        range.size = range.size.saturating_add(segment.size);
                    }
                }
                ranges.push(range);
            }
            if let Some(range) = ranges.last_mut() {
                range.bases += 1;
                range.last.revision = range.last.revision.max(base.at.revision);
                range.size = range.size.saturating_add(base.size);
                if base.at.link.index == range.last.link.index {
                    range.last.time_us = range.last.time_us.max(base.at.time_us);
                }
            }
        }
        ranges
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_segment_with_a_low_bound_hides_no_revision() {
        let at = |index, revision| Point { link: crate::Link { index, hash: 0 }, revision, time_us: 0 };
        let segment = |to| SegmentName { to, from_index: 1, from_revision: 1, crc: 0, size: 0 };
        for (of_base, of_segment) in [(8, 5), (5, 8)] {
            let timeline = Timeline {
                name: TimelineName { number: 1, cluster: types::ClusterId(1), nonce: 0 },
                bases: [at(1, 1), at(of_base, of_base as i64)].map(|at| BaseName { at, size: 0 }).into(),
                segments: [at(of_segment, of_segment as i64), at(9, 2)].map(segment).into(),
            };
            assert_eq!([timeline.end(), timeline.ranges()[0].last], [at(9, 8); 2]);
        }
    }
}
