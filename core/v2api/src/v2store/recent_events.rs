//! The last 1,000 events, from which a watch with `waitIndex` is served.

use crate::v2store::event::{Action, Event};
use rpds::RedBlackTreeMapSync;
use std::sync::Arc;

pub(crate) const CAPACITY: usize = 1000;

/// Events with consecutive indexes.
#[derive(Clone, Debug, Default)]
pub(crate) struct RecentEvents {
    events: RedBlackTreeMapSync<u64, Arc<Event>>,
    /// Of their values.
    bytes: usize,
}

impl RecentEvents {
    pub fn push(&mut self, event: Arc<Event>) {
        // Go finds events by their offset, and would crash on a snapshot with a gap.
        if self.last_index().checked_add(1) != Some(event.etcd_index) {
            *self = Self::default();
        }
        if self.len() == CAPACITY {
            self.pop_oldest();
        }
        self.bytes += value_bytes(&event);
        self.events.insert_mut(event.etcd_index, event);
    }

    /// Drops the oldest events until the values of the others have at most `bytes_max`. The newest always stays.
    pub fn trim(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max && self.len() > 1 {
            self.pop_oldest();
        }
    }

    fn pop_oldest(&mut self) {
        let Some((&index, event)) = self.events.first() else { return };
        self.bytes -= value_bytes(event);
        self.events.remove_mut(&index);
    }

    pub fn len(&self) -> usize {
        self.events.size()
    }

    pub fn first_index(&self) -> u64 {
        self.events.first().map_or(0, |(index, _)| *index)
    }

    pub fn last_index(&self) -> u64 {
        self.events.last().map_or(0, |(index, _)| *index)
    }

    pub fn since(&self, index: u64) -> impl Iterator<Item = &Arc<Event>> {
        self.events.range(index..).map(|(_, event)| event)
    }

    /// The first event from `index` on for a watch of `path`.
    ///
    /// As in etcd, this matches more than a waiting watcher does: hidden keys, and the deletion of any directory whose path
    /// is a prefix of `path`.
    pub fn find(&self, path: &[u8], recursive: bool, index: u64) -> Option<&Arc<Event>> {
        self.since(index).filter(|event| !event.refresh).find(|event| {
            let is_below = |rest: &[u8]| recursive && (path == b"/" || rest.starts_with(b"/"));
            let is_removal = matches!(event.action, Action::Delete | Action::Expire);
            event.node.key.strip_prefix(path).is_some_and(|rest| rest.is_empty() || is_below(rest))
                || is_removal
                    && event.prev_node.as_ref().is_some_and(|old| old.dir && path.starts_with(&old.key))
        })
    }
}

fn value_bytes(event: &Event) -> usize {
    let nodes = [Some(&event.node), event.prev_node.as_ref()].into_iter().flatten();
    nodes.flat_map(|node| &node.value).map(|value| value.len()).sum()
}
