//! Finds the revisions that changed some keys, so that a watcher need not read the history of all others.

use super::KeyRange;
use crate::View;
use std::ops::{ControlFlow, RangeInclusive};
use types::Revision;

/// A search of the key index for the changes of some ranges. It gives up when reading every record would be cheaper.
pub struct Changes<'a> {
    view: &'a View,
    revisions: RangeInclusive<i64>,
    found: Vec<i64>,
    /// The work that is left, in the cost of looking at one key. Below zero, the search has given up.
    budget: i64,
}

impl<'a> Changes<'a> {
    /// A search among `revisions`. Its work is at most proportional to their number.
    ///
    /// # Panics
    /// If `revisions` is empty, or `view` lacks the last.
    pub fn new(view: &'a View, revisions: RangeInclusive<i64>) -> Self {
        assert!(!revisions.is_empty() && *revisions.end() <= view.revision(), "the view has the revisions");
        let budget = (revisions.end() - revisions.start()).saturating_mul(BUDGET_PER_REVISION);
        // A compaction at the first revision keeps its tombstones, but not in the index.
        Self { view, found: vec![*revisions.start()], revisions, budget }
    }

    /// Adds the changes of `range`. Breaks once the search has given up.
    pub fn add(&mut self, range: &KeyRange) -> ControlFlow<()> {
        self.spend(RANGE_COST)?;
        let Some(bounds) = range.bounds(None) else { return ControlFlow::Continue(()) };
        let (view, from, until) = (self.view, self.revisions.start() + 1, *self.revisions.end());
        view.index().tree.walk(bounds, |leaf, positions| {
            self.spend(LEAF_COST)?;
            for position in positions.filter(|_| leaf.may_have_changed(from)) {
                self.spend(1)?;
                let _ = leaf.history(position).changes_from(from, |Revision { main, .. }| {
                    if main > until {
                        return ControlFlow::Break(());
                    }
                    self.found.push(main);
                    self.spend(CHANGE_COST)
                });
            }
            ControlFlow::Continue(())
        });
        self.spend(0)
    }

    fn spend(&mut self, cost: i64) -> ControlFlow<()> {
        self.budget -= cost;
        if self.budget < 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    /// Ascending main revisions, among which are all that changed the ranges. `None` if the search has given up, or the index
    /// may lack a change.
    pub fn finish(mut self) -> Option<Vec<i64>> {
        let first = *self.revisions.start();
        // Checked after the search (contract C4).
        let is_complete = self.view.compact_revision() <= first
            && self.view.index().orphans.lock().newest_unindexed <= first;
        (is_complete && self.budget >= 0).then(|| {
            self.found.sort_unstable();
            self.found.dedup();
            self.found
        })
    }
}

/// About half of what reading a revision's record costs.
const BUDGET_PER_REVISION: i64 = 8;
const RANGE_COST: i64 = 64;
const LEAF_COST: i64 = 4;
/// Includes the later search for the record in the backend.
const CHANGE_COST: i64 = 48;
