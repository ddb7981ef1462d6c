//! Events: what responses, watchers and the history report.

use crate::v2store::json::Object;
use crate::v2store::timestamp::format_time;
use bytes::Bytes;
use std::sync::Arc;

/// What happened to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// A read.
    Get,
    /// A write of a key that must not exist.
    Create,
    /// An unconditional write.
    Set,
    /// A write of a key that must exist.
    Update,
    /// An unconditional delete.
    Delete,
    /// A write with `prevValue` or `prevIndex`.
    CompareAndSwap,
    /// A delete with `prevValue` or `prevIndex`.
    CompareAndDelete,
    /// The end of a TTL.
    Expire,
}

const NAMES: [(Action, &str); 8] = [
    (Action::Get, "get"),
    (Action::Create, "create"),
    (Action::Set, "set"),
    (Action::Update, "update"),
    (Action::Delete, "delete"),
    (Action::CompareAndSwap, "compareAndSwap"),
    (Action::CompareAndDelete, "compareAndDelete"),
    (Action::Expire, "expire"),
];

impl Action {
    /// Its name in JSON.
    pub fn name(self) -> &'static str {
        NAMES[self as usize].1
    }

    /// The action with this name in JSON.
    pub fn from_name(name: &[u8]) -> Option<Self> {
        NAMES.iter().find(|(_, known)| known.as_bytes() == name).map(|(action, _)| *action)
    }
}

/// A key as clients see it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Node {
    /// The full path.
    pub key: Bytes,
    /// The value; `None` for a directory or a deleted key.
    pub value: Option<Bytes>,
    /// Whether it is a directory.
    pub dir: bool,
    /// When it expires.
    pub expiration: Option<i64>,
    /// Seconds from the event to the expiration, rounded up.
    pub ttl: i64,
    /// The index of its last change.
    pub modified_index: u64,
    /// The index of its creation.
    pub created_index: u64,
}

impl Node {
    /// Writes the fields that precede `nodes`.
    fn open(&self, out: &mut Object, prefix: &[u8]) {
        let key = self.key.strip_prefix(prefix).unwrap_or(&self.key);
        if !key.is_empty() {
            out.string("key", key);
        }
        if let Some(value) = &self.value {
            out.string("value", value);
        }
        if self.dir {
            out.raw("dir", true);
        }
        if let Some(time) = self.expiration {
            out.string("expiration", format_time(time));
        }
        if self.ttl != 0 {
            out.raw("ttl", self.ttl);
        }
    }

    fn close(&self, out: &mut Object) {
        for (name, index) in [("modifiedIndex", self.modified_index), ("createdIndex", self.created_index)] {
            if index != 0 {
                out.raw(name, index);
            }
        }
        out.push("}");
    }
}

/// The result of a request, or an expiry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// What happened.
    pub action: Action,
    /// The key afterwards. JSON omits the default node.
    pub node: Node,
    /// The key before.
    pub prev_node: Option<Node>,
    /// The descendants that a read lists, depth-first, each with its depth: 1 for a child.
    pub listing: Vec<(usize, Node)>,
    /// The store's index afterwards.
    pub etcd_index: u64,
    /// Whether only the TTL changed. Watchers skip such events.
    pub refresh: bool,
}

impl Event {
    /// An event at the node's modified index.
    pub fn new(action: Action, node: Node) -> Self {
        Self {
            action,
            etcd_index: node.modified_index,
            node,
            prev_node: None,
            listing: Vec::new(),
            refresh: false,
        }
    }

    /// Whether the key is new.
    pub(crate) fn is_created(&self) -> bool {
        self.action == Action::Create || self.action == Action::Set && self.prev_node.is_none()
    }

    /// The body of a response, without its newline, with `prefix` removed from the keys.
    pub fn to_json(&self, prefix: &[u8]) -> String {
        let mut out = Object::new();
        self.write(&mut out, prefix);
        out.finish()
    }

    pub(crate) fn write(&self, out: &mut Object, prefix: &[u8]) {
        out.string("action", self.action.name());
        if self.node != Node::default() {
            self.write_node(out, prefix);
        }
        if let Some(node) = &self.prev_node {
            node.open(out.raw("prevNode", "{"), prefix);
            node.close(out);
        }
    }

    fn write_node(&self, out: &mut Object, prefix: &[u8]) {
        self.node.open(out.raw("node", "{"), prefix);
        let (mut parents, mut last) = (Vec::<&Node>::new(), &self.node);
        for (depth, node) in &self.listing {
            if *depth > parents.len() {
                out.raw("nodes", "[");
                parents.push(last);
            } else {
                last.close(out);
                parents.drain(*depth..).rev().for_each(|parent| parent.close(out.push("]")));
            }
            node.open(out.element("{"), prefix);
            last = node;
        }
        last.close(out);
        parents.iter().rev().for_each(|parent| parent.close(out.push("]")));
    }
}

/// A change to the store, for [`crate::v2store::Watchers::publish`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub(crate) event: Arc<Event>,
    /// The deleted key and its descendants.
    pub(crate) removed: Vec<Bytes>,
}
