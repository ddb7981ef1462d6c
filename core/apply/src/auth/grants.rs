//! The keys that a user's roles permit it to read, or to write.

use crate::auth::interval_tree::{IntervalTree, Ties};
use crate::auth::ranges::{Ranges, is_well_formed};
use bytes::Bytes;
use proto::authpb::Role;
use proto::authpb::permission::Type;
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

/// The lookup structures are built on first use, so that changing a role that thousands of users have stays cheap.
pub(crate) struct Grants {
    kind: Type,
    roles: Arc<[Arc<Role>]>,
    /// `None` if a permission is not well-formed; old etcd releases stored such.
    union: OnceLock<Option<Ranges>>,
    /// One for each value of [`Ties`].
    trees: [OnceLock<IntervalTree>; 2],
}

/// Without the lookup structures: the simulator compares members by this text.
impl std::fmt::Debug for Grants {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Grants").field("kind", &self.kind).field("roles", &self.roles).finish_non_exhaustive()
    }
}

impl PartialEq for Grants {
    fn eq(&self, other: &Self) -> bool {
        (self.kind, &self.roles) == (other.kind, &other.roles)
    }
}

impl Grants {
    pub fn new(kind: Type, roles: Arc<[Arc<Role>]>) -> Self {
        Self { kind, roles, union: OnceLock::new(), trees: Default::default() }
    }

    /// Whether the range of a request is permitted.
    pub fn cover(&self, key: &[u8], range_end: &[u8], ties: Ties) -> bool {
        if let Some(union) = self.union().filter(|_| is_well_formed(key, range_end)) {
            return union.cover(key, range_end);
        }
        self.trees[ties as usize]
            .get_or_init(|| IntervalTree::new(self.ranges(), ties))
            .covers(key, range_end)
    }

    /// Whether each of `keys` is permitted.
    pub fn cover_keys(&self, keys: &BTreeSet<Bytes>, ties: Ties) -> bool {
        match self.union() {
            Some(union) => union.cover_keys(keys),
            None => keys.iter().all(|key| self.cover(key, &[], ties)),
        }
    }

    /// All permitted keys; `None` if a permission is not well-formed.
    pub fn union(&self) -> Option<&Ranges> {
        let are_well_formed = || self.ranges().all(|(key, range_end)| is_well_formed(key, range_end));
        self.union.get_or_init(|| are_well_formed().then(|| Ranges::union(self.ranges()))).as_ref()
    }

    fn ranges(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let permissions = self.roles.iter().flat_map(|role| &role.key_permission);
        permissions
            .filter(|permission| [self.kind as i32, Type::Readwrite as i32].contains(&permission.perm_type))
            .map(|permission| (permission.key.as_ref(), permission.range_end.as_ref()))
    }
}
