//! Gets and directory listings.

use crate::v2store::{Action, Code, Error, Event, Node, Request};
use crate::v2v3::layout::{index, is_root, parent};
use crate::v2v3::{Emulation, ops};
use bytes::Bytes;
use std::collections::BTreeMap;

impl Emulation<'_> {
    pub(crate) async fn get(&self, request: &Request) -> Result<Event, Error> {
        let path = &request.path;
        let found = self
            .read(vec![ops::get(&self.layout.directory(path)), ops::get(&self.layout.file(path))])
            .await?;
        let node = match found.kvs.first() {
            _ if is_root(path) => Node { key: path.clone(), dir: true, ..Node::default() },
            Some(kv) => self.layout.node(kv),
            None => return Err(found.error(Code::KeyNotFound, path)),
        };
        let listing = if node.dir { self.list(request, found.revision).await? } else { Vec::new() };
        Ok(Event { listing, etcd_index: index(found.revision), ..Event::new(Action::Get, node) })
    }

    /// Reads level by level at one revision, and returns the nodes depth-first.
    async fn list(&self, request: &Request, revision: i64) -> Result<Vec<(usize, Node)>, Error> {
        let mut children = BTreeMap::<Bytes, Vec<Node>>::new();
        for depth in 1.. {
            let level =
                self.read(vec![ops::get_range(self.layout.level(&request.path, depth), revision)]).await?;
            for node in level.kvs.iter().map(|kv| self.layout.node(kv)) {
                children.entry(parent(&node.key)).or_default().push(node);
            }
            if level.kvs.is_empty() || !request.recursive {
                break;
            }
        }
        let mut top = children.remove(&request.path).unwrap_or_default();
        if request.sorted {
            top.sort_by(|a, b| a.key.cmp(&b.key));
        }
        let mut stack: Vec<_> = top.into_iter().rev().map(|node| (1, node)).collect();
        let mut listing = Vec::new();
        while let Some((depth, node)) = stack.pop() {
            stack.extend(
                children.remove(&node.key).into_iter().flatten().rev().map(|child| (depth + 1, child)),
            );
            listing.push((depth, node));
        }
        Ok(listing)
    }
}
