//! Shorthand for v3 transactions.

use crate::v2store::{Action, Code, Error};
use crate::v2v3::Emulation;
use crate::v2v3::layout::index;
use bytes::Bytes;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
pub(crate) use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};
use proto::mvccpb::KeyValue;
use std::ops::Range;

pub(crate) struct Outcome {
    pub succeeded: bool,
    pub revision: i64,
    /// What the operations read, replaced or deleted, in their order.
    pub kvs: Vec<KeyValue>,
}

impl Outcome {
    pub fn find(&self, key: &Bytes) -> Option<&KeyValue> {
        self.kvs.iter().find(|kv| kv.key == key)
    }

    pub fn error(&self, code: Code, cause: &[u8]) -> Error {
        Error::new(code, cause, index(self.revision))
    }
}

impl Emulation<'_> {
    pub(crate) async fn txn(
        &self,
        compare: Vec<Compare>,
        success: Vec<Op>,
        failure: Vec<Op>,
    ) -> Result<Outcome, Error> {
        let [success, failure] =
            [success, failure].map(|ops| ops.into_iter().map(|op| RequestOp { request: Some(op) }).collect());
        let (revision, response) = self.kv.txn(TxnRequest { compare, success, failure }).await?;
        let kvs = response.responses.into_iter().flat_map(|op| match op.response {
            Some(Response::ResponseRange(range)) => range.kvs,
            Some(Response::ResponsePut(put)) => put.prev_kv.into_iter().collect(),
            Some(Response::ResponseDeleteRange(delete)) => delete.prev_kvs,
            _ => Vec::new(),
        });
        Ok(Outcome { succeeded: response.succeeded, revision, kvs: kvs.collect() })
    }

    pub(crate) async fn read(&self, ops: Vec<Op>) -> Result<Outcome, Error> {
        self.txn(Vec::new(), ops, Vec::new()).await
    }

    /// Tells watchers what the transaction does.
    pub(crate) fn announce(&self, action: Action) -> Op {
        Op::RequestPut(PutRequest {
            key: self.layout.action(),
            value: action.name().into(),
            ..PutRequest::default()
        })
    }
}

pub(crate) fn get(key: &Bytes) -> Op {
    Op::RequestRange(RangeRequest { key: key.clone(), ..RangeRequest::default() })
}

/// Reads at a revision that this member has reached.
pub(crate) fn get_range(keys: Range<Bytes>, revision: i64) -> Op {
    Op::RequestRange(RangeRequest {
        key: keys.start,
        range_end: keys.end,
        revision,
        serializable: true,
        ..RangeRequest::default()
    })
}

pub(crate) fn put(key: &Bytes, value: Bytes) -> Op {
    Op::RequestPut(PutRequest { key: key.clone(), value, prev_kv: true, ..PutRequest::default() })
}

pub(crate) fn delete(key: &Bytes) -> Op {
    Op::RequestDeleteRange(DeleteRangeRequest { key: key.clone(), range_end: Bytes::new(), prev_kv: true })
}

pub(crate) fn delete_range(keys: Range<Bytes>) -> Op {
    Op::RequestDeleteRange(DeleteRangeRequest { key: keys.start, range_end: keys.end, prev_kv: false })
}

fn equals(key: &Bytes, target: CompareTarget, value: TargetUnion) -> Compare {
    Compare { key: key.clone(), target: target as i32, target_union: Some(value), ..Compare::default() }
}

pub(crate) fn has_value(key: &Bytes, value: Bytes) -> Compare {
    equals(key, CompareTarget::Value, TargetUnion::Value(value))
}

pub(crate) fn modified_at(key: &Bytes, revision: i64) -> Compare {
    equals(key, CompareTarget::Mod, TargetUnion::ModRevision(revision))
}

pub(crate) fn absent(key: &Bytes) -> Compare {
    modified_at(key, 0)
}

pub(crate) fn exists(key: &Bytes) -> Compare {
    Compare { result: CompareResult::Greater as i32, ..absent(key) }
}

pub(crate) fn empty(keys: Range<Bytes>) -> Compare {
    Compare { range_end: keys.end, ..absent(&keys.start) }
}
