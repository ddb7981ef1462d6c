//! The store as the JSON in etcd 3.5's Raft snapshots.

use crate::v2store::event::{Action, Event, Node};
use crate::v2store::json::{Document, Kind, Object, Value};
use crate::v2store::path::{clean_path, name};
use crate::v2store::recent_events::{CAPACITY, RecentEvents};
use crate::v2store::stats::Stats;
use crate::v2store::store::Store;
use crate::v2store::timestamp::{format_time, parse_time};
use crate::v2store::tree::{Entry, Tree};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Go's zero time, the expiration of a permanent key.
const PERMANENT: &str = "0001-01-01T00:00:00Z";

/// A snapshot that is not a v2 store.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the v2 store in the snapshot is corrupt: {0}")]
pub struct SnapshotError(String);

impl Store {
    /// Encodes the keys, the history and the counters.
    pub fn to_json(&self) -> Vec<u8> {
        let mut out = Object::lossless();
        write_tree(&mut out, &self.tree);
        write_history(&mut out, &self.history);
        out.raw("CurrentIndex", self.index).raw("Stats", self.stats_json(0)).raw("CurrentVersion", 2);
        out.finish().into_bytes()
    }

    /// Decodes a snapshot, in which the history and the counters are optional.
    ///
    /// # Errors
    /// If the JSON or one of its fields is malformed.
    pub fn from_json(json: &[u8]) -> Result<Self, SnapshotError> {
        let document = Document::parse(json).map_err(SnapshotError)?;
        let top = document.root();
        let mut store = Self::new();
        read_tree(&mut store.tree, field(top, "Root", object)?.ok_or_else(|| invalid("Root"))?)?;
        // The signed range leaves room to count on.
        store.index =
            field(top, "CurrentIndex", |value| value.number::<i64>()?.try_into().ok())?.unwrap_or(0);
        store.stats = Arc::new(top.field("Stats").map(Stats::from_json).unwrap_or_default());
        if let Some(queue) = ["WatcherHub", "EventHistory", "Queue"].into_iter().try_fold(top, Value::field) {
            store.history = read_history(queue)?;
        }
        Ok(store)
    }
}

fn write_tree(out: &mut Object, tree: &Tree) {
    let root = Entry::directory(Bytes::from_static(b"/"), 0);
    let mut open = 0;
    for (depth, entry) in [(0, &root)].into_iter().chain(tree.descendants(b"/", |_| true)) {
        out.push("}}".repeat(open - depth))
            .raw(if depth == 0 { b"Root" } else { name(&entry.path) }, "{")
            .string("Path", &entry.path)
            .raw("CreatedIndex", entry.created)
            .raw("ModifiedIndex", entry.modified)
            .string("ExpireTime", entry.expiration.map(format_time).as_deref().unwrap_or(PERMANENT))
            .string("Value", entry.value.as_deref().unwrap_or_default())
            .raw("Children", if entry.is_dir() { "{" } else { "null}" });
        open = depth + usize::from(entry.is_dir());
    }
    out.push("}}".repeat(open));
}

/// Writes the ring buffer with each event in the slot that Go gives it.
fn write_history(out: &mut Object, history: &RecentEvents) {
    let front = (history.first_index().saturating_sub(1) % CAPACITY as u64) as usize;
    let mut slots: Vec<_> = history.since(0).map(Some).collect();
    slots.resize(CAPACITY, None);
    slots.rotate_right(front);
    out.raw("WatcherHub", "{").raw("EventHistory", "{").raw("Queue", "{").raw("Events", "[");
    for slot in slots {
        let Some(event) = slot else {
            out.element("null");
            continue;
        };
        event.write(out.element("{"), b"");
        if event.refresh {
            out.raw("refresh", true);
        }
        out.push("}");
    }
    out.push("]").raw("Size", history.len()).raw("Front", front);
    out.raw("Back", (front + history.len()) % CAPACITY).raw("Capacity", CAPACITY).push("}");
    out.raw("StartIndex", history.first_index()).raw("LastIndex", history.last_index()).push("}}");
}

fn invalid(name: &str) -> SnapshotError {
    SnapshotError(format!("invalid field {name}"))
}

fn field<'a, T>(
    parent: Value<'a>,
    name: &str,
    read: impl Fn(Value<'a>) -> Option<T>,
) -> Result<Option<T>, SnapshotError> {
    parent.field(name).map(|value| read(value).ok_or_else(|| invalid(name))).transpose()
}

fn object(value: Value<'_>) -> Option<Value<'_>> {
    (value.kind() == Kind::Object).then_some(value)
}

fn time(value: Value<'_>) -> Option<Option<i64>> {
    let text = value.text()?;
    if text == PERMANENT { Some(None) } else { parse_time(&text).map(Some) }
}

fn read_tree(tree: &mut Tree, root: Value<'_>) -> Result<(), SnapshotError> {
    let mut pending =
        Vec::from_iter(field(root, "Children", object)?.map(|children| (Bytes::new(), children)));
    while let Some((parent, children)) = pending.pop() {
        // Go writes equal names for keys that differ only in non-UTF-8 bytes, and reads the last of them.
        let mut unique = BTreeMap::new();
        unique.extend(children.fields());
        for (child, node) in unique {
            let path = clean_path(&field(node, "Path", Value::bytes)?.unwrap_or_default());
            if child.is_empty() || name(&path) != child || path != [&parent[..], b"/", &child].concat() {
                return Err(invalid("Path"));
            }
            let children = field(node, "Children", object)?;
            let value = field(node, "Value", Value::bytes)?.unwrap_or_default();
            tree.insert(Entry {
                path: path.clone(),
                value: children.is_none().then(|| value.into()),
                expiration: field(node, "ExpireTime", time)?.flatten(),
                created: field(node, "CreatedIndex", Value::number)?.unwrap_or(0),
                modified: field(node, "ModifiedIndex", Value::number)?.unwrap_or(0),
            });
            pending.extend(children.map(|children| (path, children)));
        }
    }
    Ok(())
}

fn read_history(queue: Value<'_>) -> Result<RecentEvents, SnapshotError> {
    let mut slots: Vec<_> = queue.field("Events").into_iter().flat_map(Value::elements).collect();
    let front = field(queue, "Front", |value| value.number().filter(|front| *front <= slots.len()))?;
    slots.rotate_left(front.unwrap_or(0));
    slots.truncate(field(queue, "Size", Value::number)?.unwrap_or(0));
    let mut history = RecentEvents::default();
    for slot in slots {
        let action = field(slot, "action", |value| Action::from_name(&value.bytes()?))?;
        let (action, node) = action.zip(slot.field("node")).ok_or_else(|| invalid("Events"))?;
        history.push(Arc::new(Event {
            prev_node: slot.field("prevNode").map(read_node).transpose()?,
            refresh: slot.field("refresh").is_some_and(Value::is_true),
            ..Event::new(action, read_node(node)?)
        }));
    }
    Ok(history)
}

fn read_node(node: Value<'_>) -> Result<Node, SnapshotError> {
    Ok(Node {
        key: field(node, "key", Value::bytes)?
            .filter(|key| !key.is_empty())
            .ok_or_else(|| invalid("key"))?
            .into(),
        value: field(node, "value", Value::bytes)?.map(Bytes::from),
        dir: node.field("dir").is_some_and(Value::is_true),
        expiration: field(node, "expiration", time)?.flatten(),
        ttl: field(node, "ttl", Value::number)?.unwrap_or(0),
        modified_index: field(node, "modifiedIndex", Value::number)?.unwrap_or(0),
        created_index: field(node, "createdIndex", Value::number)?.unwrap_or(0),
    })
}
