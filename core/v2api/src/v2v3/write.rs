//! Writes of one key.

use crate::v2store::{Action, Code, Error, Event, Node, Request};
use crate::v2v3::Emulation;
use crate::v2v3::layout::{index, is_root, parent};
use crate::v2v3::ops::{self, Outcome};
use bytes::Bytes;
use proto::mvccpb::KeyValue;

/// A write is retried only when another client creates or deletes one of its parents.
const ATTEMPTS_MAX: usize = 100;

impl Emulation<'_> {
    /// Sets or creates a key along with its missing parents.
    pub(crate) async fn insert(&self, action: Action, request: &Request) -> Result<Event, Error> {
        let (layout, path) = (&self.layout, &request.path);
        let target = if request.method == "POST" { self.in_order_path(path) } else { path.clone() };
        let (file, directory) = (layout.file(&target), layout.directory(&target));
        let key = if request.dir { &directory } else { &file };
        let parents = std::iter::successors(Some(parent(path)), |path| Some(parent(path)))
            .take_while(|path| !is_root(path));
        // The keys that must not exist, in the order in which their errors take precedence.
        let mut obstacles: Vec<_> = parents.clone().map(|path| (layout.file(&path), Code::NotDir)).collect();
        match action {
            Action::Create => {
                drop(obstacles.splice(..0, [&file, &directory].map(|key| (key.clone(), Code::NodeExist))))
            }
            _ if request.dir => obstacles.push((file.clone(), Code::NotDir)),
            _ => obstacles.push((directory.clone(), Code::NotFile)),
        }
        let parents: Vec<_> = parents.map(|path| layout.directory(&path)).collect();
        let reads: Vec<_> = obstacles.iter().map(|(key, _)| key).chain(&parents).map(ops::get).collect();
        let mut seen = self.read(reads.clone()).await?;
        for _ in 0..ATTEMPTS_MAX {
            if let Some((_, code)) = obstacles.iter().find(|(key, _)| seen.find(key).is_some()) {
                return Err(seen.error(*code, path));
            }
            let mut compares: Vec<_> = obstacles.iter().map(|(key, _)| ops::absent(key)).collect();
            let mut writes = vec![ops::put(key, request.val.clone()), self.announce(action)];
            for parent in &parents {
                if seen.find(parent).is_some() {
                    compares.push(ops::exists(parent));
                } else {
                    compares.push(ops::absent(parent));
                    writes.push(ops::put(parent, Bytes::new()));
                }
            }
            seen = self.txn(compares, writes, reads.clone()).await?;
            if seen.succeeded {
                let mut event =
                    self.written(action, path, (!request.dir).then(|| request.val.clone()), &seen);
                event.node.dir = request.dir;
                return Ok(event);
            }
        }
        Err(Error::internal("the parent directories keep changing; retry the request"))
    }

    /// In-order keys are named after the time, as Go prints it.
    fn in_order_path(&self, directory: &[u8]) -> Bytes {
        let (wall, monotonic) = self.kv.clocks();
        let time = crate::v2store::format_time(wall).replace(['T', 'Z'], " ");
        let name =
            format!("/{time}+0000 UTC m=+{}.{:09}", monotonic / 1_000_000_000, monotonic % 1_000_000_000);
        [directory, name.as_bytes()].concat().into()
    }

    /// Updates, swaps or conditionally deletes a key that exists.
    pub(crate) async fn modify(&self, action: Action, request: &Request) -> Result<Event, Error> {
        let path = &request.path;
        let (file, directory) = (self.layout.file(path), self.layout.directory(path));
        let mut compares = vec![ops::exists(&file)];
        if request.prev_index != 0 {
            compares.push(ops::modified_at(&file, request.prev_index.wrapping_add(1).cast_signed()));
        }
        if !request.prev_value.is_empty() {
            compares.push(ops::has_value(&file, request.prev_value.clone()));
        }
        let value = (action != Action::CompareAndDelete).then(|| request.val.clone());
        let write = value.clone().map_or_else(|| ops::delete(&file), |value| ops::put(&file, value));
        let outcome = self
            .txn(compares, vec![write, self.announce(action)], vec![ops::get(&file), ops::get(&directory)])
            .await?;
        match outcome.find(&file) {
            _ if outcome.succeeded => Ok(self.written(action, path, value, &outcome)),
            _ if action == Action::Update || outcome.find(&directory).is_some() => {
                Err(outcome.error(Code::NotFile, path))
            }
            Some(kv) => Err(outcome.error(Code::TestFailed, &mismatch(request, kv))),
            None => Err(outcome.error(Code::KeyNotFound, path)),
        }
    }

    /// The event of a transaction that returned the previous KV, if any.
    pub(crate) fn written(
        &self,
        action: Action,
        path: &Bytes,
        value: Option<Bytes>,
        outcome: &Outcome,
    ) -> Event {
        let prev_node = outcome.kvs.first().map(|kv| self.layout.node(kv));
        let modified_index = index(outcome.revision);
        let created_index = prev_node.as_ref().map_or(modified_index, |node| node.created_index);
        let node = Node { key: path.clone(), value, modified_index, created_index, ..Node::default() };
        Event { prev_node, ..Event::new(action, node) }
    }
}

/// The cause of a failed comparison. As in Go it shows the revision, not the index.
fn mismatch(request: &Request, kv: &KeyValue) -> Vec<u8> {
    let values = [b"[", &request.prev_value[..], b" != ", &kv.value, b"]"].concat();
    let indexes = format!("[{} != {}]", request.prev_index, kv.mod_revision).into_bytes();
    let value_differs = !request.prev_value.is_empty() && request.prev_value != kv.value;
    match (value_differs, ![0, kv.mod_revision].contains(&request.prev_index.cast_signed())) {
        (true, false) => values,
        (false, true) => indexes,
        _ => [values, indexes].join(&b' '),
    }
}
