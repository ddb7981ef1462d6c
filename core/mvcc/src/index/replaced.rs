//! A walk over the records that later changes have replaced, in bounded steps.

use super::Index;
use std::ops::{Bound, ControlFlow};
use std::rc::Rc;
use types::Revision;

/// A record that has become history.
pub(crate) struct Replaced {
    pub key: Rc<[u8]>,
    /// Where the record is.
    pub record: Revision,
    /// The main revision that has overwritten or deleted it.
    pub by: i64,
    pub is_deleted: bool,
}

/// Visits keys in order, and the changes of each in order. A single key may take many steps.
#[derive(Debug, Default)]
pub(crate) struct ReplacedScan {
    /// The key at which the last step ended, and the first main revision of that key that it has not seen.
    next: (Vec<u8>, i64),
    is_done: bool,
}

impl ReplacedScan {
    pub fn is_done(&self) -> bool {
        self.is_done
    }

    /// Looks at about `work_max` keys and changes. Returns what the changes in `after + 1..=until` have replaced, for the keys that are `wanted`.
    pub fn step(
        &mut self,
        index: &Index,
        (after, until): (i64, i64),
        work_max: usize,
        wanted: impl Fn(&[u8]) -> bool,
    ) -> Vec<Replaced> {
        let (start, start_from) = std::mem::take(&mut self.next);
        let (mut found, mut key, mut work, mut stopped_at) = (Vec::new(), Vec::new(), 0, None);
        index.tree.step((Bound::Included(&start), Bound::Unbounded), usize::MAX, |leaf, at| {
            leaf.keys().copy_to(at, &mut key);
            if work >= work_max {
                stopped_at = Some(0);
                return ControlFlow::Break(());
            }
            work += 1 + key.len() / KEY_BYTES_PER_WORK;
            if !wanted(&key) {
                return ControlFlow::Continue(());
            }
            let (history, mut shared, mut last_main) = (leaf.history(at), None::<Rc<[u8]>>, None);
            let from = if key == start { start_from } else { 0 };
            let _ = history.changes_from(from.max(after + 1), |change| {
                // A step ends only between two main revisions, and after at least one.
                let is_spent = work >= work_max && last_main.is_some_and(|main| main != change.main);
                if change.main > until || is_spent {
                    stopped_at = (change.main <= until).then_some(change.main);
                    return ControlFlow::Break(());
                }
                work += 1;
                last_main = Some(change.main);
                if let Some(before) = history.get_until(Revision { sub: change.sub - 1, ..change }) {
                    let key = shared.get_or_insert_with(|| Rc::from(&key[..])).clone();
                    let is_deleted = history.get_until(change).is_none();
                    found.push(Replaced { key, record: before.modified, by: change.main, is_deleted });
                }
                ControlFlow::Continue(())
            });
            if stopped_at.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        match stopped_at {
            Some(from) => self.next = (key, from),
            None => self.is_done = true,
        }
        found
    }
}

const KEY_BYTES_PER_WORK: usize = 256;
