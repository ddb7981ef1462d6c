//! The keys, as a flat persistent map in which the children of a directory are adjacent.

use crate::v2store::event::Node;
use crate::v2store::path::{last_slash, name};
use crate::v2store::timestamp::SECOND;
use bytes::Bytes;
use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};
use std::ops::Bound;

/// A stored key or directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub path: Bytes,
    /// `None` for a directory.
    pub value: Option<Bytes>,
    pub expiration: Option<i64>,
    pub created: u64,
    pub modified: u64,
}

impl Entry {
    pub fn directory(path: Bytes, index: u64) -> Self {
        Self { path, value: None, expiration: None, created: index, modified: index }
    }

    pub fn is_dir(&self) -> bool {
        self.value.is_none()
    }

    pub fn is_hidden(&self) -> bool {
        name(&self.path).starts_with(b"_")
    }

    pub fn to_node(&self, now: i64) -> Node {
        let left = self.expiration.map_or(0, |time| time.saturating_sub(now));
        Node {
            key: self.path.clone(),
            value: self.value.clone(),
            dir: self.is_dir(),
            expiration: self.expiration,
            ttl: left / SECOND + i64::from(left % SECOND > 0),
            modified_index: self.modified,
            created_index: self.created,
        }
    }

    fn deadline(&self) -> Option<Deadline> {
        Some((self.expiration?, self.modified, self.path.clone()))
    }
}

/// The length of the parent's path, then the path.
type Key = (usize, Bytes);
/// Keys that expire in the same nanosecond do so in the order of their writes.
type Deadline = (i64, u64, Bytes);

fn key(path: &Bytes) -> Key {
    (last_slash(path), path.clone())
}

/// All entries. Paths are clean, and the caller inserts a directory before its children.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tree {
    entries: RedBlackTreeMapSync<Key, Entry>,
    deadlines: RedBlackTreeSetSync<Deadline>,
}

impl Tree {
    pub fn get(&self, path: &Bytes) -> Option<&Entry> {
        self.entries.get(&key(path))
    }

    pub fn insert(&mut self, entry: Entry) {
        self.remove_deadline(&entry.path);
        if let Some(deadline) = entry.deadline() {
            self.deadlines.insert_mut(deadline);
        }
        self.entries.insert_mut(key(&entry.path), entry);
    }

    /// Removes an entry and its descendants, and returns their paths.
    pub fn remove(&mut self, path: &Bytes) -> Vec<Bytes> {
        let mut paths = vec![path.clone()];
        paths.extend(self.descendants(path, |_| true).map(|(_, entry)| entry.path.clone()));
        for path in &paths {
            self.remove_deadline(path);
            self.entries.remove_mut(&key(path));
        }
        paths
    }

    fn remove_deadline(&mut self, path: &Bytes) {
        if let Some(deadline) = self.get(path).and_then(Entry::deadline) {
            self.deadlines.remove_mut(&deadline);
        }
    }

    pub fn first_to_expire(&self) -> Option<&Entry> {
        self.get(&self.deadlines.first()?.2)
    }

    /// The children of a directory, sorted.
    pub fn children(&self, path: &[u8]) -> impl DoubleEndedIterator<Item = &Entry> + use<'_> {
        let path = path.strip_suffix(b"/").unwrap_or(path);
        let bound = |last: u8| Bound::Excluded((path.len(), Bytes::from([path, &[last]].concat())));
        self.entries.range((bound(b'/'), bound(b'/' + 1))).map(|(_, entry)| entry)
    }

    /// The descendants and their depths, depth-first, without the subtrees that `keep` rejects.
    pub fn descendants(
        &self,
        path: &[u8],
        keep: fn(&Entry) -> bool,
    ) -> impl Iterator<Item = (usize, &Entry)> + use<'_> {
        let level = move |path: &[u8], depth| {
            self.children(path).rev().filter(move |entry| keep(entry)).map(move |entry| (depth, entry))
        };
        let mut pending: Vec<_> = level(path, 1).collect();
        std::iter::from_fn(move || {
            let (depth, entry) = pending.pop()?;
            if entry.is_dir() {
                pending.extend(level(&entry.path, depth + 1));
            }
            Some((depth, entry))
        })
    }
}
