//! The usage of the prefixes that have quotas. No entry's effect depends on it (contract C35).

use super::Applier;
use admission::prefix::PrefixRules;
use std::sync::Arc;

impl Applier {
    /// See [`mvcc::Store::set_rules`].
    ///
    /// # Panics
    /// If an entry is partly applied: the ledger would count its first changes twice or never.
    pub fn set_prefix_rules(&mut self, rules: Arc<PrefixRules>) {
        assert!(!self.is_amid_entry(), "a ledger begins between two revisions");
        self.store.set_rules(rules);
    }

    /// See [`mvcc::Store::step_usage`].
    pub fn step_usage(&mut self, keys_max: usize) -> bool {
        self.store.step_usage(&self.data, keys_max)
    }
}
