//! Which revisions a watcher group that is far behind has to read.

use crate::watch::ranges::Ranges;
use crate::watch::watcher_group::RECORDS_MAX;
use crate::{Changes, Result, View};
use std::ops::ControlFlow;
use types::Revision;

/// What a group knows about the history up to a revision.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// The last revision that the key index was asked about.
    through: i64,
    /// Ascending revisions, among which are all up to `through` that have events. `None`: every revision is read.
    revisions: Option<Vec<i64>>,
    /// The group's next revision when it last got them.
    made_at: i64,
    /// How many of them are fetched at a time, and read in one step. Their records may be large, and anywhere in the file.
    window: usize,
}

impl Plan {
    /// Asks the key index about the revisions from `next` through `until`, unless they are few or it was asked before.
    /// Returns whether it has named the revisions to read, for the first time at `next`.
    pub fn extend(&mut self, view: &View, ranges: &Ranges, next: i64, until: i64) -> bool {
        if next <= self.through {
            return false;
        }
        self.revisions = None;
        if until - next < REVISIONS_MIN {
            return false;
        }
        self.through = until.min(next + REVISIONS_MAX);
        let mut changes = Changes::new(view, next..=self.through);
        if ranges.try_for_each(|range| changes.add(range)).is_continue() {
            self.revisions = changes.finish();
        }
        self.revisions.is_some() && std::mem::replace(&mut self.made_at, next) != next
    }

    /// Forgets the revisions, because the group has gained a range.
    pub fn forget(&mut self) {
        if self.revisions.take().is_some() {
            self.through = 0;
        }
    }

    /// The revisions to fetch for the step at `next`, if the last step began at `from`. `None` if every revision is read.
    pub fn next_window(&mut self, from: i64, next: i64) -> Option<&[i64]> {
        let read = self.revisions_from(from)?.partition_point(|revision| *revision < next);
        self.window = match read {
            0 => WINDOW_FIRST,
            // The step has ended early, at its limit of bytes.
            _ if read < self.window => read,
            _ => RECORDS_MAX.min(read * WINDOW_GROWTH),
        };
        let revisions = self.revisions_from(next).unwrap_or_default();
        Some(&revisions[..self.window.min(revisions.len())])
    }

    /// The last revision that the step at `next` may read without waiting for the disk.
    pub fn window_end(&self, next: i64) -> i64 {
        let beyond = self.revisions_from(next).and_then(|revisions| revisions.get(self.window.max(1)));
        beyond.map_or(i64::MAX, |revision| revision - 1)
    }

    /// The revisions to read from `next` on; `None` if that is all of them.
    fn revisions_from(&self, next: i64) -> Option<&[i64]> {
        let revisions = self.revisions.as_deref().filter(|_| next <= self.through)?;
        Some(&revisions[revisions.partition_point(|revision| *revision < next)..])
    }

    /// As `Data::scan`, but leaves out revisions without events, and may stop where the plan ends.
    pub fn scan(
        &self,
        view: &View,
        from: Revision,
        mut visit: impl FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<Option<Revision>> {
        let Some(revisions) = self.revisions_from(from.main) else {
            return Ok(view.data().scan(from, &mut visit)?);
        };
        for run in revisions.chunk_by(|earlier, later| later - earlier <= GAP_MAX) {
            let (first, last, mut is_past_run) = (run[0], run[run.len() - 1], false);
            let rest = view.data().scan(from.max(Revision::new(first, 0)), &mut |key, value| {
                is_past_run = Revision::from_key(key).is_some_and(|(revision, _)| revision.main > last);
                if is_past_run { ControlFlow::Break(()) } else { visit(key, value) }
            })?;
            if !is_past_run {
                return Ok(rest);
            }
        }
        Ok(Some(Revision::new(self.through + 1, 0)))
    }
}

/// Fewer revisions are read without a plan.
const REVISIONS_MIN: i64 = 64;
/// Bounds the search of the key index to about two milliseconds (contract C9).
const REVISIONS_MAX: i64 = 32_768;
/// Reading up to this many revisions costs less than a search for the one after them.
const GAP_MAX: i64 = 4;
const WINDOW_FIRST: usize = 8;
const WINDOW_GROWTH: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_grows_with_small_records_and_shrinks_with_large_ones() {
        let revisions = Some((1..=3000).map(|number| number * 10).collect());
        let mut plan = Plan { through: 30_000, revisions, ..Plan::default() };
        let mut next = 10;
        assert_eq!(plan.next_window(next, next).map(<[_]>::len), Some(8));
        for expected in [32, 128, 512, 1000] {
            let from = next;
            next = plan.window_end(from) + 1;
            assert_eq!(plan.next_window(from, next).map(<[_]>::len), Some(expected));
        }
        assert_eq!(plan.next_window(next, next + 1), Some(&[next + 10][..]));
        assert_eq!(plan.window_end(next + 1), next + 19);
    }
}
