//! The v3 keys of v2 paths.
//!
//! The path `/1/a/b` is at `PREFIX/003/k//1/a/b`, where 003 is its depth, so that each level of a directory is one range.
//! A directory's key ends with a slash. Each write also puts its action at `PREFIX/act`, for watchers.

use crate::v2store::Node;
use bytes::Bytes;
use proto::mvccpb::KeyValue;
use std::ops::Range;

/// The layout under a prefix. Paths must be clean.
#[derive(Clone)]
pub(crate) struct Layout(pub Bytes);

impl Layout {
    fn key(&self, path: &[u8], levels_down: usize, suffix: &[u8]) -> Bytes {
        let depth = path.iter().filter(|byte| **byte == b'/').count() + levels_down;
        [&self.0, format!("/{depth:03}/k/").as_bytes(), path, suffix].concat().into()
    }

    pub fn file(&self, path: &[u8]) -> Bytes {
        self.key(path, 0, b"")
    }

    pub fn directory(&self, path: &[u8]) -> Bytes {
        self.key(path, 0, b"/")
    }

    /// The descendants that are exactly `levels_down` below `path`. `0` is the byte after `/`.
    pub fn level(&self, path: &[u8], levels_down: usize) -> Range<Bytes> {
        self.key(path, levels_down, b"/")..self.key(path, levels_down, b"0")
    }

    pub fn action(&self) -> Bytes {
        [&self.0[..], b"/act"].concat().into()
    }

    pub fn all(&self) -> Range<Bytes> {
        [&self.0[..], b"/"].concat().into()..[&self.0[..], b"0"].concat().into()
    }

    /// A KV as a v2 node. A v3 client may have written any key.
    pub fn node(&self, kv: &KeyValue) -> Node {
        let rest = kv.key.get(self.0.len()..).unwrap_or_default();
        let dir = rest.ends_with(b"/");
        Node {
            key: crate::v2store::clean_path(rest.splitn(4, |byte| *byte == b'/').nth(3).unwrap_or_default()),
            value: (!dir).then(|| kv.value.clone()),
            dir,
            created_index: index(kv.create_revision),
            modified_index: index(kv.mod_revision),
            ..Node::default()
        }
    }
}

/// The v2 index of a revision: an empty v3 store is at revision 1.
pub(crate) fn index(revision: i64) -> u64 {
    u64::try_from(revision).unwrap_or(0).saturating_sub(1)
}

/// Whether `path` is a directory that exists without a key.
pub(crate) fn is_root(path: &[u8]) -> bool {
    matches!(path, b"" | b"/" | b"/0" | b"/1")
}

pub(crate) fn parent(path: &Bytes) -> Bytes {
    path.slice(..path.iter().rposition(|byte| *byte == b'/').unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_key_decodes() {
        let layout = Layout("p/q".into());
        let path = |key| layout.node(&KeyValue { key, ..KeyValue::default() }).key;
        let deep = "/a".repeat(1000);
        assert_eq!(path(layout.directory(deep.as_bytes())), deep);
        assert_eq!(["", "p/q/x", "p/q/002/k//1/a"].map(|key| path(key.into())), ["/", "/", "/1/a"]);
    }
}
