//! Quotas by key prefix: the rules, and what is stored under each prefix that they name (contract C35).
//!
//! Usage is derived from the store and never stored. Only the request path reads it, before a proposal, so apply and Go members
//! do not depend on it.

mod history;
mod ledger;
mod patterns;
mod rules;

pub use ledger::{Change, Claim, Excess, Growth, Ledger, PrefixUsage, Shortage};
pub use rules::{KUBERNETES_COMPACTION_KEY, PrefixRule, PrefixRules};

use std::ops::{AddAssign, Index, IndexMut, SubAssign};

/// What a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    /// The size of the records of the live keys.
    Bytes,
    /// The live keys.
    Keys,
    /// The size of the overwritten records, deleted records and tombstones that a compaction would free.
    History,
}

impl Resource {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Bytes, Self::Keys, Self::History];

    /// Its name in the rules file and in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Bytes => "bytes",
            Self::Keys => "keys",
            Self::History => "history",
        }
    }
}

/// One value for each [`Resource`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amounts<T = i64>([T; 3]);

impl<T> Amounts<T> {
    /// In the order of [`Resource::ALL`].
    pub const fn new(bytes: T, keys: T, history: T) -> Self {
        Self([bytes, keys, history])
    }

    /// The values that `of` gives.
    pub fn from_fn(of: impl FnMut(Resource) -> T) -> Self {
        Self(Resource::ALL.map(of))
    }
}

impl<T> Index<Resource> for Amounts<T> {
    type Output = T;

    fn index(&self, resource: Resource) -> &T {
        &self.0[resource as usize]
    }
}

impl<T> IndexMut<Resource> for Amounts<T> {
    fn index_mut(&mut self, resource: Resource) -> &mut T {
        &mut self.0[resource as usize]
    }
}

impl AddAssign for Amounts {
    fn add_assign(&mut self, other: Self) {
        *self = Self::from_fn(|it| self[it] + other[it]);
    }
}

impl SubAssign for Amounts {
    fn sub_assign(&mut self, other: Self) {
        *self = Self::from_fn(|it| self[it] - other[it]);
    }
}

/// The limit that is none. It overrides a less specific rule.
pub const UNLIMITED: i64 = i64::MAX;
