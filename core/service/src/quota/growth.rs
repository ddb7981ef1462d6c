//! What a write would add to each prefix that has a rule. A transaction counts with its worse branch.

use crate::admit::Write;
use admission::prefix::{Amounts, Growth, PrefixRules};
use bytes::Bytes;
use mvcc::{KeyRange, Scan, View};
use prost::Message;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use proto::mvccpb::KeyValue;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

/// By prefix.
pub(super) type Growths = BTreeMap<Bytes, Growth>;

/// The keys that the deletes of one transaction are credited with at most, so that the check stays short.
const DELETED_KEYS_MAX: usize = 2000;

pub(super) fn of(store: &View, rules: &PrefixRules, write: Write<'_>) -> Growths {
    let mut estimate = Estimate { store, rules, touched: BTreeSet::new(), scan_budget: DELETED_KEYS_MAX };
    let mut growths = Growths::new();
    match write {
        Write::Put(put) => estimate.put(put, &mut growths),
        Write::Txn(txn) => estimate.txn(txn, &mut growths),
        Write::Delete(_) | Write::Grant | Write::Revoke(_) | Write::Administration => {}
    }
    growths
}

struct Estimate<'a> {
    store: &'a View,
    rules: &'a PrefixRules,
    /// The keys that earlier operations may have put or deleted. The record that a key has now is credited only to the first.
    touched: BTreeSet<Bytes>,
    scan_budget: usize,
}

impl Estimate<'_> {
    fn put(&mut self, put: &PutRequest, growths: &mut Growths) {
        let is_first = self.touched.insert(put.key.clone());
        if self.rules.is_exempt(&put.key) {
            return;
        }
        let found = self.store.find(&put.key);
        let old_len = found.map_or(0, |found| found.len_in(self.store.data())) as i64;
        // With the numbers of the old record, so that a longer revision number is no growth.
        let next = self.store.revision() + 1;
        let mut record = KeyValue {
            key: put.key.clone(),
            value: put.value.clone(),
            lease: put.lease,
            create_revision: found.map_or(next, |found| found.created.main),
            mod_revision: found.map_or(next, |found| found.modified.main),
            version: found.map_or(1, |found| found.version),
        };
        let keeps = put.ignore_value || put.ignore_lease;
        if let Some(old) = found.filter(|_| keeps).and_then(|found| self.store.pair(&found).ok()) {
            if put.ignore_value {
                record.value = old.value;
            }
            if put.ignore_lease {
                record.lease = old.lease;
            }
        }
        let replaces = is_first && found.is_some();
        let change = record.encoded_len() as i64 - if replaces { old_len } else { 0 };
        // What it frees is kept apart, because a write in flight may free the same bytes.
        let added = Amounts::new(change.max(0), i64::from(!replaces), old_len);
        let removed = Amounts::new((-change).max(0), 0, 0);
        self.add(&put.key, Growth { added, removed, has_put: true }, growths);
    }

    fn delete(&mut self, delete: &DeleteRangeRequest, growths: &mut Growths) {
        if self.scan_budget == 0 {
            return;
        }
        let mut scan = Scan::new(KeyRange::new(&delete.key, &delete.range_end), self.store.revision());
        let mut found = Vec::new();
        self.scan_budget -= scan.step(self.store.index(), self.scan_budget, |key, state| {
            found.push((key.to_bytes(), state));
            ControlFlow::Continue(())
        });
        for (key, state) in found {
            if self.touched.insert(key.clone()) {
                let removed = Amounts::new(state.len_in(self.store.data()) as i64, 1, 0);
                self.add(&key, Growth { removed, ..Growth::default() }, growths);
            }
        }
    }

    /// The recursion is bounded, because validation has limited the transaction's depth.
    fn txn(&mut self, txn: &TxnRequest, growths: &mut Growths) {
        let before = self.touched.clone();
        let success = self.branch(&txn.success);
        let mut after_success = std::mem::replace(&mut self.touched, before);
        let failure = self.branch(&txn.failure);
        self.touched.append(&mut after_success);
        for prefix in success.keys().chain(failure.keys().filter(|it| !success.contains_key(*it))) {
            let [one, other] = [&success, &failure].map(|it| it.get(prefix).copied().unwrap_or_default());
            let added = Amounts::from_fn(|it| one.added[it].max(other.added[it]));
            let net = |it| (one.added[it] - one.removed[it]).max(other.added[it] - other.removed[it]);
            let removed = Amounts::from_fn(|it| added[it] - net(it));
            add_to(growths, prefix.clone(), Growth { added, removed, has_put: one.has_put || other.has_put });
        }
    }

    fn branch(&mut self, operations: &[RequestOp]) -> Growths {
        let mut growths = Growths::new();
        for request in operations.iter().flat_map(|operation| &operation.request) {
            match request {
                Request::RequestPut(put) => self.put(put, &mut growths),
                Request::RequestDeleteRange(delete) => self.delete(delete, &mut growths),
                Request::RequestTxn(txn) => self.txn(txn, &mut growths),
                Request::RequestRange(_) => {}
            }
        }
        growths
    }

    fn add(&self, key: &Bytes, growth: Growth, growths: &mut Growths) {
        let mut prefixes = Vec::new();
        self.rules.find(key, &mut prefixes);
        for (len, _) in prefixes {
            add_to(growths, key.slice(..len), growth);
        }
    }
}

fn add_to(growths: &mut Growths, prefix: Bytes, growth: Growth) {
    let sum = growths.entry(prefix).or_default();
    sum.added += growth.added;
    sum.removed += growth.removed;
    sum.has_put |= growth.has_put;
}
