//! Reading a range of the index in bounded steps (contract C9).

use super::{Found, Index, KeyRange, SplitKey};
use std::ops::ControlFlow;
use types::Revision;

/// A walk, in key order, over the keys of a range that were alive at one revision.
///
/// Keys that are created during the scan have higher revisions, so missing them is harmless. A compaction beyond its revision makes it omit
/// keys, so the reader checks for one after each step (contract C4).
#[derive(Clone, Debug)]
pub struct Scan {
    range: KeyRange,
    /// The last change that it sees.
    until: Revision,
    /// The last key looked at.
    last: Option<Vec<u8>>,
    is_done: bool,
}

impl Scan {
    /// A walk over `range` at main revision `at`.
    pub fn new(range: KeyRange, at: i64) -> Self {
        Self { is_done: range.is_empty(), range, until: Revision::new(at, i64::MAX), last: None }
    }

    /// Makes it see only the first `changes` changes of its revision.
    pub(crate) fn stop_after(&mut self, changes: i64) {
        self.until.sub = changes - 1;
    }

    /// Whether every key was looked at.
    pub fn is_done(&self) -> bool {
        self.is_done
    }

    /// Whether the steps so far have been at or beyond `key`.
    pub(crate) fn has_passed(&self, key: &[u8]) -> bool {
        self.is_done || self.last.as_deref().is_some_and(|last| key <= last)
    }

    /// Looks at the next `keys_max` keys (at least one), dead ones included, and calls `visit` for each live one. A break ends
    /// the step; the next one goes on after that key. Returns the number of keys looked at.
    ///
    /// `visit` runs under a lock of the index: it must be short and must not call the index.
    pub fn step(
        &mut self,
        index: &Index,
        keys_max: usize,
        mut visit: impl FnMut(SplitKey<'_>, Found) -> ControlFlow<()>,
    ) -> usize {
        let Some(bounds) = self.range.bounds(self.last.as_deref()).filter(|_| !self.is_done) else {
            self.is_done = true;
            return 0;
        };
        let (seen, last) = index.tree.step(bounds, keys_max, |leaf, at| {
            let Some(found) = leaf.history(at).get_until(self.until) else {
                return ControlFlow::Continue(());
            };
            visit(leaf.keys().split(at), found)
        });
        self.is_done = last.is_none();
        self.last = last;
        seen
    }

    /// Counts live keys, of which it looks at some `keys_max` in a step: those of a leaf that has not changed since the
    /// revision count as one. Returns the number looked at, and the count.
    pub fn count(&mut self, index: &Index, keys_max: usize) -> (usize, usize) {
        if self.until.sub < i64::MAX {
            // Leaves count by whole revisions.
            let mut count = 0;
            let seen = self.step(index, keys_max, |_, _| {
                count += 1;
                ControlFlow::Continue(())
            });
            return (seen, count);
        }
        let Some(bounds) = self.range.bounds(self.last.as_deref()).filter(|_| !self.is_done) else {
            self.is_done = true;
            return (0, 0);
        };
        let (seen, count, last) = index.tree.count(bounds, self.until.main, keys_max);
        self.is_done = last.is_none();
        self.last = last;
        (seen, count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::Revision;

    #[test]
    fn a_scan_visits_each_live_key_once_whatever_the_step() {
        let index = Index::new();
        for number in 0..20_u8 {
            index.put(&[number], Revision::new(2 + i64::from(number), 0), 9);
        }
        for keys_max in 1..=21 {
            let mut scan = Scan::new(KeyRange::all(), 11);
            let mut seen = Vec::new();
            let (mut steps, mut looked_at) = (0, 0);
            while !scan.is_done() {
                looked_at += scan.step(&index, keys_max, |key, _| {
                    seen.push(key.to_bytes()[0]);
                    ControlFlow::Continue(())
                });
                steps += 1;
            }
            assert_eq!((seen, looked_at), ((0..10).collect::<Vec<_>>(), 20));
            assert_eq!(steps, 20_usize.div_ceil(keys_max));
        }
    }

    #[test]
    fn a_break_loses_no_key() {
        let index = Index::new();
        for number in 0..5_u8 {
            index.put(&[number], Revision::new(2, i64::from(number)), 9);
        }
        let mut scan = Scan::new(KeyRange::all(), 2);
        let mut seen = Vec::new();
        while !scan.is_done() {
            scan.step(&index, 10, |key, _| {
                seen.push(key.to_bytes()[0]);
                ControlFlow::Break(())
            });
        }
        assert_eq!(seen, [0, 1, 2, 3, 4]);
    }
}
