//! Deletes without a comparison.

use crate::v2store::{Action, Code, Error, Event, Node, Request};
use crate::v2v3::{Emulation, ops};

/// A recursive delete takes one operation per level. It rejects a deeper tree, which it would leave orphans of.
const LEVELS_MAX: usize = 62;

impl Emulation<'_> {
    pub(crate) async fn delete(&self, request: &Request) -> Result<Event, Error> {
        let path = &request.path;
        let (directory, level) = (self.layout.directory(path), |down| self.layout.level(path, down));
        let is_directory = request.dir || request.recursive;
        let (key, if_missing) = if is_directory {
            (directory.clone(), Code::NodeExist)
        } else {
            (self.layout.file(path), Code::KeyNotFound)
        };
        let mut writes = vec![ops::delete(&key)];
        let (compares, if_failed) = if request.recursive {
            writes.extend((1..=LEVELS_MAX).map(level).map(ops::delete_range));
            (vec![ops::exists(&directory), ops::empty(level(LEVELS_MAX + 1))], Code::NodeExist)
        } else if request.dir {
            (vec![ops::empty(level(1))], Code::DirNotEmpty)
        } else {
            (vec![ops::absent(&directory)], Code::NotFile)
        };
        writes.push(self.announce(Action::Delete));
        let outcome = self.txn(compares, writes, Vec::new()).await?;
        if outcome.kvs.is_empty() {
            return Err(outcome.error(if outcome.succeeded { if_missing } else { if_failed }, path));
        }
        let event = self.written(Action::Delete, path, None, &outcome);
        // Go reports only `prevNode` for a directory.
        Ok(if is_directory { Event { node: Node::default(), ..event } } else { event })
    }
}
