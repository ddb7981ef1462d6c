//! The transactions for a batch of keys, and how large a batch may be. No I/O.

use super::plan::{Goal, Write};
use proto::etcdserverpb::{self as pb, compare, request_op::Request, response_op::Response};
use proto::mvccpb::KeyValue;

/// No RPC tells the cluster's `--max-txn-ops` and `--max-request-bytes`, so they are learned from its rejections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Limits {
    keys: usize,
    bytes: usize,
}

impl Limits {
    /// Within etcd's defaults.
    pub const INITIAL: Self = Self { keys: 128, bytes: 1 << 20 };

    /// How many of `keys`, from the first, make a batch; at least one if there is one.
    pub fn fitting<'a>(self, keys: impl Iterator<Item = &'a Goal>) -> usize {
        let mut bytes = 0;
        let fits = |(position, key): &(usize, &Goal)| {
            bytes += size_bytes(key);
            *position == 0 || bytes <= self.bytes
        };
        keys.take(self.keys).enumerate().take_while(fits).count()
    }

    /// Whether no more keys fit into a batch that has so many `keys` with so many [`size_bytes`].
    pub fn is_full(self, keys: usize, bytes: usize) -> bool {
        keys >= self.keys || bytes >= self.bytes
    }

    pub fn halve_keys(&mut self, rejected: usize) {
        self.keys = (rejected / 2).max(1);
    }

    pub fn halve_bytes<'a>(&mut self, rejected: impl Iterator<Item = &'a Goal>) {
        self.bytes = rejected.map(size_bytes).sum::<usize>() / 2;
    }
}

/// About what a key adds to a [`write`]: its compare, its put and their framing.
pub(super) fn size_bytes(goal: &Goal) -> usize {
    let value_len = if let Goal::Put(kv) = goal { kv.value.len() } else { 0 };
    2 * goal.key().len() + value_len + 48
}

pub(super) fn read<'a>(keys: impl Iterator<Item = &'a Goal>) -> pb::TxnRequest {
    let range = |goal: &Goal| pb::RangeRequest { key: goal.key().clone(), ..Default::default() };
    let success =
        keys.map(|key| pb::RequestOp { request: Some(Request::RequestRange(range(key))) }).collect();
    pb::TxnRequest { success, ..Default::default() }
}

/// What the response to a [`read`] of `count` keys says about each; `None` if it is not such a response.
pub(super) fn found(response: pb::TxnResponse, count: usize) -> Option<Vec<Option<KeyValue>>> {
    let found = response.responses.into_iter().map(|op| match op.response {
        Some(Response::ResponseRange(range)) => Some(range.kvs.into_iter().next()),
        _ => None,
    });
    found.collect::<Option<Vec<_>>>().filter(|found| found.len() == count)
}

/// Writes all of the keys, or none if one has changed since it was read.
pub(super) fn write<'a>(writes: impl Iterator<Item = (&'a Goal, Write)>) -> pb::TxnRequest {
    let mut txn = pb::TxnRequest::default();
    for (goal, Write { mod_revision, lease, .. }) in writes {
        let key = goal.key().clone();
        txn.compare.push(pb::Compare {
            key: key.clone(),
            result: compare::CompareResult::Equal.into(),
            target: compare::CompareTarget::Mod.into(),
            target_union: Some(compare::TargetUnion::ModRevision(mod_revision)),
            ..Default::default()
        });
        let request = match goal {
            Goal::Put(kv) => Request::RequestPut(pb::PutRequest {
                key,
                value: kv.value.clone(),
                lease,
                ..Default::default()
            }),
            Goal::Delete(_) => {
                Request::RequestDeleteRange(pb::DeleteRangeRequest { key, ..Default::default() })
            }
        };
        txn.success.push(pb::RequestOp { request: Some(request) });
    }
    txn
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejected_batch_shrinks_down_to_one_key() {
        let sized = |bytes| Goal::Put(KeyValue { value: vec![0; bytes].into(), ..KeyValue::default() });
        let (small, mut limits) = (vec![sized(52); 200], Limits::INITIAL);
        assert_eq!(limits.fitting(small.iter()), 128);
        limits.halve_keys(128);
        assert_eq!(limits.fitting(small.iter()), 64);
        for expected in [32, 16, 8, 4, 2, 1, 1] {
            limits.halve_bytes(small.iter().take(limits.fitting(small.iter())));
            assert_eq!(limits.fitting(small.iter()), expected);
        }
        assert_eq!(Limits::INITIAL.fitting([sized(2 << 20), sized(1)].iter()), 1);
        assert_eq!(Limits::INITIAL.fitting([].iter()), 0);
    }
}
